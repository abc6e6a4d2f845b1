import { asPostgres } from '../../playground/cluster.js';
import { messageOf } from '../../playground/errors.js';
import { eventually } from '../support/eventually.js';
import { oldRows } from './changed-pages.js';
import { conflicts, describeLost, lost } from './ledger.js';
import type { AgentName } from '../../playground/plan.js';
import type { Site } from './site.js';

const replayMs = 15_000;

/**
 * Runs the checks that a healthy cluster must pass, and returns one message per violation:
 * - No acknowledged row is lost.
 * - Two primaries never acknowledged writes at the same time.
 * - No standby has diverged.
 * - The entitlement record in etcd matches the cluster (checked only if `agent` is 'pgcm').
 */
export async function violations(site: Site, agent: AgentName): Promise<readonly string[]> {
  const primary = await site.primary();
  if (primary === undefined) return ['there was no primary at the time of the check'];
  // First list the acknowledged writes, then read the table. In the opposite order, a row inserted between the two
  // steps would wrongly count as lost.
  const acknowledged = site.writers.acknowledged();
  const rows = await site.writers.rowsOn(primary);
  const missing = lost(acknowledged, rows);
  return [
    ...(missing.length > 0 ? [describeLost(missing, `on the primary ${primary}`)] : []),
    ...conflicts(acknowledged),
    ...(await standbyViolations(site, primary, rows)),
    ...(agent === 'pgcm' ? await recordViolations(site, primary) : []),
  ];
}

/**
 * A standby that has replayed everything must have the same rows as the primary. Otherwise the standby has diverged.
 */
async function standbyViolations(
  site: Site,
  primary: string,
  rows: ReadonlySet<number>,
): Promise<readonly string[]> {
  const { cluster } = site;
  const psql = (node: string, query: string): Promise<string> =>
    cluster.output(node, ...asPostgres('psql', '-XAtc', query));
  const position = await psql(primary, 'select pg_current_wal_insert_lsn()');
  const standbys = (await site.nodes()).filter((name) => name !== primary);
  const found = await Promise.all(
    standbys.map(async (standby): Promise<readonly string[]> => {
      const query = `select pg_last_wal_replay_lsn() >= '${position}'`;
      try {
        await eventually(async () => (await psql(standby, query)) === 't', {
          ...{ limit: replayMs, every: 100, what: `${standby} has replayed ${position}` },
        });
        const own = await site.writers.rowsOn(standby);
        const ahead = await site.writers.rowsOn(primary);
        const [lacks, more] = [
          [...rows].filter((id) => !own.has(id)),
          [...own].filter((id) => !ahead.has(id)),
        ];
        const sum = ['psql', '-XAtd', 'app', '-c', `select sum(v) from ${oldRows}`] as const;
        const [there, here] = await Promise.all(
          [primary, standby].map((node) => cluster.output(node, ...asPostgres(...sum))),
        );
        if (there !== here)
          return [
            `the standby ${standby} has diverged: sum(v) of the table old_rows is ${here} on ${standby}, but ${there} on ${primary}`,
          ];
        return lacks.length + more.length === 0
          ? []
          : [
              `the standby ${standby} has diverged: ${lacks.length} rows exist only on the primary ${primary}, and ${more.length} rows exist only on ${standby}`,
            ];
      } catch (error) {
        return [`the rows of the standby ${standby} could not be checked: ${messageOf(error)}`];
      }
    }),
  );
  return found.flat();
}

/** Checks the entitlement record in etcd, which lists the members that may be promoted. */
async function recordViolations({ cluster }: Site, primary: string): Promise<readonly string[]> {
  const key = '/pgcm/entitlement';
  const text = await cluster.etcdctl('get', '--print-value-only', key);
  if (text === '') return [`the record of who may be promoted is missing in etcd (key ${key})`];
  const record = JSON.parse(text) as Readonly<Record<string, unknown>>;
  const timeline = await cluster.timeline(primary);
  const recorded = `${String(record['primary'])} on timeline ${String(record['timeline'])}`;
  const entitled = Object.keys(record['entitled'] as Readonly<Record<string, string>>);
  return [
    ...(record['primary'] === primary && record['timeline'] === timeline
      ? []
      : [
          `according to the record in etcd, the primary is ${recorded}, but the real primary is ${primary} on timeline ${timeline}`,
        ]),
    ...(record['claimant'] === ''
      ? []
      : [`according to the record in etcd, ${String(record['claimant'])} has not completed its promotion`]),
    ...(entitled.includes(primary)
      ? []
      : ['the record in etcd does not list the primary as a member that may be promoted']),
    ...(entitled.length > 1 ? [] : ['according to the record in etcd, no standby may be promoted']),
  ];
}
