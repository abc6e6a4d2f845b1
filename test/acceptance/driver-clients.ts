/** Runs the clients of test/drivers on the application host, and reads what they print. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';
import { programs } from './driver-programs.js';

export const node = '/usr/lib/pgcm/bin/node';

/** The ways to the primary. Port 6432 gives a session by default, and a pool if the database has `pool-mode=transaction`. */
export const ports = { default: 6432, pooled: 6432, session: 6433 } as const;
export type Endpoint = keyof typeof ports;

export interface Client {
  /** The name in the column `written.client`. */
  readonly name: string;
  readonly endpoint: Endpoint;
  readonly command: string;
  /** A busy client hardly rests. It has the database `busy_ENDPOINT`, so the same program can also run in `app`. */
  readonly isBusy?: boolean;
  /** Whether it gives its driver a schema, an isolation level and a timeout. Unless it is busy, it has the database `tenants`. */
  readonly hasSettings?: boolean;
  /** Whether systemd starts the program again after a failure. */
  readonly restarts?: boolean;
}

export const busyDatabase = (endpoint: Endpoint): string => `busy_${endpoint}`;

export function databaseOf({ endpoint, isBusy = false, hasSettings = false }: Client): string {
  if (isBusy) return busyDatabase(endpoint);
  return hasSettings ? 'tenants' : 'app';
}

/** Names the client's unit and its files. */
export const idOf = (client: Client): string => `${client.name}-${databaseOf(client)}`;

const jars = ['postgresql', 'HikariCP', 'slf4j-api', 'slf4j-nop'].map(
  (name) => `/usr/share/java/${name}.jar`,
);

export const clients: readonly Client[] = [
  { name: 'jdbc', endpoint: 'pooled', command: `java -cp .:${jars.join(':')} Jdbc` },
  { name: 'psycopg', endpoint: 'pooled', command: 'python3 with_psycopg.py' },
  { name: 'asyncpg', endpoint: 'pooled', command: 'python3 with_asyncpg.py' },
  { name: 'django', endpoint: 'pooled', command: 'python3 with_django.py' },
  { name: 'sqlalchemy', endpoint: 'pooled', command: 'python3 with_sqlalchemy.py' },
  { name: 'pgx', endpoint: 'pooled', command: './go-client pgx' },
  { name: 'postgresjs', endpoint: 'pooled', command: `${node} postgres-js.mjs` },
  { name: 'knex', endpoint: 'pooled', command: `${node} with-knex.mjs` },
  { name: 'activerecord', endpoint: 'pooled', command: 'ruby active_record.rb' },
  { name: 'pdo', endpoint: 'pooled', command: 'php pdo.php 1 & php pdo.php 2 & php pdo.php 3' },
  { name: 'libpq', endpoint: 'session', command: './go-client libpq' },
];

export const workers = [1, 2, 3] as const;

export interface Round {
  readonly isOk: boolean;
  readonly worker: number;
  readonly n: number;
  /** The result of the query, or the error message. */
  readonly text: string;
}

/** The rounds of each client, by its id. */
export type Rounds = ReadonlyMap<string, readonly Round[]>;

/** Some drivers prepare a statement only after five runs on one connection. */
const roundsUntilPrepared = 20;

/** The shell's expression for a connection string without any option. */
export function url(endpoint: Endpoint, database = 'app'): string {
  return `postgresql://app:$(head -n 1 /etc/pgcm/app.pgpass | cut -d: -f5)@localhost:${ports[endpoint]}/${database}`;
}

/** Starts a program in the background. Its output goes to ID.out and ID.err. */
export async function startProgram(hosts: Hosts, client: Client): Promise<void> {
  const { endpoint, command, isBusy = false, hasSettings = false, restarts = false } = client;
  const id = idOf(client);
  const options = [
    `--unit=client-${id} --working-directory=${programs} -p Restart=${restarts ? 'on-failure' : 'no'}`,
    `-p StandardOutput=append:${programs}/${id}.out -p StandardError=append:${programs}/${id}.err`,
    `--setenv=DATABASE_URL=${url(endpoint, databaseOf(client))}`,
    `--setenv=REST_MS=${isBusy ? 15 : 150}`,
    ...(hasSettings ? ['--setenv=OWN_SETTINGS=1'] : []),
  ];
  await hosts.check('app1', `systemd-run ${options.join(' ')} sh -c '${command}'`);
}

/** Fails if one of the programs has ended by itself. */
export async function stopPrograms(hosts: Hosts, some: readonly Client[]): Promise<void> {
  const units = some.map((client) => `client-${idOf(client)}`);
  const { stdout } = await hosts.run(
    'app1',
    `systemctl is-active ${units.join(' ')}; systemctl stop ${units.join(' ')}`,
  );
  const ended = units.filter((_, at) => stdout.split('\n')[at] !== 'active');
  if (ended.length > 0)
    assert.fail(`these programs have ended: ${ended.join(', ')}\n${await lastOutput(hosts)}`);
}

/** The end of each program's output, for the message of a failed test. */
export async function lastOutput(hosts: Hosts): Promise<string> {
  return (await hosts.run('app1', `cd ${programs} && tail -n 8 *.out *.err`)).stdout;
}

async function readRounds(hosts: Hosts, some: readonly Client[]): Promise<Rounds> {
  const files = some.map((client) => `${idOf(client)}.out`).join(' ');
  const output = await hosts.check('app1', `cd ${programs} && tail -v -n +1 ${files}`);
  const rounds = new Map<string, readonly Round[]>();
  for (const part of output.split(/\n?==> /).slice(1)) {
    // A line without its end is still being written.
    const lines = [...part.matchAll(/^(ok|error) (\d+) (\d+) (.*)\n/gm)];
    rounds.set(
      part.slice(0, part.indexOf('.out')),
      lines.map(([, kind, worker, n, text = '']) => ({
        isOk: kind === 'ok',
        worker: Number(worker),
        n: Number(n),
        text,
      })),
    );
  }
  return rounds;
}

/** The rounds of this client that `later` has, and `earlier` does not. */
export function between(earlier: Rounds, later: Rounds, name: string): readonly Round[] {
  return later.get(name)?.slice(earlier.get(name)?.length ?? 0) ?? [];
}

/** Waits until every worker has done enough new rounds to use prepared statements. Fails if a client does not work. */
export async function untilAllWork(hosts: Hosts, some: readonly Client[]): Promise<Rounds> {
  const before = await readRounds(hosts, some);
  let now = before;
  const stuck = (): readonly string[] =>
    some.map(idOf).filter((name) => {
      const done = between(before, now, name).filter(({ isOk }) => isOk);
      return workers.some((one) => done.filter(({ worker }) => worker === one).length < roundsUntilPrepared);
    });
  const allWork = async (): Promise<boolean> => {
    now = await readRounds(hosts, some);
    return stuck().length === 0;
  };
  await eventually(allWork, { limit: 120_000, every: 1_000 }).catch(async (error: unknown) =>
    assert.fail(
      `these clients do not work: ${stuck().join(', ')}\n${String(error)}\n${await lastOutput(hosts)}`,
    ),
  );
  return now;
}
