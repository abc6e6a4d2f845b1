import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import { asPostgres, missingInCluster, type Missing } from '../../playground/cluster.js';
import type { RunResult } from '../../playground/exec.js';
import type { HostStatus } from '../../playground/protocol.js';
import { rejoin } from '../../playground/rejoin.js';
import { messageOf } from '../../playground/errors.js';
import { InstalledCluster } from '../installed/cluster.js';
import { patient } from './patience.js';
import { sharedBuffers } from '../common/hardware.js';

/** The roles of the nodes, according to their PostgreSQL servers. */
export interface Roles {
  readonly primary: HostStatus;
  /** The synchronous standby. A switchover makes it the new primary. */
  readonly sync: HostStatus;
  readonly timeline: number;
}

const healthyWithinMs = 120_000;
const queryTimeoutMs = 20_000;
const pollMs = 250;

/** @throws if there is no primary, more than one primary, or no synchronous standby */
export async function rolesOf(playground: Playground): Promise<Roles> {
  const nodes = await playground.hosts('postgres');
  const found = await Promise.all(
    nodes.map(async (node) => ({ node, primary: await isPrimary(playground, node.name) })),
  );
  const [first, second] = found.filter(({ primary }) => primary).map(({ node }) => node);
  if (first === undefined) throw new Error('no node is the primary');
  if (second !== undefined) throw new Error(`there are two primaries: ${first.name} and ${second.name}`);
  const query = "select application_name from pg_stat_replication where sync_state = 'sync'";
  const sync = (await sql(playground, first.name, query)).trim();
  const standby = nodes.find(({ name }) => name === sync);
  if (standby === undefined)
    throw new Error(`${first.name} has no synchronous standby (pg_stat_replication shows '${sync}')`);
  return { primary: first, sync: standby, timeline: await timelineOf(playground, first.name) };
}

/**
 * The host on which to run `pgcm failover`. Avoids the old and the new primary if possible, so that the command does
 * not compete with them for CPU time.
 */
export async function commandHost(playground: Playground, { primary, sync }: Roles): Promise<string> {
  const hosts = await playground.hostsWith('supervise');
  const other = hosts.find(({ name }) => name !== primary.name && name !== sync.name);
  return (other ?? sync).name;
}

/** Whether PostgreSQL on this node accepts writes. False if PostgreSQL does not answer. */
export async function isPrimary(playground: Playground, node: string): Promise<boolean> {
  const { status, stdout } = await psql(playground, node, 'postgres', 'select pg_is_in_recovery()');
  return status === 0 && stdout.trim() === 'f';
}

/** The current timeline of a primary. It is read from the first eight hex digits of the current WAL file name. */
export async function timelineOf(playground: Playground, primary: string): Promise<number> {
  const name = await sql(playground, primary, 'select pg_walfile_name(pg_current_wal_lsn())');
  return Number.parseInt(name.slice(0, 8), 16);
}

/** Runs a query with psql on `node`, as a superuser. @returns the output. @throws if the query fails */
export async function sql(
  playground: Playground,
  node: string,
  query: string,
  database = 'postgres',
): Promise<string> {
  const result = await psql(playground, node, database, query);
  if (result.status !== 0) throw new Error(`${node}: ${query}: ${result.stderr.trim()}`);
  return result.stdout;
}

function psql(playground: Playground, node: string, database: string, query: string): Promise<RunResult> {
  return playground.exec(node, asPostgres('psql', '-XAtqc', query, database), {
    timeoutMs: patient(playground, queryTimeoutMs),
  });
}

/**
 * Connects through the PgBouncer on the given host, and returns the address of the server that answers. If that server
 * is in recovery, returns the text 'a standby'. If the connection fails, returns the error message.
 */
export async function serverBehindPgbouncer(
  playground: Playground,
  { address }: HostStatus,
): Promise<string> {
  const target = `host=${address} port=6432 dbname=app user=app connect_timeout=5`;
  const query = "select case when pg_is_in_recovery() then 'a standby' else host(inet_server_addr()) end";
  const { status, stdout, stderr } = await playground.exec('client01', ['psql', '-XAtc', query, target]);
  return status === 0 ? stdout.trim() : stderr.trim();
}

