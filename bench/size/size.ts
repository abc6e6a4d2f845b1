/** `bench size`: the same jobs and faults on a small database, and on one that is ten times as large. */
import type { Playground } from '../../playground/client.js';
import { prepareBackups, shell } from '../backup/backups.js';
import { inTurn, runNumbers } from '../common/benchmark.js';
import { machineClock } from '../common/clock.js';
import {
  commandHost,
  configure,
  missingInReplication,
  rolesOf,
  sql,
  waitUntilHealthy,
  waitUntilNothingMissing,
} from '../cluster/cluster.js';
import { lostAndDoubt } from '../common/measure.js';
import { fill, requireSameBooks, booksOn } from './size-data.js';
import { LONGEST_MS, Steps, type StepFigures } from './size-steps.js';
import { idsOnNode, makeTables } from '../load/under-load.js';
import { tables } from '../load/schema.js';

export interface SizeOptions {
  /** The number of switchovers at each size. */
  readonly runs: number;
  readonly gigabytes: number;
  readonly rate: number;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Round {
  readonly megabytes: number;
  readonly acknowledged: number;
  readonly steps: readonly StepFigures[];
}

const COPY = '/var/lib/postgresql/copy';

/** Each host believes that it has this machine's memory and the whole disk to itself. */
const SETTINGS = { shared_buffers: '256MB', min_wal_size: '80MB', max_wal_size: '1GB' };

export async function benchSize(
  playground: Playground,
  options: SizeOptions,
): Promise<{ readonly bench: 'size'; readonly sizes: readonly Round[] }> {
  await configure(playground, SETTINGS);
  await prepareBackups(playground);
  const sizes = await inTurn([options.gigabytes / 10, options.gigabytes], (gigabytes) =>
    round(playground, { ...options, gigabytes }),
  );
  await waitUntilHealthy(playground, options.signal);
  return { bench: 'size', sizes };
}

async function round(playground: Playground, options: SizeOptions): Promise<Round> {
  const { gigabytes, print, signal } = options;
  const { primary } = await rolesOf(playground);
  const megabytes = await fill(playground, primary, gigabytes);
  await makeTables(playground, primary.name);
  await untilComplete(playground, signal);
  print(`the database has ${megabytes} MB`);
  const steps = await Steps.start(playground, options);
  const restored = await takeSteps(playground, steps, options).finally(() => steps.stop());
  const requireRows = (where: string, ids: ReadonlySet<number>, until = Infinity): void => {
    const { lost } = lostAndDoubt(
      steps.acks.filter(({ done }) => done < until),
      [],
      ids,
    );
    if (lost.length > 0) throw new Error(`${where} lacks ${lost.length} acknowledged rows`);
  };
  const ids = await shell(
    playground,
    restored.host,
    `psql -XAt -h ${COPY} -c 'select id from ${tables.load}' app`,
  );
  requireRows('the restored copy', new Set(ids.split('\n').map(Number)), restored.at);
  await booksOn(playground, restored.host, COPY);
  await shell(
    playground,
    restored.host,
    `${playground.postgres.programs}/pg_ctl stop -D ${COPY}/data -m immediate; rm -r ${COPY}`,
  );
  await untilComplete(playground, signal);
  for (const { name } of await playground.hosts('postgres'))
    requireRows(name, await idsOnNode(playground, name));
  await requireSameBooks(playground);
  print(`every member has all ${steps.acks.length} acknowledged rows, and the same balances`);
  return { megabytes, acknowledged: steps.acks.length, steps: steps.figures };
}

/** The backup comes first, so that the restore has to replay all the rest. @returns where and when that began */
async function takeSteps(
  playground: Playground,
  steps: Steps,
  { runs, signal }: SizeOptions,
): Promise<{ readonly host: string; readonly at: number }> {
  const pgcm = async (host: string, ...args: readonly string[]): Promise<void> => {
    const { status, stdout, stderr } = await playground.exec(host, ['pgcm', ...args], {
      timeoutMs: LONGEST_MS,
      signal,
    });
    if (status !== 0)
      throw new Error(`${host}: pgcm ${args.join(' ')}: status ${status}: ${stdout}${stderr}`);
  };
  const spare = async (): Promise<string> => commandHost(playground, await rolesOf(playground));
  await steps.take('backup', () => pgcm('pg01', 'backup', 'now', '--full'));
  await inTurn(runNumbers(runs), async () => {
    const host = await spare();
    await steps.take('switchover', () => pgcm(host, 'failover'));
    await untilComplete(playground, signal);
  });
  const { primary: lost } = await rolesOf(playground);
  await steps.take('power loss', async () => {
    await playground.kill(lost.name);
    await steps.untilWritten();
  });
  await steps.take('rejoin', async () => {
    await playground.start(lost.name);
    await untilComplete(playground, signal);
  });
  const host = await spare();
  await steps.take('rebuild', async () => {
    await pgcm(host, 'rebuild', host);
    await untilComplete(playground, signal);
  });
  const at = machineClock();
  await steps.take('restore', () => pgcm(host, 'restore', '--to', 'latest', '--into', COPY));
  return { host, at };
}

/** Waits until all standbys stream, and have replayed what the primary has written by then. */
async function untilComplete(playground: Playground, signal: AbortSignal): Promise<void> {
  await waitUntilNothingMissing(() => missingInReplication(playground), LONGEST_MS, signal);
  const { name } = (await rolesOf(playground)).primary;
  const position = (await sql(playground, name, 'select pg_current_wal_flush_lsn()')).trim();
  const behind = `select string_agg(application_name, ', ') || ' to replay' from pg_stat_replication where replay_lsn < '${position}'`;
  await waitUntilNothingMissing(
    async () => (await sql(playground, name, behind)).trim() || undefined,
    LONGEST_MS,
    signal,
  );
}
