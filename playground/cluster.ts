import type { Playground } from './client.js';
import { lookTimeoutMs, type ClusterView, type Missing } from './clusters/kind.js';
import { messageOf } from './errors.js';
import type { RunResult } from './exec.js';
import type { HostStatus } from './protocol.js';

export type { ClusterView, Missing } from './clusters/kind.js';

/** The etcd key whose value is the address of the primary. */
const masterKey = '/master';

/** Asks the cluster manager on `node` for the state of the cluster. */
export function look(playground: Playground, node: string): Promise<ClusterView> {
  return playground.cluster.look(playground, node);
}

/**
 * Finds the first part of the cluster that does not work yet. Checks the parts in the order in which they start. To
 * save time, it skips the remaining checks after the first problem. The result completes the sentence
 * "waiting for ...".
 */
export async function missingInCluster(playground: Playground): Promise<Missing> {
  const { hosts } = await playground.status();
  const nodes = hosts.filter(({ kind }) => kind === 'postgres');
  const slow = hosts
    .filter(({ started }) => !started)
    .map(({ name, power, reason = '' }) => (power === 'off' ? `${name} (off: ${reason})` : name));
  if (slow.length > 0) return `the services on ${slow.join(', ')} to start`;
  const [first] = nodes;
  if (first === undefined) return undefined;
  const view = await look(playground, first.name);
  const missing = playground.cluster.missing(view, nodes);
  if (missing !== undefined) return missing;
  const primary = nodes.find(({ name }) => name === view.primary);
  if (primary === undefined) return 'a primary';
  return (
    (await missingReplication(playground, view, primary, nodes.length - 1)) ??
    (await missingConnections(playground, view.standbys)) ??
    (await missingEtcd(playground, primary, nodes)) ??
    (await missingBouncers(playground, primary))
  );
}

async function missingReplication(
  playground: Playground,
  view: ClusterView,
  primary: HostStatus,
  standbys: number,
): Promise<Missing> {
  const query =
    "select count(*), count(*) filter (where sync_state = 'sync') = 1 or bool_or(sync_state = 'quorum') " +
    "from pg_stat_replication where state = 'streaming'";
  const result = await playground.exec(primary.name, asPostgres('psql', '-XAtc', query), {
    timeoutMs: lookTimeoutMs,
  });
  if (result.status !== 0) return `PostgreSQL on ${primary.name} to answer (${lastLine(result)})`;
  const [streaming, hasSynchronous] = result.stdout.trim().split('|');
  if (Number(streaming) < standbys)
    return `the standbys to stream from ${primary.name} (${streaming ?? ''} of ${standbys} are streaming)`;
  if (standbys > 0 && view.synchronous && hasSynchronous !== 't') return 'a synchronous standby';
  // The cluster manager checks the standbys only every few seconds. A standby can be promoted only after it has been
  // checked.
  if (standbys > 0 && !view.promotable.some((name) => name !== primary.name))
    return 'the cluster manager to allow the promotion of a standby';
  return undefined;
}

/** After a rewind, a standby streams before it accepts connections. It first has to reach a consistent state. */
async function missingConnections(playground: Playground, standbys: readonly string[]): Promise<Missing> {
  for (const name of standbys) {
    const result = await playground.exec(name, asPostgres('pg_isready'), { timeoutMs: lookTimeoutMs });
    if (result.status !== 0) return `PostgreSQL on ${name} to accept connections (${lastLine(result)})`;
  }
  return undefined;
}

async function missingEtcd(
  playground: Playground,
  primary: HostStatus,
  nodes: readonly HostStatus[],
): Promise<Missing> {
  const endpoints = `--endpoints=${nodes.map(({ address }) => `http://${address}:2379`).join(',')}`;
  const etcdctl = (...args: string[]): Promise<RunResult> =>
    playground.exec(primary.name, ['env', 'ETCDCTL_API=3', 'etcdctl', endpoints, ...args], {
      timeoutMs: lookTimeoutMs,
    });
  const health = await etcdctl('endpoint', 'health');
  if (health.status !== 0) return `all etcd members to be healthy (${lastLine(health)})`;
  const key = await etcdctl('get', '--print-value-only', masterKey);
  const value = key.stdout.trim();
  if (value !== primary.address)
    return `the etcd key ${masterKey} to contain ${primary.address} (it contains '${value}')`;
  return undefined;
}

async function missingBouncers(playground: Playground, primary: HostStatus): Promise<Missing> {
  const [client = primary] = await playground.hosts('client');
  const bouncers = await playground.hostsWith('proxy');
  const wrong = await Promise.all(
    bouncers.map(async ({ name, address }) => {
      const target = `host=${address} port=6432 dbname=app user=app connect_timeout=2`;
      const query = 'select host(inet_server_addr()), pg_is_in_recovery()';
      const result = await playground
        .exec(client.name, ['psql', '-XAtc', query, target], { timeoutMs: lookTimeoutMs })
        .catch(messageOf);
      // If exec() threw, `result` is the error message. For example, exec() throws a timeout error if pgcm proxy makes
      // psql wait in PgBouncer.
      if (typeof result === 'string') return `${name}: ${result}`;
      if (result.status !== 0) return `${name}: ${lastLine(result)}`;
      const [server = '', recovering] = result.stdout.trim().split('|');
      if (server === primary.address && recovering === 'f') return [];
      return `${name}: connects to ${server}${recovering === 't' ? ', which is a standby' : ''}`;
    }),
  );
  const problems = wrong.flat();
  return problems.length === 0
    ? undefined
    : `every PgBouncer to connect to ${primary.name} (${problems.join('; ')})`;
}

export function asPostgres(...argv: readonly string[]): string[] {
  return ['runuser', '-u', 'postgres', '--', ...argv];
}

function lastLine({ status, stdout, stderr }: RunResult): string {
  return (stderr.trim() || stdout.trim()).split('\n').at(-1) || `status ${status}`;
}
