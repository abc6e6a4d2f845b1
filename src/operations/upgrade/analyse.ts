import { availableParallelism } from 'node:os';
import {
  textOf,
  withConnection,
  type Connection,
  type PostgresOptions,
} from '../../adapters/postgres/client/connection.js';

/** ANALYZE of a whole database, on several connections. */

export const QUIET = 'SET statement_timeout = 0; SET synchronous_commit = local; SET vacuum_cost_delay = 0';

/** Clients work meanwhile, and need processors and connections too. */
const MOST_JOBS = 4;

/** The largest come first. ANALYZE of a partitioned table includes its partitions. */
const TABLES = `SELECT oid::text FROM pg_class WHERE relkind IN ('r', 'm', 'p') AND NOT relispartition AND relpersistence <> 't'
  ORDER BY relkind = 'p' DESC, relpages DESC`;

/** Each connection takes this many tables at most, so that its caches stay small, and its time limit begins again. */
const TABLES_PER_CONNECTION = 100;

/** Stops at the first error, once the running statements have ended. */
export async function analyseDatabase(
  login: PostgresOptions,
  signal: AbortSignal,
  jobs = Math.min(MOST_JOBS, Math.ceil(availableParallelism() / 2)),
): Promise<void> {
  const connected = <T>(work: (connection: Connection) => Promise<T>): Promise<T> =>
    withConnection(login, login.timeout, signal, async (connection) => {
      await connection.query(QUIET);
      return work(connection);
    });
  const rows = await connected((connection) => connection.query(TABLES));
  const todo = rows.map((row) => textOf(row['oid'])).reverse();
  const analyseSome = async (connection: Connection): Promise<void> => {
    for (let count = 0; count < TABLES_PER_CONNECTION && todo.length > 0; count++)
      await analyseTable(connection, todo.pop() ?? '');
  };
  const errors: unknown[] = [];
  const job = async (): Promise<void> => {
    try {
      while (todo.length > 0) await connected(analyseSome);
    } catch (error) {
      errors.push(error);
      todo.length = 0;
    }
  };
  await Promise.all(Array.from({ length: jobs }, job));
  if (errors.length > 0) throw errors[0];
}

/** Clients may drop or rename the table at any time. */
async function analyseTable(connection: Connection, oid: string): Promise<void> {
  const nameNow = async (): Promise<string> => {
    const [row] = await connection.query('SELECT oid::regclass::text AS name FROM pg_class WHERE oid = $1', [
      oid,
    ]);
    return row === undefined ? '' : textOf(row['name']);
  };
  const name = await nameNow();
  if (name === '') return;
  try {
    await connection.query(`ANALYZE ${name}`);
  } catch (error) {
    if ((await nameNow().catch(() => name)) === name) throw error;
    await analyseTable(connection, oid);
  }
}
