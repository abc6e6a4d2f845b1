import type { Milliseconds } from '../time.js';

/** What the local PostgreSQL says about itself. */
export type LocalRole =
  | {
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
      /**
       * How far this standby's clock is ahead of its upstream server's clock. Negative if it is behind. The value
       * includes the network latency.
       */
      readonly clockAhead: Milliseconds;
    }
  /** PostgreSQL rejects connections because it is starting up, recovering or shutting down. */
  | { readonly kind: 'starting' }
  /** PostgreSQL is alive, but has no free slot for a connection of any kind. */
  | { readonly kind: 'full' }
  /** PostgreSQL does not answer, or returns any other error. */
  | { readonly kind: 'silent'; readonly error: unknown };

/** What the control loop shares of PostgreSQL's last answer. `at` is the time of the query. */
export type PostgresSnapshot = Pick<
  Extract<LocalRole, { kind: 'answered' }>,
  'inRecovery' | 'receives' | 'lag'
> & { readonly at: Milliseconds };

/** Asks the PostgreSQL of this member about its role, and checks its disk. */
export interface LocalRoles {
  read(signal: AbortSignal): Promise<LocalRole>;

  /**
   * Checks that the WAL disk of a primary takes writes. This writes WAL only if the disk seems to hang.
   * @throws PgcmError if the check takes longer than `limit`
   */
  flush(limit: Milliseconds, signal: AbortSignal): Promise<void>;

  /** Reads who must confirm commits, and who streams. Do not call this while `read()` runs. */
  standbys(signal: AbortSignal): Promise<LocalStandbys>;

  close(): void;
}

export interface LocalStandbys {
  /** The value of synchronous_standby_names. */
  readonly names: string;
  /** The application_name of each standby that streams from this member. */
  readonly streaming: readonly string[];
}

/** `refused`: PostgreSQL has answered with an error. `down`: it does not run, or is starting up or shutting down. */
export type LoginOutcome = 'accepted' | 'refused' | 'down' | 'hangs';

/** Checks new connections to the PostgreSQL of this member. The methods throw only if the signal is aborted. */
export interface LoginProbes {
  login(limit: Milliseconds, signal: AbortSignal): Promise<LoginOutcome>;

  /** Whether the postmaster leaves a new connection unanswered for `limit`. False if PostgreSQL does not run. */
  isFrozen(limit: Milliseconds, signal: AbortSignal): Promise<boolean>;
}