/** Changes settings of PostgreSQL in a native cluster, with a restart if they need one. */
export async function configure(
  playground: Playground,
  settings: Readonly<Record<string, string>>,
): Promise<void> {
  const pairs = Object.entries(settings).map((pair) => pair.join('='));
  const argv = ['sh', '-ec', 'pgcm config set "$@"; pgcm restart --pending', 'sh', ...pairs];
  const { status, stdout, stderr } = await playground.exec('pg01', argv, {
    timeoutMs: patient(playground, 300_000),
  });
  if (status !== 0) throw new Error(`pg01: cannot set ${pairs.join(' ')}: ${stdout}${stderr}`);
}

/** @throws if a node runs with other buffers than the clusters that it is compared with */
export async function requireSizedBuffers(playground: Playground): Promise<void> {
  for (const { name } of await playground.hosts('postgres')) {
    const found = (await sql(playground, name, 'show shared_buffers')).trim();
    if (found !== sharedBuffers)
      throw new Error(`${name} has shared_buffers = ${found}, and not ${sharedBuffers}`);
  }
}

/** Brings the old primary back as a standby, and waits until the cluster is healthy. */
export async function repairCluster(playground: Playground, signal: AbortSignal): Promise<void> {
  await rejoin(playground);
  await waitUntilHealthy(playground, signal);
}

/** Waits until the cluster is healthy again. @throws if it does not recover by itself in time */
export function waitUntilHealthy(
  playground: Playground,
  signal: AbortSignal,
  withinMs = healthyWithinMs,
): Promise<void> {
  const check = (): Promise<Missing> => {
    if (!(playground instanceof InstalledCluster)) return missingInCluster(playground);
    return playground.flushMs === 0 ? playground.missing() : missingInReplication(playground);
  };
  return waitUntilNothingMissing(check, patient(playground, withinMs), signal);
}

/** `pgcm status` may rightly complain about slow disks, so this asks PostgreSQL, etcd and the PgBouncers. */
export async function missingInReplication(playground: Playground): Promise<Missing> {
  const nodes = await playground.hosts('postgres');
  const { primary, sync } = await rolesOf(playground);
  const query = "select count(distinct application_name) from pg_stat_replication where state = 'streaming'";
  if (Number(await sql(playground, primary.name, query)) < nodes.length - 1)
    return `all standbys to stream from ${primary.name}`;
  const { stdout } = await playground.exec('client01', [
    ...playground.etcdctl(nodes),
    'get',
    '--print-value-only',
    '/pgcm/entitlement',
  ]);
  const { entitled = {} } = JSON.parse(stdout || '{}') as { readonly entitled?: object };
  if (!(sync.name in entitled)) return `etcd to allow the promotion of ${sync.name}`;
  for (const host of await playground.hostsWith('proxy')) {
    const server = await serverBehindPgbouncer(playground, host);
    if (server !== primary.address)
      return `the PgBouncer of ${host.name} to reach ${primary.name} (${server})`;
  }
  return undefined;
}

/**
 * Calls `check` repeatedly until it returns undefined, which means that the cluster is healthy. After each check,
 * pauses for at least as long as the check took, so that the checks do not slow the cluster down.
 * @throws if `check` still reports a problem after withinMs
 */
export async function waitUntilNothingMissing(
  check: () => Promise<Missing>,
  withinMs: number,
  signal: AbortSignal,
): Promise<void> {
  const deadline = performance.now() + withinMs;
  for (;;) {
    const checked = performance.now();
    const missing = await check().catch(messageOf);
    if (missing === undefined) return;
    const now = performance.now();
    if (now > deadline)
      throw new Error(`the cluster is not healthy after ${withinMs / 1_000} s: still waiting for ${missing}`);
    await delay(Math.max(pollMs, now - checked), undefined, { signal });
  }
}
