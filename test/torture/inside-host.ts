import { asPostgres } from '../../playground/cluster.js';
import type { ProcessName } from './kinds.js';
import type { Site } from './site.js';

/**
 * Injects faults by running commands on a host. A power cycle clears all of these faults except a full disk.
 */

/** A shell glob for the data directory. It has only one match, because each host has only one version of PostgreSQL. */
const dataDirectory = '/var/lib/postgresql/*/main';
const filler = '/var/lib/postgresql/filler';
/** A shell command that prints the state of every process. Processes that exit while the command runs are skipped. */
const allProcesses = 'cat /proc/[0-9]*/stat 2>/dev/null';
/** A MAC address that no host has. */
const nowhere = '02:00:00:00:00:99';

const services: Readonly<Record<Exclude<ProcessName, 'postgres' | 'checkpointer'>, string>> = {
  pacemakerd: 'pacemakerd',
  corosync: 'corosync',
  etcd: 'etcd',
  supervise: 'pgcm-supervise',
  relay: 'pgcm-relay',
};

type Processes = ProcessName | 'all of postgres' | 'all but walsenders';

/** @returns the PIDs of the processes that got the signal; empty if there are none */
export async function signalProcess(
  site: Site,
  host: string,
  name: Processes,
  signal: 'KILL' | 'STOP',
): Promise<string> {
  const script = `pids=$(${pidsOf(name)}); [ -z "$pids" ] || { kill -${signal} $pids; echo $pids; }`;
  const { stdout } = await site.attempt(host, 'sh', '-c', script);
  return stdout.trim();
}

/** Returns a shell command that prints the PIDs. */
export function pidsOf(name: Processes): string {
  const postmaster = `head -n 1 ${dataDirectory}/postmaster.pid 2>/dev/null`;
  const children = `${allProcesses} | awk -v parent="$(${postmaster})" '$4 == parent { print $1 }'`;
  switch (name) {
    case 'postgres':
      return postmaster;
    case 'all of postgres':
      return `${postmaster}; ${children}`;
    case 'all but walsenders':
      return `${postmaster}; for pid in $(${children}); do grep -qs walsender /proc/$pid/cmdline || echo $pid; done`;
    case 'checkpointer':
      return `for pid in $(${children}); do ! grep -qs checkpointer /proc/$pid/cmdline || echo $pid; done`;
    default:
      return `cat /run/node/services/${services[name]}/pid 2>/dev/null`;
  }
}

/**
 * Runs each statement in its own transaction, in the database `app`. The commits wait for no standby.
 * @returns whether all succeeded
 */
export async function runInApp(
  site: Site,
  node: string,
  statements: readonly string[],
  timeoutMs?: number,
): Promise<boolean> {
  const commands = ['SET synchronous_commit = local', ...statements].flatMap((sql) => ['-c', sql]);
  const argv = asPostgres('psql', '-Xqd', 'app', '-v', 'ON_ERROR_STOP=1', ...commands);
  const { status, stderr } = await site.attemptWithin(node, argv, timeoutMs);
  if (status !== 0)
    site.logProblem(`SQL failed on ${node}: ${stderr.trim().split('\n').at(-1)?.slice(-200) ?? ''}`);
  return status === 0;
}

export type Reach = 'one way' | 'both ways';

/**
 * Drops the packets from one node to another, by giving the sender a wrong ARP entry. If `reach` is 'both ways',
 * packets in the opposite direction are dropped too.
 * @returns a function that ends this fault
 */
export async function misroute(
  site: Site,
  from: string,
  to: string,
  reach: Reach,
): Promise<() => Promise<void>> {
  const pairs: readonly (readonly [string, string])[] =
    reach === 'one way'
      ? [[from, to]]
      : [
          [from, to],
          [to, from],
        ];
  const each = (...words: readonly string[]): Promise<unknown> =>
    Promise.all(
      pairs.map(([at, other]) => {
        const [verb = '', ...rest] = words;
        const address = site.cluster.addressOf(other);
        return site.attempt(at, 'ip', 'neigh', verb, address, ...rest, 'dev', 'eth0');
      }),
    );
  await each('replace', 'lladdr', nowhere, 'nud', 'permanent');
  return async () => {
    await each('del');
  };
}

/** Ends every misroute() from this host. */
export async function routeNormally(site: Site, host: string): Promise<void> {
  await site.attempt(host, 'ip', 'neigh', 'flush', 'dev', 'eth0', 'nud', 'permanent');
}

/** Limits the host's outgoing traffic to 20 Mbit/s. Excess packets are queued. */
export async function sendSlowly(site: Site, host: string): Promise<void> {
  const limit = ['rate', '20mbit', 'burst', '20kb', 'limit', '8mb'];
  await site.attempt(host, 'tc', 'qdisc', 'replace', 'dev', 'eth0', 'root', 'tbf', ...limit);
}

export async function sendNormally(site: Site, host: string): Promise<void> {
  await site.attempt(host, 'tc', 'qdisc', 'del', 'dev', 'eth0', 'root');
}

/** Fills the whole disk. Then makes PostgreSQL switch to new WAL files, so that PostgreSQL soon needs space. */
export async function fillDisk(site: Site, host: string): Promise<void> {
  const fill = `fallocate -l 4G ${filler} 2>/dev/null; cat /dev/zero >${filler}.rest 2>/dev/null`;
  await site.attempt(host, 'sh', '-c', `${fill}; true`);
  const next = 'select pg_switch_wal() from generate_series(1, 1)';
  for (let count = 0; count < 3; count++) {
    await site.attempt(host, 'timeout', '1', 'runuser', '-u', 'postgres', '--', 'psql', '-XAtqc', next);
  }
}

export async function freeDisk(site: Site, host: string): Promise<void> {
  await site.attempt(host, 'rm', '-f', filler, `${filler}.rest`);
}

/** Sends SIGCONT to all frozen processes on the host. */
export async function thawAll(site: Site, host: string): Promise<void> {
  const stopped = `${allProcesses} | awk '$3 == "T" { print $1 }'`;
  await site.attempt(host, 'sh', '-c', `for pid in $(${stopped}); do kill -CONT $pid; done`);
}
