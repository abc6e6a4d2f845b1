import type { UnloggedTables } from '../checks/checkup.js';
import type { Finding } from '../checks/finding.js';
import type { Address } from '../address.js';
import type { Located } from './topology.js';
import type { SeenRecord } from '../replication/entitlement.js';
import type { NodeInspection } from '../checks/inspection.js';
import type { ObservationApi, ObservationService } from '../observation/api.js';
import type { Mandate } from './mandate.js';
import type { Limit, Milliseconds } from '../time.js';
import type { BundlePart } from '../operations/upgrade.js';
import type { MemberRehearsal } from '../checks/rehearsal.js';
import type { CachedRelation, CutShutdown, MappedBuffers, Preparation } from './preparation.js';

export interface PartHealth {
  /** The checked component: `pgbouncer`, `postgres`, `etcd`, or the name of the cluster manager. */
  readonly part: string;
  readonly healthy: boolean;
  /** What is wrong. Empty if healthy. */
  readonly message: string;
  /** Set if nothing listens on its socket. The gRPC client finds that in `message`. */
  readonly isStopped?: boolean;
}

export interface NodeHealth {
  readonly healthy: boolean;
  /** The name of the node in the cluster manager. Empty if not known. */
  readonly node: string;
  readonly parts: readonly PartHealth[];
}

/** The state of the PostgreSQL on a node. */
export interface Probe {
  readonly inRecovery: boolean;
  readonly timeline: number;
  /** Whether PostgreSQL accepts writes. */
  readonly takesWrites: boolean;
}

/** An order as its sender has it. The node receives only the span of the limit. */
export type WithLimit<Order> = Omit<Order, 'timeout'> & { readonly timeout: Limit };

export interface PauseOrder {
  /** How long to wait for open transactions. */
  readonly timeout: Milliseconds;
  /**
   * After this time, the pause ends automatically. With `never`, the pause still ends at the node's built-in limit
   * (LONGEST_PAUSE in src/adapters/grpc/handlers.ts).
   */
  readonly expiry: Milliseconds | 'never';
}

export interface TerminateOrder {
  /** Only backends whose transaction has been open for at least this long are terminated. */
  readonly olderThan: Milliseconds;
}

/** A backend that was terminated because its transaction would have delayed a pause. */
export interface Terminated {
  readonly pid: number;
  readonly user: string;
  readonly age: Milliseconds;
}

/** A request to end sessions between their transactions. */
export interface SessionsOrder {
  /** The backends of the sessions. */
  readonly pids: readonly number[];
  /** How long a session must have had neither a statement nor a transaction. */
  readonly idleFor: Milliseconds;
  /** How long to wait for that. */
  readonly timeout: Milliseconds;
}

/** A request to get a standby ready to become the primary. */
export interface TargetOrder {
  readonly member: string;
  readonly timeout: Milliseconds;
}

/** What a standby still lacked when the timeout of a `TargetOrder` had passed. */
export type TargetState = 'ready' | 'not-synchronous' | 'replaying';

/** A request to make an old primary a standby of the new primary. */
export interface RejoinOrder {
  readonly primary: Located;
  /** The standby counts as back only if it receives this timeline or a later one. */
  readonly timeline?: number;
  /** How long to wait until the standby receives WAL. */
  readonly timeout: Milliseconds;
}

export type RejoinOutcome =
  /**
   * The old primary is a standby now, and receives WAL. `already` is true if it was a standby before the request.
   * `wasClean` is set if it had shut down before the promotion. See `Topology.handsOver`.
   */
  | {
      readonly kind: 'streaming';
      readonly already: boolean;
      readonly wasClean?: true;
      readonly cut?: CutShutdown;
    }
  /** The old primary did not become a standby: its data may have diverged, or it still runs as a primary. */
  | { readonly kind: 'refused'; readonly why: string; readonly commands: readonly string[] };

/**
 * The failover API, which `pgcm supervise` serves. In each method, the parameter `mandate` says which switchover is
 * calling.
 */
