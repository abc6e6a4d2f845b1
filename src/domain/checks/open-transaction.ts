import type { Milliseconds } from '../time.js';

/** An open transaction on the primary. PgBouncer's PAUSE waits until this transaction ends. */
export interface OpenTransaction {
  readonly pid: number;
  readonly user: string;
  readonly database: string;
  readonly application: string;
  /** The client's address, or empty for a local connection. */
  readonly address: string;
  readonly age: Milliseconds;
  /** The state from pg_stat_activity, such as `active` or `idle in transaction`. */
  readonly state: string;
  /** The beginning of the query. */
  readonly query: string;
}
