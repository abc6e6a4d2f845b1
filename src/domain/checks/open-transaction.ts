import type { Milliseconds } from '../time.js';
import type { Statement } from './statements.js';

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
  readonly query: Statement;
}

export function describeBackend({
  pid,
  user,
  database,
  application,
  address,
}: Omit<OpenTransaction, 'state' | 'query'>): string {
  const who = [`user ${user}`, `database ${database}`];
  if (application !== '') who.push(`application ${application}`);
  if (address !== '') who.push(`from ${address}`);
  return `pid ${pid} (${who.join(', ')})`;
}
