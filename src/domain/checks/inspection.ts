import type { Checkup } from './checkup.js';
import type { Topology } from '../cluster/topology.js';
import type { Milliseconds } from '../time.js';
import type { Finding } from './finding.js';
import type { OpenTransaction } from './open-transaction.js';

export type { OpenTransaction };

/**
 * What `pgcm supervise` reports about its node, for example before a switchover. An inspection changes nothing on the
 * node.
 */

/** A walsender of the primary, from pg_stat_replication. */
export interface WalSender {
  /** The standby's application_name. The cluster manager usually uses the same name for this standby. */
  readonly name: string;
  readonly address: string | undefined;
  /** The walsender's state: streaming, catchup, startup, backup or stopping. */
  readonly state: string;
  readonly syncState: 'sync' | 'quorum' | 'potential' | 'async';
  /** Bytes of WAL that the standby has not flushed yet. Undefined until the standby reports its position. */
  readonly lag: number | undefined;
  /** Bytes of WAL that the standby has not replayed yet. Only `Postgres.senders` gives it. */
  readonly replayLag?: number | undefined;
  /**
   * Why the replication connection seems dead, or undefined if it seems alive. A dead connection delays the shutdown of
   * PostgreSQL, even in fast mode.
   */
  readonly stale: string | undefined;
}

/** What PostgreSQL on a node reports about itself. */
export interface PostgresInspection {
  /** A decimal string, because the value can be too large for the type `number`. */
  readonly systemIdentifier: string;
  readonly inRecovery: boolean;
  readonly timeline: number;
  /** Whether this is a standby whose WAL receiver is streaming. */
  readonly receiving: boolean;
  readonly senders: readonly WalSender[];
  /** The oldest first. */
  readonly transactions: readonly OpenTransaction[];
  /**
   * Why pgcm cannot log in to this PostgreSQL. If this reason is set, `transactions` is empty, and a switchover runs no
   * CHECKPOINT on this server.
   */
  readonly withoutRole?: string | undefined;
  /** The `AccessCause` of `withoutRole`, if the server runs but shuts pgcm out. `senders` is then empty too. */
  readonly accessCause?: string | undefined;
  /** Roughly how many bytes of WAL the primary writes in five minutes, if the cluster manager knows that. */
  readonly writtenLately?: number | undefined;
}

export interface ManagerInspection {
  readonly topology: Topology;
  /** The conditions in the cluster manager that matter for a switchover, such as maintenance mode. */
  readonly obstacles: readonly Finding[];
  /**
   * Each switchover stores a request to move the primary in the cluster manager. This field lists the id of each
   * switchover whose request is still stored. See ClusterManager.leftovers.
   */
  readonly moves: readonly string[];
}

/** The properties of a PgBouncer that matter for a pause. */
export interface BouncerInspection {
  readonly name: string;
  /** Why PgBouncer's admin console did not answer. Empty if it answered. */
  readonly error: string;
  /** The databases that point to the primary and use session pooling. A PAUSE waits until their clients disconnect. */
  readonly sessionPooled: readonly string[];
  /** PgBouncer's query_wait_timeout (0 means no limit), or undefined if it is unknown. */
  readonly queryWaitTimeout: Milliseconds | undefined;
}

export interface NodeInspection {
  /** The name of the node in the cluster manager. */
  readonly node: string;
  /**
   * In some setups, `pgcm supervise` can also handle requests for members on other hosts. This field lists those
   * members. It is undefined if `pgcm supervise` handles only its own host.
   */
  readonly members?: readonly string[] | undefined;
  /** The id of the `pgcm proxy` on this node. Empty if no proxy answers. */
  readonly proxy: string;
  readonly manager: ManagerInspection | undefined;
  readonly postgres: PostgresInspection | undefined;
  readonly bouncers: readonly BouncerInspection[];
  /** Missing if the node has no login for PostgreSQL. */
  readonly checkup?: Checkup | undefined;
  /** What could not be found out, and why. */
  readonly problems: readonly string[];
}

/** Part of a proxy's error if nothing listens on PgBouncer's socket. 0.6.0 looks for these words, and writes no code. */
export const BOUNCER_GONE = 'check that this PgBouncer runs';
