import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from './client.js';
import { asPostgres, look } from './cluster.js';
import { PlaygroundError } from './errors.js';
import type { HostStatus } from './protocol.js';

/**
 * The lock file of Pacemaker's stock resource agent, ocf:heartbeat:pgsql. The agent's parameter tmpdir sets the folder
 * (see docker/node/cib.sh).
 */
const lockFile = '/var/lib/postgresql/tmp/PGSQL.lock';

const primaryWithinMs = 30_000;
const startedWithinMs = 60_000;
/** If a node is not a standby after this time, assume that the stock agent refuses to start PostgreSQL there. */
const standbyWithinMs = 10_000;
const stoppedWithinMs = 30_000;
const copiedWithinMs = 120_000;
const streamsWithinMs = 20_000;
/** How long pgcm or Patroni may take to repair a node. They run pg_rewind, or else copy the data again. */
const rewoundWithinMs = 90_000;
const maxReadmissions = 3;
const pollMs = 200;

/**
 * After a planned switchover, allows each old primary to start again as a standby. After a demotion, the stock agent
 * leaves PGSQL.lock on the old primary and refuses to start PostgreSQL until somebody deletes the file. Deleting the
 * file is safe after a planned switchover, because the new primary has all writes of the old primary. After an
 * unplanned failover, an administrator must first check whether the new primary lacks any writes.
 *
 * @returns the nodes on which the file was deleted
 */
export async function rejoin(playground: Playground): Promise<readonly string[]> {
  if (playground.agent === undefined) return [];
  const nodes = (await playground.hosts('postgres')).filter(({ power }) => power === 'on');
  const [first] = nodes;
  if (first === undefined) return [];
  const primary = await waitForPrimary(playground, first.name);
  const rejoined: string[] = [];
  for (const { name } of nodes) {
    if (name === primary) continue;
    if ((await playground.exec(name, ['test', '-e', lockFile])).status !== 0) continue;
    await readmit(playground, name, name);
    rejoined.push(name);
  }
  return rejoined;
}

/**
 * Deletes the lock file and tells Pacemaker to start PostgreSQL on the node `name` again.
 * @param via the node on which crm_resource runs
 */
async function readmit(playground: Playground, name: string, via: string): Promise<void> {
  await execChecked(playground, name, ['rm', '-f', lockFile]);
  await execChecked(playground, via, [
    ...['crm_resource', '--cleanup', '--resource', 'msPostgresql', '--node', name],
  ]);
}

/**
 * Waits until crm_mon shows the new primary, and returns its name. crm_mon shows a promotion with a short delay. The
 * running primary also has a lock file. rejoin() needs the name so that it does not delete the file on that node.
 */
async function waitForPrimary(playground: Playground, node: string): Promise<string> {
  const deadline = performance.now() + primaryWithinMs;
  for (;;) {
    const { primary } = await look(playground, node);
    if (primary !== undefined) return primary;
    if (performance.now() > deadline)
      throw new PlaygroundError(
        `rejoin: crm_mon on ${node} shows no primary after ${primaryWithinMs / 1_000} s`,
      );
    await delay(pollMs);
  }
}

async function execChecked(playground: Playground, host: string, argv: readonly string[]): Promise<void> {
  const { status, stdout, stderr } = await playground.exec(host, argv);
  if (status !== 0) {
    throw new PlaygroundError(
      `${host}: '${argv.join(' ')}' exited with status ${status}: ${stderr.trim() || stdout.trim()}`,
    );
  }
}

/**
 * Makes the node `lost` a standby again after an unplanned failover. This node may have transactions that no other node
 * has. pgcm and Patroni repair the node by themselves, but the stock agent does not. The stock agent refuses to start
 * PostgreSQL on the old primary, and on any standby that was ahead of the new primary. If the stock agent refuses to
 * start `lost`, this function replaces the node's data with a base backup of the new primary.
 *
 * @returns whether this function copied the data
 */
