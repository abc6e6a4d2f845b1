/** The contenders of `bench commands`: their clusters, and their words for each command. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import { prepareBackups, shell } from '../backup/backups.js';
import { sql, waitUntilHealthy } from '../cluster/cluster.js';
import { primaryOf } from '../cluster/replication.js';
import { withPlayground } from '../cluster/with-playground.js';
import { hashOf } from '../common/other-build.js';
import { patroni } from '../peers/patroni.js';

export const managerNames = ['pgcm', 'against', 'patroni'] as const;
export type ManagerName = (typeof managerNames)[number];

export const commandNames = [
  'history',
  'config list',
  'backup list',
  'status',
  'config set',
  'failover',
  'restart',
] as const;
export type CommandName = (typeof commandNames)[number];

export interface ManagerChoice {
  /** Any name that git has for the other commit. */
  readonly against: string;
  readonly release: string | undefined;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface CommandManager {
  /** Boots the cluster, and removes it afterwards. */
  withCluster(work: (playground: Playground) => Promise<void>): Promise<void>;
  settle(playground: Playground): Promise<void>;
  /** Command lines for the primary's host. */
  readonly commands: Partial<Record<CommandName, (primary: string, run: number) => string>>;
  /** @returns the logins per second */
  idleLogins?(playground: Playground, seconds: number): Promise<number>;
}

export async function managerOf(name: ManagerName, choice: ManagerChoice): Promise<CommandManager> {
  if (name === 'patroni') return withPatroni(choice);
  return withPgcm(choice, name === 'against' ? await hashOf(choice.against, choice.signal) : undefined);
}

/** Each run sets another value. */
const workMem = (run: number): string => `work_mem=${16 + run}MB`;

const place = { name: 'bench-commands', running: false, keep: false } as const;

function withPgcm(
  { release, print: log, signal }: ManagerChoice,
  commit: string | undefined,
): CommandManager {
  return {
    withCluster: (work) =>
      withPlayground(
        { ...place, up: { release }, installed: { commit }, log, signal },
        async (playground) => {
          await prepareBackups(playground);
          await work(playground);
        },
      ),
    settle: (playground) => waitUntilHealthy(playground, signal),
    commands: {
      history: () => 'pgcm history',
      'config list': () => 'pgcm config list',
      'backup list': () => 'pgcm backup list',
      status: () => 'pgcm status',
      'config set': (_, run) => `pgcm config set ${workMem(run)}`,
      failover: () => 'pgcm failover',
      restart: () => 'pgcm restart',
    },
    idleLogins: (playground, seconds) => idleLogins(playground, seconds, signal),
  };
}

function withPatroni({ release, print: log, signal }: ManagerChoice): CommandManager {
  const patronictl = 'patronictl -c /etc/patroni/config.yml';
  return {
    withCluster: (work) =>
      withPlayground({ ...place, up: { ...patroni.up, release }, log, signal }, async (playground) => {
        await patroni.begin(playground, signal);
        await patroni.methods.find(({ choosesHost }) => choosesHost)?.prepare?.(playground, signal);
        await work(playground);
      }),
    settle: (playground) => patroni.settle(playground, signal),
    commands: {
      history: () => `${patronictl} history playground`,
      'config list': () => `${patronictl} show-config playground`,
      status: () => `${patronictl} list playground`,
      'config set': (_, run) => `${patronictl} edit-config playground --force --quiet --pg ${workMem(run)}`,
      failover: (primary) => `${patronictl} switchover playground --leader ${primary} --force`,
      restart: () => `${patronictl} restart playground --force`,
    },
  };
}

/** Counts in PostgreSQL's log, as an audit would. Its statistics lack the replication connections. */
async function idleLogins(playground: Playground, seconds: number, signal: AbortSignal): Promise<number> {
  const { name } = await primaryOf(playground);
  const alter = async (change: string): Promise<void> => {
    await sql(playground, name, `alter system ${change}`);
    await sql(playground, name, 'select pg_reload_conf()');
  };
  const count = async (): Promise<number> =>
    Number(
      await shell(playground, name, `cat /var/log/postgresql/*.log | grep -c 'connection authorized' || :`),
    );
  await alter('set log_connections = on');
  const [before, began] = [await count(), performance.now()];
  await delay(seconds * 1_000, undefined, { signal });
  const [logins, elapsed] = [(await count()) - before, performance.now() - began];
  await alter('reset log_connections');
  if (logins === 0) throw new Error(`${name}: PostgreSQL's log shows no login`);
  return Math.round((logins * 100_000) / elapsed) / 100;
}
