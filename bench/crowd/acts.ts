/** What a client of the awkward crowd can do. Each act throws if the client gets an error or a wrong answer. */
import assert from 'node:assert/strict';
import { once } from 'node:events';
import { connect, type Socket } from 'node:net';
import { setTimeout as delay } from 'node:timers/promises';
import { DatabaseError, Query, type Client } from 'pg';
import { messageOf } from '../../playground/errors.js';
import type { Window } from '../common/measure.js';
import type { CrowdClient } from './client.js';

/** False if the act has missed its aim without an error. A window tells when PostgreSQL ran the statement. */
export type Outcome = boolean | Window;
export type Act = (client: CrowdClient) => Promise<Outcome>;

const CANCEL_REQUEST = 80_877_102;
const QUERY_CANCELED = '57014';

async function echo(connection: Client, number: number): Promise<void> {
  const { rows } = await connection.query('select $1::int as number', [number]);
  assert.deepEqual(rows, [{ number }]);
}

export const ask: Act = async (client) => {
  await echo(await client.connection(), client.number);
  return true;
};

/** Keeps a connection of the pool busy for a moment. */
export const occupy: Act = async (client) => {
  const text = `select date_part('epoch', now()) as "from", date_part('epoch', clock_timestamp()) as "to"
    from pg_sleep(0.02)`;
  const { rows } = await (await client.connection()).query<Window>(text);
  return rows[0] ?? assert.fail('the answer has no row');
};

export const visit: Act = async (client) => {
  await ask(client);
  await client.leave();
  return true;
};

export const desert: Act = async (client) => {
  const connection = await client.connection();
  await connection.query('begin');
  const { rowCount } = await connection.query('insert into crowd_rows (number) values (-1)');
  client.vanish();
  return rowCount === 1;
};

export const mistype: Act = async (client) => {
  const answer = await client.connection({ password: 'mistyped' }).then(() => 'it was let in', messageOf);
  client.vanish();
  if (!/authentication failed/.test(answer)) throw new Error(answer);
  return true;
};

/** PgBouncer ignores the request while the statement waits for a connection. */
export const cancel: Act = async (client) => {
  const connection = await client.connection();
  const cancelled = connection.query('select pg_sleep(0.15)').then(
    () => false,
    (error: unknown) => {
      if (error instanceof DatabaseError && error.code === QUERY_CANCELED) return true;
      throw error;
    },
  );
  const [hasLanded] = await Promise.all([cancelled, delay(40).then(() => requestCancel(connection))]);
  return hasLanded;
};

/** Like libpq, this waits until the request has been handled. It could otherwise hit the next statement. */
async function requestCancel(connection: Client): Promise<void> {
  const { host, port, processID, secretKey } = connection as Client &
    Record<'processID' | 'secretKey', number>;
  const request = Buffer.alloc(16);
  for (const [index, word] of [request.length, CANCEL_REQUEST, processID, secretKey].entries())
    request.writeInt32BE(word, 4 * index);
  const socket = host.startsWith('/') ? connect(`${host}/.s.PGSQL.${port}`) : connect(port, host);
  socket.resume().write(request);
  await once(socket, 'close');
}

/** The driver prepares the statement only once for each of its connections. */
export const prepare: Act = async (client) => {
  const text = 'select $1::int as number from pg_prepared_statements where statement = current_query()';
  const { number } = client;
  const { rows } = await (await client.connection()).query({ name: 'itself', text, values: [number] });
  assert.deepEqual(rows, [{ number }]);
  return true;
};

export const pipeline: Act = async (client) => {
  const connection = await client.connection({ pipeline: true });
  const { stream } = connection.connection;
  const written = (): number => (stream as Socket).bytesWritten;
  const first = echo(connection, 1);
  const before = written();
  const others = [2, 3, 4].map((number) => echo(connection, number));
  const isAhead = written() > before;
  await Promise.all([first, ...others]);
  return isAhead;
};

interface CopyChannel {
  sendCopyFromChunk(chunk: Buffer): void;
  endCopyFrom(): void;
}

/** The rows come in two parts, so that a pause can begin between them. */
export const copy: Act = async (client) => {
  const connection = await client.connection();
  const handleCopyInResponse = (channel: CopyChannel): void => {
    channel.sendCopyFromChunk(Buffer.from('1\n2\n'));
    setTimeout(() => {
      channel.sendCopyFromChunk(Buffer.from('3\n'));
      channel.endCopyFrom();
    }, 30);
  };
  const query = Object.assign(new Query('copy crowd_rows (number) from stdin'), { handleCopyInResponse });
  const [{ rowCount }] = (await once(connection.query(query), 'end')) as [{ rowCount: number }];
  assert.equal(rowCount, 3);
  return true;
};
