import type { Playground, UpOptions } from '../../playground/client.js';
import type { HostStatus } from '../../playground/protocol.js';
import type { Target } from '../load/records.js';

export const events = ['switchover', 'loss', 'restart'] as const;
export type PeerEvent = (typeof events)[number];

/** One cluster manager in the benchmark. Defines how to start a cluster, move the primary, and repair the cluster. */
export interface Contender {
  readonly name: string;
  /** The options with which the test cluster (the playground) is started. */
  readonly up: Pick<UpOptions, 'cluster' | 'agent' | 'apps' | 'until' | 'instead'>;
  /** The benchmark report lists the versions of these Debian packages. It always lists PostgreSQL's version, too. */
  readonly packages: readonly string[];
  readonly methods: readonly ConnectionMethod[];
  /** Waits until the cluster works. Call this after its hosts have been powered on. */
  begin(playground: Playground, signal: AbortSignal): Promise<void>;
  /**
   * Runs a planned switchover, as recommended in the cluster manager's documentation.
   * @throws a `Refused` error if the cluster manager refuses the switchover
   */
  move(playground: Playground, primary: HostStatus, signal: AbortSignal): Promise<void>;
  /** Restarts PostgreSQL on all members, with the cluster manager's own command. */
  restart?(playground: Playground, primary: HostStatus): Promise<void>;
  /** Waits until the cluster is healthy again after a switchover. */
  settle(playground: Playground, signal: AbortSignal): Promise<void>;
  /** Repairs the cluster after a power loss of the primary's host, as an operator would. */
  restore(playground: Playground, lost: HostStatus, primary: HostStatus, signal: AbortSignal): Promise<void>;
}

/** A way for clients to find the primary. The benchmark measures each method separately, on the same cluster. */
export interface ConnectionMethod {
  /** Identifies this method in the benchmark report. */
  readonly key: string;
  readonly title: string;
  /** Changes the settings of the cluster for this method. */
  prepare?(playground: Playground, signal: AbortSignal): Promise<void>;
  /** Replaces the contender's own `move`. Such a method follows only this move, so it is measured in nothing else. */
  readonly move?: Contender['move'];
  /** Returns the addresses to which the clients connect, chosen from `hosts`. */
  targets(hosts: readonly HostStatus[], clients: number): readonly Target[];
  /** Whether the clients know all Postgres nodes, and use the node that accepts writes. */
  readonly choosesHost?: boolean;
}

/** The manager refused the switchover. The cluster is unchanged, so the switchover can be tried again. */
export class Refused extends Error {}

export function ofKind(hosts: readonly HostStatus[], kind: HostStatus['kind']): readonly HostStatus[] {
  return hosts.filter((host) => host.kind === kind);
}

/** Clients that know all nodes and use the node that accepts writes, like libpq with several hosts. */
export function multiHost(nodes: readonly HostStatus[], clients: number): readonly Target[] {
  const [first, ...others] = nodes;
  if (first === undefined) throw new Error('no Postgres node to connect to');
  const name = nodes.map((node) => node.name).join(',');
  return [{ name, host: first.address, others: others.map(({ address }) => address), port: 5432, clients }];
}

/**
 * Makes TCP connections to a dead node fail after a few seconds. With libpq, you would set tcp_user_timeout=3000. The
 * benchmark's PostgreSQL driver has no such parameter, so this function lowers the sysctl tcp_retries2 on the client
 * host. Because /proc/sys is read-only on that host, the function writes the value through a second mount of procfs.
 */
export async function giveUpOnSilence(playground: Playground): Promise<void> {
  const script =
    'mkdir -p /run/proc; mount -t proc proc /run/proc; echo 3 >/run/proc/sys/net/ipv4/tcp_retries2; umount /run/proc';
  const { status, stderr } = await playground.exec('client01', ['sh', '-ec', script]);
  if (status !== 0) throw new Error(`client01: cannot set tcp_retries2: ${stderr.trim()}`);
}