export async function rebuild(playground: Playground, lost: string, primary: HostStatus): Promise<boolean> {
  await waitUntil(`${lost} is started and online in the cluster`, startedWithinMs, async () => {
    const host = (await playground.hosts()).find(({ name }) => name === lost);
    return host?.started === true && (await look(playground, primary.name)).online.includes(lost);
  });
  // pgcm and Patroni rewind diverged data and start PostgreSQL by themselves.
  if (playground.agent !== 'stock') {
    if (await streams(playground, lost, primary.name, rewoundWithinMs)) return false;
    throw new PlaygroundError(
      `rebuild: ${lost} does not stream from ${primary.name} after ${rewoundWithinMs / 1_000} s`,
    );
  }
  if (!(await isKeptDown(playground, lost, primary.name))) return false;
  // When the postmaster is killed with SIGKILL, its children can live on for a moment.
  await waitUntil(`no PostgreSQL runs on ${lost}`, stoppedWithinMs, async () => {
    return (await playground.exec(lost, ['pgrep', '-x', 'postgres'])).status === 1;
  });
  const { data } = playground.postgres;
  const copy = ['pg_basebackup', '-h', primary.address, '-U', 'replicator', '-D', data];
  const script = `find ${data} -mindepth 1 -delete && exec "$@"`;
  const { status, stderr } = await playground.exec(
    lost,
    asPostgres('sh', '-ec', script, 'sh', ...copy, '--wal-method=stream', '--checkpoint=fast'),
    { timeoutMs: copiedWithinMs },
  );
  if (status !== 0)
    throw new PlaygroundError(`${lost}: cannot copy the data from ${primary.name}: ${stderr.trim()}`);
  // If this standby had more WAL than the new primary, the agent has banned it with a Pacemaker constraint. Lift the
  // ban.
  await playground.exec(primary.name, ['crm_resource', '--clear', '--resource', 'pgsql', '--node', lost]);
  // Pacemaker may have begun to start PostgreSQL during the copy. Such a start can still be running when readmit()
  // returns. If the start then fails, Pacemaker blocks PostgreSQL on this node again. So readmit() is retried.
  for (let tries = 1; tries <= maxReadmissions; tries++) {
    await readmit(playground, lost, primary.name);
    if (await streams(playground, lost, primary.name)) return true;
  }
  throw new PlaygroundError(
    `rebuild: ${lost} has a fresh base backup, but does not stream from ${primary.name} after ${maxReadmissions} attempts`,
  );
}

/** Whether the stock agent refuses to start PostgreSQL on this node. */
async function isKeptDown(playground: Playground, node: string, primary: string): Promise<boolean> {
  if ((await playground.exec(node, ['test', '-e', lockFile])).status === 0) return true;
  const deadline = performance.now() + standbyWithinMs;
  while (performance.now() < deadline) {
    if ((await look(playground, primary)).standbys.includes(node)) return false;
    await delay(pollMs);
  }
  return true;
}

/** Waits until the standby streams from the primary. @returns false if the standby does not stream in time */
async function streams(
  playground: Playground,
  standby: string,
  primary: string,
  withinMs = streamsWithinMs,
): Promise<boolean> {
  const query = `select count(*) from pg_stat_replication where application_name = '${standby}' and state = 'streaming'`;
  const deadline = performance.now() + withinMs;
  while (performance.now() < deadline) {
    const { stdout } = await playground.exec(primary, asPostgres('psql', '-XAtc', query));
    if (stdout.trim() === '1') return true;
    await delay(pollMs);
  }
  return false;
}

async function waitUntil(condition: string, withinMs: number, isTrue: () => Promise<boolean>): Promise<void> {
  const deadline = performance.now() + withinMs;
  while (!(await isTrue())) {
    if (performance.now() > deadline)
      throw new PlaygroundError(
        `rebuild: timed out after ${withinMs / 1_000} s while waiting until ${condition}`,
      );
    await delay(pollMs);
  }
}
