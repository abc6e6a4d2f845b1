/** `bench archive`: the backlog of the WAL archive, and a backup, while pgbench runs at full speed. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import { prepareBackups, shell } from './backups.js';
import { rolesOf, sql } from '../cluster/cluster.js';
import { initialise } from '../load/pgbench.js';

export interface ArchiveOptions {
  readonly seconds: number;
  readonly clients: number;
  readonly scale: number;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Sample {
  readonly second: number;
  /** The files that wait for the archiver, and those that it has stored since pgbench began. */
  readonly waiting: number;
  readonly archived: number;
}

interface BackupResult {
  readonly succeeded: boolean;
  readonly began_s: number;
  readonly ended_s: number;
}

interface ArchiveReport {
  readonly bench: 'archive';
  readonly tps: number;
  readonly most_waiting: number;
  readonly backup: BackupResult;
  readonly backlog: readonly Sample[];
}

const SAMPLE_INTERVAL_MS = 5_000;

const COUNTS = `SELECT (SELECT count(*) FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready') || ' ' || archived_count
  FROM pg_stat_archiver`;

export async function benchArchive(playground: Playground, options: ArchiveOptions): Promise<ArchiveReport> {
  const { seconds, print, signal } = options;
  await prepareBackups(playground);
  const { primary } = await rolesOf(playground);
  await initialise(playground, primary, options);
  // This backup waits until the WAL of the new tables is archived.
  await shell(playground, primary.name, 'pgcm backup now');
  await sql(playground, primary.name, `SELECT pg_stat_reset_shared('archiver')`);
  const began = performance.now();
  const now = (): number => Math.round((performance.now() - began) / 1_000);

  const watch = async (): Promise<readonly Sample[]> => {
    const samples: Sample[] = [];
    while (now() < seconds) {
      const [waiting = NaN, archived = NaN] = (await sql(playground, primary.name, COUNTS))
        .split(' ')
        .map(Number);
      samples.push({ second: now(), waiting, archived });
      print(`after ${now()} s: ${waiting} files wait, ${archived} are archived`);
      await delay(SAMPLE_INTERVAL_MS, undefined, { signal });
    }
    return samples;
  };
  const backUp = async (): Promise<BackupResult> => {
    await delay((seconds * 1_000) / 3, undefined, { signal });
    const start = now();
    const problem = await shell(playground, primary.name, 'pgcm backup now --full').then(() => '', String);
    print(`the backup has ${problem === '' ? 'succeeded' : `failed: ${problem}`}`);
    return { succeeded: problem === '', began_s: start, ended_s: now() };
  };
  const [tps, backlog, backup] = await Promise.all([
    runPgbench(playground, primary.address, options),
    watch(),
    backUp(),
  ]);
  return {
    bench: 'archive',
    tps,
    most_waiting: Math.max(...backlog.map(({ waiting }) => waiting)),
    backup,
    backlog,
  };
}

/** @returns the transactions per second */
async function runPgbench(
  playground: Playground,
  address: string,
  { seconds, clients }: ArchiveOptions,
): Promise<number> {
  const load = ['-n', '-M', 'prepared', '-c', String(clients), '-T', String(seconds)];
  const argv = [`${playground.postgres.programs}/pgbench`, ...load, '-h', address, '-U', 'app', 'app'];
  const { status, stdout, stderr } = await playground.exec('client01', argv, {
    timeoutMs: (seconds + 60) * 1_000,
  });
  if (status !== 0) throw new Error(`pgbench: status ${status}: ${stderr.trim()}`);
  return Math.round(Number(/^tps = ([\d.]+)/m.exec(stdout)?.[1]));
}
