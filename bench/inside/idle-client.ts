import { Client } from 'pg';
import { machineClock } from '../common/clock.js';
import type { LoadRecord, Target } from '../load/records.js';
import { ssl } from './tls.js';

const STATEMENT = { name: 'idle', text: 'select $1::int', values: [1] };

/**
 * Connects a client that runs a prepared statement, and then rests, like most connections in an application's pool.
 * @param client the number under which it reports a failure
 * @returns a function that runs the statement again, and disconnects
 */
export async function connectIdle(
  { host, port }: Target,
  client: number,
  emit: (record: LoadRecord) => void,
): Promise<() => Promise<void>> {
  const connection = new Client({ host, port, user: 'app', database: 'app', ssl });
  let hasFailed = false;
  const fail = (error: unknown): void => {
    const done = machineClock();
    if (!hasFailed)
      emit({ kind: 'failure', client, during: 'idle', sent: done, done, message: String(error) });
    hasFailed = true;
  };
  connection.on('error', fail);
  await connection.connect();
  await connection.query(STATEMENT);
  return async () => {
    await connection.query(STATEMENT).catch(fail);
    await connection.end();
  };
}
