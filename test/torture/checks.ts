import { asPostgres } from '../../playground/cluster.js';
import { messageOf } from '../../playground/errors.js';
import { conflicts, describeLost, lost, sessionViolations } from './ledger.js';
import type { AgentName } from '../../playground/plan.js';
import { divergedRows, type StartPsql } from './same-rows.js';
import type { Site } from './site.js';

/**
 * Runs the checks that a healthy cluster must pass, and returns one message per violation:
 * - No acknowledged row is lost.
 * - Two primaries never acknowledged writes at the same time.
 * - No session has gone on without a part of its state, and no insert was applied twice.
 * - Each standby has the rows of the primary, in every table.
 * - The entitlement record in etcd matches the cluster (checked only if `agent` is 'pgcm').
 */
export async function violations(site: Site, agent: AgentName): Promise<readonly string[]> {
  const primary = await site.primary();
  if (primary === undefined) return ['there was no primary at the time of the check'];
  const psql: StartPsql = (node, args) => site.cluster.playground.spawn(node, asPostgres('psql', ...args));
  const standbys = (await site.nodes()).filter((name) => name !== primary);
  // This comes first, because a read on the primary can repair a standby.
  const diverged = await divergedRows(psql, primary, standbys).catch((error: unknown) => [
    `the rows of the members could not be compared: ${messageOf(error)}`,
  ]);
  // First list the acknowledged writes, then read the table. In the opposite order, a row inserted between the two
  // steps would wrongly count as lost.
  const acknowledged = site.writers.acknowledged();
  const rows = await site.writers.rowsOn(primary);
  const missing = lost(acknowledged, rows);
  return [
    ...(missing.length > 0 ? [describeLost(missing, `on the primary ${primary}`)] : []),
    ...conflicts(acknowledged),
    ...sessionViolations(site.writers.records, await site.writers.rowsOn(primary, 'applied > 1')),
    ...diverged,
    ...(agent === 'pgcm' ? await recordViolations(site, primary) : []),
  ];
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
