import type { Milliseconds } from '../time.js';
import type { AccessFailure } from '../checks/server-access.js';

export interface StreamSource {
  readonly host: string;
  readonly port: number;
}

/** What the local PostgreSQL says about itself. */
export interface LocalAnswer {
  readonly kind: 'answered';
  /** The system identifier, as decimal text. */
  readonly system: string;
  readonly inRecovery: boolean;
  /** For a primary: its current timeline. For a standby: 0. */
  readonly timeline: number;
  /**
   * For a primary: how far it has flushed WAL. For a standby: the received or the replayed WAL position, whichever
   * is higher.
   */
  readonly position: bigint;
  /** How far a standby has replayed WAL. */
  readonly replayed?: bigint | undefined;
  /** True while a standby that has just started may have more WAL in its files than `position` shows. */
  readonly readsOwnWal?: boolean;
  /** See `Replication`. */
  readonly lag?: number | undefined;
  /** Whether this PostgreSQL is a standby that receives WAL. */
  readonly receives: boolean;
  /** The timeline of the WAL that it receives. */
  readonly received?: number;
  /** The server from which it receives WAL. */
  readonly sender?: StreamSource;
  /**
   * How far this standby's clock is ahead of its upstream server's clock. Negative if it is behind. The value
   * includes the network latency.
   */
  readonly clockAhead: Milliseconds;
}

export type LocalRole = LocalAnswer | ({ readonly kind: 'failed' } & AccessFailure);

/** What the control loop shares of PostgreSQL's last answer. `at` is the time of the query. */
export type PostgresSnapshot = Pick<LocalAnswer, 'inRecovery' | 'receives' | 'lag'> & {
  readonly at: Milliseconds;
};

/** Asks the PostgreSQL of this member about its role, and checks its disk. */
export interface LocalRoles {
  read(signal: AbortSignal): Promise<LocalRole>;

  /**
   * Checks that the WAL disk of a primary takes writes. This writes WAL only if the disk seems to hang.
   * @throws PgcmError if the check takes longer than `limit`, and neither a lock nor the load explains that
   */
  flush(limit: Milliseconds, signal: AbortSignal): Promise<void>;

  /** Reads who must confirm commits, and who streams. */
  standbys(signal: AbortSignal): Promise<LocalStandbys>;

  /** Describes the session that has or wants an exclusive lock on a system catalog, if an open session can see one. */
  catalogLocker(signal: AbortSignal): Promise<string | undefined>;

  /** Ends the sessions of pgcm on all hosts, if one of them is open here. Never throws. */
  endOwnSessions(signal: AbortSignal): Promise<void>;

  close(): void;
}

export interface LocalStandbys {
  /** The value of synchronous_standby_names. */
  readonly names: string;
  /** The application_name of each standby that streams from this member. */
  readonly streaming: readonly string[];
}

/** Checks new connections to the PostgreSQL of this member. The methods throw only if the signal is aborted. */
export interface LoginProbes {
  /** Returns before `limit` if a lock or the load explains the wait. Undefined means success. */
  login(limit: Milliseconds, signal: AbortSignal): Promise<AccessFailure | undefined>;

  /** The cause of an error that any other login has just had. */
  explain(error: unknown, signal: AbortSignal): Promise<AccessFailure>;

  /** Ends the logins that wait for a lock although their client has left. */
  endOrphans(): Promise<void>;

  /** Whether the postmaster leaves a new connection unanswered for `limit`. False if it does not run, or is overloaded. */
  isFrozen(limit: Milliseconds, signal: AbortSignal): Promise<boolean>;
}
