/** Runs the clients of test/drivers on the application host, and reads what they print. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';
import { programs } from './driver-programs.js';

export const node = '/usr/lib/pgcm/bin/node';

/** The ports of the endpoints that can write. */
export const ports = { pooled: 6432, session: 6433 } as const;
export type Endpoint = keyof typeof ports;

export interface Client {
  /** The name in the column `written.client`. */
  readonly name: string;
  readonly endpoint: Endpoint;
  readonly command: string;
}

const jars = ['postgresql', 'HikariCP', 'slf4j-api', 'slf4j-nop'].map(
  (name) => `/usr/share/java/${name}.jar`,
);

export const clients: readonly Client[] = [
  { name: 'jdbc', endpoint: 'pooled', command: `java -cp .:${jars.join(':')} Jdbc` },
  { name: 'psycopg', endpoint: 'pooled', command: 'python3 with_psycopg.py' },
  { name: 'asyncpg', endpoint: 'pooled', command: 'python3 with_asyncpg.py' },
  { name: 'pgx', endpoint: 'pooled', command: './go-client pgx' },
  { name: 'postgresjs', endpoint: 'pooled', command: `${node} postgres-js.mjs` },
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

/** The rounds of each client, by its name. */
export type Rounds = ReadonlyMap<string, readonly Round[]>;

/** Some drivers prepare a statement only after five runs on one connection. */
const roundsUntilPrepared = 20;

/** The shell's expression for a connection string without any option. */
export function url(endpoint: Endpoint, database = 'app'): string {
  return `postgresql://app:$(head -n 1 /etc/pgcm/app.pgpass | cut -d: -f5)@localhost:${ports[endpoint]}/${database}`;
}

/** Starts a program in the background. Its output goes to NAME.out and NAME.err. */
export async function startProgram(hosts: Hosts, { name, endpoint, command }: Client): Promise<void> {
  const files = `-p StandardOutput=file:${programs}/${name}.out -p StandardError=file:${programs}/${name}.err`;
  const unit = `--unit=client-${name} --working-directory=${programs} --setenv=DATABASE_URL=${url(endpoint)}`;
  await hosts.check('app1', `systemd-run ${unit} ${files} sh -c '${command}'`);
}

/** The end of each program's output, for the message of a failed test. */
export async function lastOutput(hosts: Hosts): Promise<string> {
  return (await hosts.run('app1', `cd ${programs} && tail -n 8 *.out *.err`)).stdout;
}

export async function readRounds(hosts: Hosts): Promise<Rounds> {
  const files = clients.map(({ name }) => `${name}.out`).join(' ');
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
export async function untilAllWork(hosts: Hosts): Promise<Rounds> {
  const before = await readRounds(hosts);
  let now = before;
  const stuck = (): readonly string[] =>
    clients
      .map(({ name }) => name)
      .filter((name) => {
        const done = between(before, now, name).filter(({ isOk }) => isOk);
        return workers.some(
          (one) => done.filter(({ worker }) => worker === one).length < roundsUntilPrepared,
        );
      });
  const allWork = async (): Promise<boolean> => {
    now = await readRounds(hosts);
    return stuck().length === 0;
  };
  await eventually(allWork, { limit: 120_000, every: 1_000 }).catch(async (error: unknown) =>
    assert.fail(
      `these clients do not work: ${stuck().join(', ')}\n${String(error)}\n${await lastOutput(hosts)}`,
    ),
  );
  return now;
}
