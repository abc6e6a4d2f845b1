import type { Milliseconds } from './time.js';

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
      /** Whether this PostgreSQL is a standby that receives WAL. */
      readonly receives: boolean;
      /**
       * How far this standby's clock is ahead of its upstream server's clock. Negative if it is behind. The value
       * includes the network latency.
       */
      readonly clockAhead: Milliseconds;
    }
  /** PostgreSQL rejects connections because it is starting up, recovering or shutting down. */
  | { readonly kind: 'starting' }
  /** PostgreSQL does not answer, or returns any other error. */
  | { readonly kind: 'silent'; readonly error: unknown };

/** Asks the PostgreSQL of this member about its role, and checks its disk. */
export interface LocalRoles {
  read(signal: AbortSignal): Promise<LocalRole>;

  /** Checks the disk of a primary by writing to it. @throws PgcmError if the write takes longer than `limit` */
  flush(limit: Milliseconds, signal: AbortSignal): Promise<void>;

  close(): void;
}
