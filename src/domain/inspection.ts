import type { Topology } from './cluster.js';
import type { Milliseconds } from './time.js';

/**
 * What `pgcm supervise` reports about its node, for example before a switchover. An inspection changes nothing on the
 * node.
 */

/** A walsender of the primary, from pg_stat_replication. */
export interface WalSender {
  /** application_name. Usually the name of the standby in the cluster manager. */
  readonly name: string;
  readonly address: string | undefined;
  /** streaming, catchup, startup, backup, stopping */
  readonly state: string;
  readonly syncState: 'sync' | 'quorum' | 'potential' | 'async';
  /** Bytes of WAL that the standby has not flushed yet. Undefined: the standby has not reported this yet. */
  readonly lag: number | undefined;
  /**
   * Why the connection seems to be dead. Undefined: nothing shows that the connection is dead. Even a fast
   * shutdown of PostgreSQL waits for a dead connection.
   */
  readonly stale: string | undefined;
}

/** An open transaction on the primary. A pause waits until this transaction ends. */
export interface OpenTransaction {
  readonly pid: number;
  readonly user: string;
  readonly database: string;
  readonly application: string;
  /** The client's address, or empty for a local connection. */
  readonly address: string;
  readonly age: Milliseconds;
  /** active, idle in transaction, ... */
  readonly state: string;
  /** The beginning of the query. */
  readonly query: string;
}

/** What PostgreSQL on a node reports about itself. */
export interface PostgresInspection {
  /** Decimal digits, because the value can be too large for the type `number`. */
  readonly systemIdentifier: string;
  readonly inRecovery: boolean;
  readonly timeline: number;
  /** This is a standby, and its WAL receiver is streaming. */
  readonly receiving: boolean;
  readonly senders: readonly WalSender[];
  /** The oldest first. */
  readonly transactions: readonly OpenTransaction[];
  /**
   * Why pgcm cannot log in to this PostgreSQL. If this reason is set, `transactions` is empty, and a switchover skips
   * its CHECKPOINT.
   */
  readonly withoutRole?: string | undefined;
  /** About how many bytes of WAL the primary writes in five minutes, if the cluster manager knows that. */
  readonly writtenLately?: number | undefined;
}

/**
 * A state of the cluster manager that prevents a switchover now, or that an administrator should know about before a
 * switchover.
 */
export interface Obstacle {
  /** A stable identifier for scripts, such as `maintenance`. */
  readonly kind: string;
  /** What was found, in the terms of the cluster manager. */
  readonly text: string;
  /** Which command to run, or what to wait for. */
  readonly wayOut: string;
  /** How serious the obstacle is (see Finding.weight). Undefined: the obstacle forbids a switchover. */
  readonly weight?: 'overridable' | 'notice' | undefined;
}

export interface ManagerInspection {
  readonly topology: Topology;
  readonly obstacles: readonly Obstacle[];
  /** The ids of the switchovers whose request is still in the cluster manager. See ClusterManager.leftovers. */
  readonly moves: readonly string[];
}

/** The properties of a PgBouncer that matter for a pause. */
export interface BouncerInspection {
  readonly name: string;
  /** Why the console of this PgBouncer did not answer. Empty: the console answered. */
  readonly error: string;
  /** The databases that point to the primary and use session pooling. A PAUSE waits until their clients disconnect. */
  readonly sessionPooled: readonly string[];
  /** query_wait_timeout. 0: no limit. Undefined: not known. */
  readonly queryWaitTimeout: Milliseconds | undefined;
}

export interface NodeInspection {
  /** The name of the node in the cluster manager. */
  readonly node: string;
  /**
   * `pgcm supervise` on this node handles requests for these members on other hosts. Undefined: it handles only
   * requests for its own host.
   */
  readonly members?: readonly string[] | undefined;
  /** The id of the `pgcm proxy` on this node. Empty if no proxy answers. */
  readonly proxy: string;
  readonly manager: ManagerInspection | undefined;
  readonly postgres: PostgresInspection | undefined;
  readonly bouncers: readonly BouncerInspection[];
  /** What could not be found out, and why. */
  readonly problems: readonly string[];
}
