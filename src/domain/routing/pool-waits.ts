import type { Milliseconds } from '../time.js';

/** After this time, a wait for a pool is a problem. */
export const LONG_WAIT: Milliseconds = 10_000;

/** The clients that wait for a connection of one pool. */
export interface PoolQueue {
  /** `pooled`, or the name of another endpoint. */
  readonly endpoint: string;
  /** The name in PgBouncer, which can differ from that in PostgreSQL. */
  readonly database: string;
  readonly user: string;
  readonly clientsWaiting: number;
  /** The pool's connections to PostgreSQL. */
  readonly servers: number;
  /** Without the time of a pause or a hold. */
  readonly longestWait: Milliseconds;
}

/** The pools of one database together. */
export interface DatabaseUse {
  /** Empty for the sum of those beyond `MOST_DATABASES`. */
  readonly database: string;
  readonly clients: number;
  readonly waiting: number;
  readonly servers: number;
}
