/** `bench commands`: how long do the everyday commands take, each as a whole process? */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import { asPostgres } from '../../playground/cluster.js';
import { messageOf } from '../../playground/errors.js';
import { sql } from '../cluster/cluster.js';
import { primaryOf } from '../cluster/replication.js';
import { runNumbers } from '../common/benchmark.js';
import { spread, type Spread } from '../common/measure.js';
import { commandTable } from './command-table.js';
import {
  commandNames,
  managerOf,
  type CommandManager,
  type CommandName,
  type ManagerChoice,
  type ManagerName,
} from './managers.js';

/** The small cluster is the README's. It then grows into the large one. */
export const sizeNames = ['small', 'large'] as const;
export type ClusterSize = (typeof sizeNames)[number];

const LARGE = { databases: 100, roles: 1_000 } as const;

export interface CommandsOptions extends ManagerChoice {
  readonly managers: readonly ManagerName[];
  readonly sizes: readonly ClusterSize[];
  /** Of a command that stops PostgreSQL. The others are cheap, and run `QUICK_FACTOR` times as often. */
  readonly runs: number;
  /** For how long the logins are counted. */
  readonly seconds: number;
}

export interface CommandFigures {
  readonly manager: ManagerName;
  readonly size: ClusterSize;
  readonly commands_ms: Partial<Record<CommandName, Spread>>;
  /** At the idle primary. Only for pgcm on the small cluster. */
  readonly logins_per_second?: number | undefined;
}

export interface CommandsReport {
  readonly bench: 'commands';
  readonly against: string;
  readonly figures: readonly CommandFigures[];
  readonly failures: readonly string[];
}

const QUICK_FACTOR = 2;
const DISRUPTIVE: readonly CommandName[] = ['failover', 'restart'];

/** The daemons still have work just after a boot, a change or a promotion. */
const REST_MS = 1_500;

/** Runs one part of the benchmark. A failure is noted, and the other parts are still measured. */
type Attempt = <T>(what: string, work: () => Promise<T>) => Promise<T | undefined>;

export async function benchCommands(options: CommandsOptions): Promise<CommandsReport> {
  const { against, print, signal } = options;
  const [figures, failures] = [[] as CommandFigures[], [] as string[]];
  const attempt: Attempt = (what, work) =>
    work().catch((error: unknown) => {
      signal.throwIfAborted();
      failures.push(`${what}: ${messageOf(error)}`);
      print(`failed: ${what}: ${messageOf(error)}`);
      return undefined;
    });
  for (const name of options.managers) {
    const manager = await managerOf(name, options);
    const measure = async (playground: Playground): Promise<void> => {
      for (const size of options.sizes) {
        print(`== ${name}, ${size}`);
        if (size === 'large') await grow(playground);
        const commands_ms = await timeAll(playground, manager, options, attempt);
        const count = async (): Promise<number | undefined> =>
          manager.idleLogins?.(playground, options.seconds);
        const logins_per_second = size === 'small' ? await attempt('logins', count) : undefined;
        if (logins_per_second !== undefined) print(`${logins_per_second} logins a second`);
        figures.push({ manager: name, size, commands_ms, logins_per_second });
      }
    };
    await attempt(name, () => manager.withCluster(measure));
  }
  for (const line of commandTable(figures, against)) print(line);
  return { bench: 'commands', against, figures, failures };
}

async function timeAll(
  playground: Playground,
  manager: CommandManager,
  { runs, print, signal }: CommandsOptions,
  attempt: Attempt,
): Promise<CommandFigures['commands_ms']> {
  const settle = async (): Promise<string> => {
    await manager.settle(playground);
    await delay(REST_MS, undefined, { signal });
    return (await primaryOf(playground)).name;
  };
  const found: CommandFigures['commands_ms'] = {};
  let primary = await settle();
  for (const name of commandNames) {
    const command = manager.commands[name];
    if (command === undefined) continue;
    const isDisruptive = DISRUPTIVE.includes(name);
    const times: number[] = [];
    for (const run of runNumbers(isDisruptive ? runs : QUICK_FACTOR * runs)) {
      const time = await attempt(name, () => timed(playground, primary, command(primary, run), signal));
      if (time !== undefined) times.push(time);
      if (isDisruptive) primary = await settle();
    }
    if (times.length > 0) found[name] = spread(times);
    print(`${name}: ${times.join(', ')} ms`);
  }
  return found;
}

/** The host measures the time itself, because entering the host can take longer than the command. */
async function timed(
  playground: Playground,
  host: string,
  command: string,
  signal: AbortSignal,
): Promise<number> {
  const script = `cd /; TIMEFORMAT=%R; time ${command} 2>&1`;
  const { status, stdout, stderr } = await playground.exec(host, ['bash', '-c', script], {
    timeoutMs: 300_000,
    signal,
  });
  // patronictl reports some failures only in its output.
  if (status !== 0 || /^(Switchover failed|Failed)/m.test(stdout))
    throw new Error(`${host}: ${command} has failed with status ${status}: ${stdout}${stderr}`);
  return Math.round(Number(stderr) * 1_000);
}

async function grow(playground: Playground): Promise<void> {
  const { databases, roles } = LARGE;
  const { name } = await primaryOf(playground);
  // To hash each password would take longer than the benchmark.
  const secret = await sql(
    playground,
    name,
    `create role user_0 login password 'user'; select rolpassword from pg_authid where rolname = 'user_0'`,
  );
  const input = [
    'begin;',
    ...runNumbers(roles - 1).map((number) => `create role user_${number} login password '${secret.trim()}';`),
    'commit;',
    ...runNumbers(databases).map(
      (number) => `create database db_${number} owner user_${number} strategy file_copy;`,
    ),
  ].join('\n');
  const { status, stderr } = await playground.exec(
    name,
    asPostgres('psql', '-Xq', '-v', 'ON_ERROR_STOP=1', 'postgres'),
    { input, timeoutMs: 300_000 },
  );
  if (status !== 0) throw new Error(`${name}: cannot create the roles and databases: ${stderr}`);
}