export interface NodeService extends Partial<ObservationService> {
  healthCheck(signal: AbortSignal): Promise<NodeHealth>;
  inspect(signal: AbortSignal): Promise<NodeInspection>;
  /** Lists the tables whose rows a switchover would lose. Connects to every database, so `inspect` does not do this. */
  unloggedTables(signal: AbortSignal): Promise<UnloggedTables>;
  /** See `ClusterControl.forecast`. */
  forecastMove?(member: string, signal: AbortSignal): Promise<readonly Finding[]>;
  /** Only if PostgreSQL runs on this host. */
  mappedBuffers?(pids: readonly number[]): Promise<MappedBuffers>;
  /** Returns the newest version of the entitlement record that this node has ever seen. */
  recordSeen(signal: AbortSignal): Promise<SeenRecord | undefined>;
  /** Takes the caller's signed notice of a recovery, and returns this node's. An empty text means none. */
  recovery?(notice: string): Promise<string>;
  /** Takes an order of `pgcm database`, and returns the answer, both as JSON. Only a native cluster has this call. */
  databases?(order: string, caller: string, signal: AbortSignal): Promise<string>;
  /** Returns undefined if the file does not exist yet. Only a native cluster has this call. */
  upgradeFile?(part: BundlePart): Promise<Buffer | undefined>;
  /** Returns the results of a rehearsal that began within `maxAge`. Only where pgcm runs PostgreSQL. */
  rehearse?(maxAge: Milliseconds, signal: AbortSignal): Promise<MemberRehearsal>;
  pause(order: PauseOrder, mandate: Mandate | undefined, signal: AbortSignal): Promise<void>;
  /**
   * Ends the pause, so that the clients of PgBouncer continue. If `target` is given, first waits until PgBouncer points
   * to that address. Fails with `refused` if this wait takes longer than `timeout`.
   */
  resume(
    target: Address | undefined,
    timeout: Milliseconds,
    mandate: Mandate | undefined,
    signal: AbortSignal,
  ): Promise<void>;
  /**
   * Moves the primary to `member`. If no member is given, chooses a standby that can be promoted without losing a
   * commit.
   */
  migrate(member: string | undefined, mandate: Mandate | undefined, signal: AbortSignal): Promise<Located>;
  /**
   * Cancels the calling switchover's request to move the primary. Without `mandate`, cancels the requests of all
   * switchovers.
   */
  unmigrate(mandate: Mandate | undefined, signal: AbortSignal): Promise<void>;
  /** Returns the state of PostgreSQL. If it is in recovery, first waits up to `wait` ms for its promotion. */
  probe(wait: Milliseconds, signal: AbortSignal): Promise<Probe>;
  /** Runs CHECKPOINT on this node. */
  checkpoint(mandate: Mandate, signal: AbortSignal): Promise<void>;
  /** On the primary: makes a standby synchronous, and waits for its replay and its readers. See `Topology.handsOver`. */
  prepareTarget(order: TargetOrder, mandate: Mandate, signal: AbortSignal): Promise<TargetState>;
  /** Only in a native cluster. See `Prepare`. */
  prepareMove?(work: Preparation, mandate: Mandate, signal: AbortSignal): Promise<readonly CachedRelation[]>;
  /** Terminates backends with long transactions. */
  terminate(order: TerminateOrder, mandate: Mandate, signal: AbortSignal): Promise<readonly Terminated[]>;
  /** Terminates backends as soon as they are idle. @returns those that are left */
  endSessions(order: SessionsOrder, mandate: Mandate, signal: AbortSignal): Promise<readonly number[]>;
  /** Turns this node, a former primary, into a standby, or waits for the cluster manager to do so. */
  rejoin(order: RejoinOrder, mandate: Mandate, signal: AbortSignal): Promise<RejoinOutcome>;
  /**
   * Returns a NodeService that acts on `member`, which runs on another host. This method is absent if `pgcm supervise`
   * handles requests only for its own host.
   */
  on?(member: string): Partial<NodeService>;
}

/**
 * A client for the failover API of one node. A call is cancelled when its signal is aborted, or after `timeout`. If the
 * node runs pgsql-cluster-manager (the predecessor of pgcm), all calls that exist only in pgcm fail with `unsupported`.
 */
