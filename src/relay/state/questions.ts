/** The relay's own statements. They use a named statement, because any other kind destroys the client's unnamed one. */
import { randomBytes } from 'node:crypto';
import { CarryObstacle } from '../obstacle.js';
import type { Backend, BackendAnswer, BackendRow } from '../wire/backend.js';
import { frame, int16, int32 } from '../wire/frames.js';

export const OWN_STATEMENT = `pgcm_${randomBytes(8).toString('hex')}`;
export const SYNC = frame('S');
export const QUERY_CANCELED = '57014';

const CLOSE = frame('C', `S${OWN_STATEMENT}`);

export function statement(sql: string, ...values: readonly string[]): Buffer {
  const parameters = values.flatMap((value) => [int32(value.length), Buffer.from(value, 'latin1')]);
  return Buffer.concat([
    frame('P', OWN_STATEMENT, sql, int16(0)),
    frame('B', '', OWN_STATEMENT, int16(0), int16(values.length), ...parameters, int16(0)),
    frame('E', '', int32(0)),
    CLOSE,
  ]);
}

/** A serializable transaction could wait for a snapshot, and a standby would refuse it. */
export const READ_COMMITTED = "SET LOCAL transaction_isolation = 'read committed'";
export const BEGIN = [statement('BEGIN'), statement(READ_COMMITTED)];

/** With SQL_ASCII, the server converts nothing, so that texts arrive on the next server as they were. */
export const UNCONVERTED = statement("SET LOCAL client_encoding = 'SQL_ASCII'");

export const NO_TIMEOUT = statement('SET LOCAL statement_timeout = 0');

/** For questions that can fail. The client waits while the relay does, so the relay must not queue behind a migration. */
export const MAY_FAIL = [
  NO_TIMEOUT,
  statement("SET LOCAL lock_timeout = '500ms'"),
  statement('SET LOCAL exit_on_error = off'),
];

/** After this, no object of a user can stand in for one of the catalog, and no planner setting starts the JIT. */
export const CATALOG_ONLY =
  statement(`SELECT pg_catalog.set_config('search_path', 'pg_catalog, pg_temp', true),
  pg_catalog.set_config('jit', 'off', true), pg_catalog.set_config('max_parallel_workers_per_gather', '0', true)`);

export const COMMIT = statement('COMMIT');
const ROLLBACK = statement('ROLLBACK');

/**
 * Runs messages in a transaction of their own. They may only set what ends with it.
 * @throws CarryObstacle if the connection has ended, or had to be ended
 */
export async function askAside(backend: Backend, messages: readonly Buffer[]): Promise<BackendAnswer> {
  const answer = await backend.ask([...BEGIN, ...messages, COMMIT, SYNC]);
  answer.results.splice(0, BEGIN.length);
  // The client's statement_timeout can also hit a ROLLBACK.
  for (let { error } = answer, tries = 0; error !== undefined; tries += 1) {
    if (tries === 5) {
      backend.socket.destroy();
      throw new CarryObstacle('unreadable', error);
    }
    ({ error } = await backend.ask([CLOSE, ROLLBACK, SYNC]));
  }
  return answer;
}

/** The rows of each query of the catalog. @throws CarryObstacle */
export async function askCatalogAll(
  backend: Backend,
  ...queries: readonly Buffer[]
): Promise<BackendRow[][]> {
  const messages = [...MAY_FAIL, UNCONVERTED, CATALOG_ONLY, ...queries];
  let answer = await askAside(backend, messages);
  if (answer.error === QUERY_CANCELED) answer = await askAside(backend, messages);
  if (answer.error !== undefined) throw new CarryObstacle('unreadable', answer.error);
  return answer.results.slice(-queries.length - 1, -1);
}

export async function askCatalog(backend: Backend, query: Buffer): Promise<BackendRow[]> {
  return (await askCatalogAll(backend, query)).flat();
}
