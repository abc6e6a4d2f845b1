import { escapeIdentifier, escapeLiteral } from 'pg';
import { describeError } from '../../domain/errors.js';
import { textOf } from '../../adapters/postgres/client/connection.js';
import type { SeparateServer } from './separate-server.js';

/** Logs in to each restored database. @returns a sentence for each one that refuses */
export async function closedDatabases(
  server: SeparateServer,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const sql =
    'SELECT datname::text, datconnlimit = -2 AS is_dropped FROM pg_database WHERE datallowconn ORDER BY 1';
  const closed: string[] = [];
  for (const row of await server.query(sql, signal)) {
    const name = textOf(row['datname']);
    await server.query('SELECT', signal, name).catch((error: unknown) => {
      signal.throwIfAborted();
      const why =
        row['is_dropped'] === true
          ? 'DROP DATABASE had begun by then. To get it back, choose an earlier time'
          : describeError(error);
      closed.push(`the restored database ${JSON.stringify(name)} accepts no login: ${why}`);
    });
  }
  return closed;
}

/** Runs `work` while the database allows connections. A closed one is closed again afterwards. */
export async function whileOpen<T>(
  server: Pick<SeparateServer, 'query'>,
  database: string,
  signal: AbortSignal,
  work: () => Promise<T>,
): Promise<T> {
  const closed = `SELECT FROM pg_database WHERE datname = ${escapeLiteral(database)} AND NOT datallowconn`;
  if ((await server.query(closed, signal)).length === 0) return work();
  const allow = (isAllowed: boolean): Promise<unknown> =>
    server.query(
      `BEGIN READ WRITE; ALTER DATABASE ${escapeIdentifier(database)} ALLOW_CONNECTIONS ${isAllowed}; COMMIT`,
      signal,
    );
  await allow(true);
  return work().finally(() => allow(false));
}