export interface NodeApi extends Partial<ObservationApi> {
  /** host:port, for messages. */
  readonly endpoint: string;
  /** The expiry date of the node's TLS certificate. Undefined without TLS, or before the first answer. */
  readonly certificateExpires?: () => Date | undefined;
  /**
   * True if more than one `pgcm supervise` can handle requests for this member. If one of these processes does not
   * answer, pgcm tries another.
   */
  readonly isShared?: true;
  /** Whether the endpoint accepts a TCP connection, as it does even on a very busy host. Never throws. */
  readonly isUp?: (within: Milliseconds, signal: AbortSignal) => Promise<boolean>;
  healthCheck(timeout: Limit, signal: AbortSignal): Promise<NodeHealth>;
  inspect(timeout: Limit, signal: AbortSignal): Promise<NodeInspection>;
  unloggedTables(timeout: Limit, signal: AbortSignal): Promise<UnloggedTables>;
  readonly forecastMove?: (
    member: string,
    timeout: Limit,
    signal: AbortSignal,
  ) => Promise<readonly Finding[]>;
  readonly mappedBuffers?: (
    pids: readonly number[],
    timeout: Limit,
    signal: AbortSignal,
  ) => Promise<MappedBuffers>;
  recordSeen(timeout: Limit, signal: AbortSignal): Promise<SeenRecord | undefined>;
  recovery?(notice: string, timeout: Limit, signal: AbortSignal): Promise<string>;
  databases?(order: string, timeout: Limit, signal: AbortSignal): Promise<string>;
  upgradeFile?(part: BundlePart, timeout: Limit, signal: AbortSignal): Promise<Buffer | undefined>;
  readonly rehearse?: (maxAge: Milliseconds, timeout: Limit, signal: AbortSignal) => Promise<MemberRehearsal>;
  /** Waits at most `order.timeout`, plus a short time for the node's answer to arrive. */
  pause(order: WithLimit<PauseOrder>, mandate: Mandate | undefined, signal: AbortSignal): Promise<void>;
  resume(
    target: Address | undefined,
    timeout: Limit,
    mandate: Mandate | undefined,
    signal: AbortSignal,
  ): Promise<void>;
  migrate(
    member: string | undefined,
    mandate: Mandate | undefined,
    timeout: Limit,
    signal: AbortSignal,
  ): Promise<Located>;
  unmigrate(mandate: Mandate | undefined, timeout: Limit, signal: AbortSignal): Promise<void>;
  /** Takes at most `wait` plus `timeout`. */
  probe(wait: Milliseconds, timeout: Limit, signal: AbortSignal): Promise<Probe>;
  checkpoint(mandate: Mandate, timeout: Limit, signal: AbortSignal): Promise<void>;
  /** Waits at most `order.timeout`, plus a short time for the node's answer to arrive. */
  prepareTarget(order: WithLimit<TargetOrder>, mandate: Mandate, signal: AbortSignal): Promise<TargetState>;
  prepareMove?(
    work: Preparation,
    mandate: Mandate,
    timeout: Limit,
    signal: AbortSignal,
  ): Promise<readonly CachedRelation[]>;
  terminate(
    order: TerminateOrder,
    mandate: Mandate,
    timeout: Limit,
    signal: AbortSignal,
  ): Promise<readonly Terminated[]>;
  /** Waits at most `order.timeout`, plus a short time for the node's answer to arrive. */
  endSessions(order: SessionsOrder, mandate: Mandate, signal: AbortSignal): Promise<readonly number[]>;
  /** Waits at most `order.timeout`, plus a short time for the node's answer to arrive. */
  rejoin(order: WithLimit<RejoinOrder>, mandate: Mandate, signal: AbortSignal): Promise<RejoinOutcome>;
  /**
   * Returns a client for `member`, which runs on another host. The calls still go to this node, which acts on that
   * member's behalf. See NodeInspection.members.
   */
  on?(member: string): NodeApi;
  close(): void;
}
