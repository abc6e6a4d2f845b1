/**
 * Thousands of idle clients of the local PgBouncer, for an installed host. `node crowd.mjs serve` keeps them connected.
 * `node crowd.mjs COMMAND` controls that process, and prints a CrowdAnswer:
 * - `grow PORT COUNT` tries to connect COUNT more clients.
 * - `query` lets every client run one statement, all at once.
 * - `end` disconnects all.
 */
import { readFileSync } from 'node:fs';
import { connect, createServer } from 'node:net';
import { text } from 'node:stream/consumers';
import { Client } from 'pg';
import { inLanes } from '../../src/util/tasks/lanes.js';

export interface CrowdAnswer {
  /** The number of clients that are connected. */
  readonly open: number;
  /** How often each error has occurred since the previous command. */
  readonly errors: Readonly<Record<string, number>>;
  /** How many statements each PostgreSQL server has answered, by address. */
  readonly servers: Readonly<Record<string, number>>;
}

const socket = '/run/crowd.sock';
const clients = new Set<Client>();
let [errors, servers]: [Record<string, number>, Record<string, number>] = [{}, {}];

const add = (counts: Record<string, number>, key: string): void =>
  void (counts[key] = (counts[key] ?? 0) + 1);

async function join(port: number, password: string): Promise<void> {
  const client = new Client({ host: '127.0.0.1', port, user: 'app', database: 'app', password });
  client.on('error', (error) => drop(client, error));
  await client.connect().then(
    () => clients.add(client),
    (error: unknown) => add(errors, String(error)),
  );
}

function drop(client: Client, error: unknown): void {
  if (!clients.delete(client)) return;
  add(errors, String(error));
  void client.end();
}

async function query(client: Client): Promise<void> {
  await client.query<{ host: string }>('select host(inet_server_addr())').then(
    ({ rows }) => add(servers, rows[0]?.host ?? ''),
    (error: unknown) => drop(client, error),
  );
}

async function obey([command, port, count]: readonly string[]): Promise<CrowdAnswer> {
  if (command === 'grow') {
    const password = readFileSync('/etc/pgcm/app.pgpass', 'utf8').trim().split(':').at(-1) ?? '';
    const ports = Array.from({ length: Number(count) }, () => Number(port));
    await inLanes(ports, 20, new AbortController().signal, (one) => join(one, password));
  }
  if (command === 'query') await Promise.all([...clients].map(query));
  if (command === 'end') {
    const all = [...clients];
    clients.clear();
    await Promise.all(all.map((client) => client.end()));
  }
  const answer = { open: clients.size, errors, servers };
  [errors, servers] = [{}, {}];
  return answer;
}

const words = process.argv.slice(2);
if (words[0] === 'serve') {
  createServer((caller) => {
    caller.once('data', (line) => {
      void obey(String(line).split(' ')).then((answer) => caller.end(JSON.stringify(answer)));
    });
  }).listen(socket);
} else {
  const server = connect(socket);
  server.write(words.join(' '));
  process.stdout.write(await text(server));
}
