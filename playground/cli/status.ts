import type { Playground } from '../client.js';
import { look, type ClusterView } from '../cluster.js';
import { messageOf } from '../errors.js';
import type { HostStatus } from '../protocol.js';

/** @returns the exit status */
export async function printStatus(playground: Playground, json: boolean): Promise<number> {
  const world = await playground.status();
  const cluster = await lookFromAnyNode(playground, world.hosts);
  if (json) {
    console.log(JSON.stringify({ ...world, cluster: cluster ?? null }));
    return 0;
  }
  const rows = world.hosts.map((host) => [host.name, host.address, stateOf(host), roleOf(host, cluster)]);
  const widths = [0, 1, 2].map((column) => Math.max(...rows.map((row) => row[column]?.length ?? 0)));
  for (const row of rows)
    console.log(`  ${row.map((cell, column) => cell.padEnd(widths[column] ?? 0)).join('  ')}`.trimEnd());
  if (cluster === undefined) console.log('  no Postgres node could report the state of the cluster');
  else if (!cluster.quorum) console.log('  the cluster has no quorum');
  if (!world.fencingWorks)
    console.log(
      '  the fencing device was disabled with the command `fencing fail`. Run `fencing ok` to enable it again.',
    );
  return 0;
}

/**
 * Asks each Postgres node in turn for the state of the cluster, and returns the first answer that reports quorum. If no
 * answer reports quorum, returns the first answer that lists an online node.
 */
async function lookFromAnyNode(
  playground: Playground,
  hosts: readonly HostStatus[],
): Promise<ClusterView | undefined> {
  let found: ClusterView | undefined;
  for (const { name } of hosts.filter(
    ({ kind, power, paused }) => kind === 'postgres' && power === 'on' && paused !== true,
  )) {
    try {
      const view = await look(playground, name);
      if (view.quorum) return view;
      if (view.online.length > 0) found ??= view;
    } catch (error) {
      console.error(`  ${messageOf(error)}`);
    }
  }
  return found;
}

function stateOf(host: HostStatus): string {
  const { droppedPercent = 0 } = host;
  const drops = droppedPercent > 0 ? `, drops ${droppedPercent} % of its packets` : '';
  const cable = host.cable === 'cut' ? ', cable cut' : drops;
  if (host.paused === true) return `paused${cable}`;
  if (host.power === 'off') return `off (${host.reason ?? ''})${cable}`;
  if (host.power === 'booting' || !host.started) return `booting${cable}`;
  return `on${cable}`;
}

function roleOf(host: HostStatus, cluster: ClusterView | undefined): string {
  if (host.kind !== 'postgres' || cluster === undefined) return '';
  if (cluster.primary === host.name) {
    // The reported primary may be switched off: Patroni reports a dead primary until its leader lease expires.
    return host.power === 'off' ? 'lost primary, not replaced yet' : 'primary';
  }
  if (cluster.standbys.includes(host.name)) return 'standby';
  return cluster.online.includes(host.name) ? 'PostgreSQL is stopped' : 'not in the cluster';
}

/** Commands that the user can copy and try next. */
export async function usageOf(playground: Playground): Promise<string> {
  const { name } = playground.paths;
  const command = (rest: string): string =>
    `  npm run playground -- ${name === 'main' ? '' : `--name ${name} `}${rest}`;
  const [node] = await playground.hosts('postgres');
  const [bouncer] = await playground.hostsWith('proxy');
  return [
    'Try:',
    command('exec client01 pgcm status'),
    command('exec client01 pgcm failover'),
    command(`psql ${node?.name ?? ''} -c 'table pg_stat_replication'`),
    command(`exec client01 psql 'host=${bouncer?.name ?? ''} port=6432 dbname=app user=app'`),
    command(`kill ${node?.name ?? ''}`),
    command('status'),
    command('down'),
  ].join('\n');
}
