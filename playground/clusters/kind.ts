import type { Playground } from '../client.js';
import type { HostKind } from '../plan.js';
import type { HostStatus } from '../protocol.js';

/** The settings and checks of a playground that are specific to one cluster manager. */
export interface ClusterKind {
  /** The default number of application hosts in a playground. */
  readonly apps: number;
  /** Whether the cluster uses fencing, which powers off an unreachable primary before another node is promoted. */
  readonly fences: boolean;
  /** The kinds of host on which each pgcm daemon runs. There is a PgBouncer beside each proxy. */
  readonly daemons: Readonly<Record<DaemonName, readonly HostKind[]>>;
  /**
   * Asks the cluster manager on `node` for the state of the cluster. If the cluster manager does not answer, `quorum`
   * is false and the node lists are empty.
   */
  look(playground: Playground, node: string): Promise<ClusterView>;
  /**
   * Describes what the cluster still lacks, for example "Patroni to choose a leader". The caller puts "waiting for" in
   * front of this text. Returns undefined once there is a primary and all nodes are online. `view` is the state that
   * the first Postgres node (pg01) reports.
   */
  missing(view: ClusterView, nodes: readonly HostStatus[]): Missing;
}

export type DaemonName = 'supervise' | 'proxy';

/**
 * The state of the cluster according to its cluster manager. If the cluster manager reports no primary, `primary` is
 * undefined.
 */
export interface ClusterView {
  readonly quorum: boolean;
  readonly online: readonly string[];
  /** The node that the cluster manager has promoted. */
  readonly primary: string | undefined;
  /** The nodes on which PostgreSQL runs as a standby. */
  readonly standbys: readonly string[];
  /** The nodes that may be promoted. */
  readonly promotable: readonly string[];
  /** Whether commits wait for a standby. */
  readonly synchronous: boolean;
}

/**
 * A description of what the cluster still lacks. The text completes the sentence "waiting for ...". The value is
 * undefined if the whole cluster works.
 */
export type Missing = string | undefined;

export const lookTimeoutMs = 10_000;

export function offline(view: ClusterView, nodes: readonly HostStatus[]): readonly string[] {
  return nodes.map(({ name }) => name).filter((name) => !view.online.includes(name));
}

/** @returns undefined if the text is not JSON */
export function parseObject(text: string): Readonly<Record<string, unknown>> | undefined {
  try {
    return JSON.parse(text) as Readonly<Record<string, unknown>>;
  } catch {
    return undefined;
  }
}
