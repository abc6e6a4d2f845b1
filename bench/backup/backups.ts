/** `bench backup`, and the option `--backups` of the other benchmarks. */
import type { Playground } from '../../playground/client.js';
import { asPostgres } from '../../playground/cluster.js';
import { runNumbers } from '../common/benchmark.js';
import { rolesOf, sql } from '../cluster/cluster.js';
import { spread, type Spread } from '../common/measure.js';
import { initialise } from '../load/pgbench.js';

const REPOSITORY = '/mnt/shared/backups';
const COPY = '/var/lib/postgresql/copy';
const PGBACKREST = 'pgbackrest --config=/var/lib/pgcm/pgbackrest.conf --stanza=pgcm';

export interface BackupOptions {
  readonly runs: number;
  /** The larger database has this many units of 15 MB, and the smaller one a tenth. */
  readonly scale: number;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

interface Timing {
  readonly pgcm_ms: Spread;
  readonly pgbackrest_ms: Spread;
  readonly ratio: number;
}

interface SizeReport {
  readonly scale: number;
  readonly backup: Timing;
  readonly restore: Timing;
  /** The peak since the start of the primary's `supervise`. */
  readonly supervise_peak_mb: number;
}

export async function shell(playground: Playground, host: string, script: string): Promise<string> {
  const { status, stdout, stderr } = await playground.exec(
    host,
    asPostgres('sh', '-euc', `cd /; ${script}`),
    {
      timeoutMs: 900_000,
    },
  );
  if (status !== 0) throw new Error(`${host}: ${script}: status ${status}: ${stdout}${stderr}`);
  return stdout;
}

/** Sets up backups on installed hosts, and makes the first one. */
export async function prepareBackups(playground: Playground): Promise<void> {
  await playground.exec('pg01', ['install', '--directory', '--owner=postgres', REPOSITORY]);
  await shell(playground, 'pg01', `pgcm backup setup ${REPOSITORY} --verify-every 0; pgcm backup now`);
}

export async function benchBackup(
  playground: Playground,
  options: BackupOptions,
): Promise<{ readonly bench: 'backup'; readonly sizes: readonly SizeReport[] }> {
  await prepareBackups(playground);
  const sizes: SizeReport[] = [];
  for (const scale of [Math.ceil(options.scale / 10), options.scale])
    sizes.push(await measureSize(playground, { ...options, scale }));
  return { bench: 'backup', sizes };
}

async function measureSize(
  playground: Playground,
  { runs, scale, print }: BackupOptions,
): Promise<SizeReport> {
  const { primary } = await rolesOf(playground);
  const run = (script: string): Promise<string> => shell(playground, primary.name, script);
  await initialise(playground, primary, { scale });
  // This backup waits until the WAL of the new tables is archived.
  await run('pgcm backup now --full');
  const compare = async (what: string, scripts: readonly [string, string], tidy: string): Promise<Timing> => {
    const times: [number[], number[]] = [[], []];
    for (const number of runNumbers(runs)) {
      for (const side of number % 2 === 1 ? ([0, 1] as const) : ([1, 0] as const)) {
        await sql(playground, primary.name, 'CHECKPOINT');
        const began = performance.now();
        await run(scripts[side]);
        times[side].push(performance.now() - began);
        await run(tidy);
      }
    }
    const [own, plain] = [spread(times[0]), spread(times[1])];
    print(`${what} of scale ${scale}: ${own.median} ms with pgcm, ${plain.median} ms with pgBackRest alone`);
    return { pgcm_ms: own, pgbackrest_ms: plain, ratio: Math.round((100 * own.median) / plain.median) / 100 };
  };
  const pgCtl = `${playground.postgres.programs}/pg_ctl -D ${COPY}/data`;
  // Like pgcm, this ends with a server that has replayed the WAL, and accepts writes.
  const plainRestore = `${PGBACKREST} restore --pg1-path=${COPY}/data --archive-mode=off
    touch ${COPY}/data/postgresql.conf; echo 'local all all trust' >${COPY}/data/pg_hba.conf
    ${pgCtl} start --log ${COPY}/log -o '-p 5499 -c hot_standby=off -c synchronous_standby_names= -c primary_conninfo='
    until ${playground.postgres.programs}/pg_isready -q -p 5499; do sleep 0.05; done`;
  const backup = await compare('backup', ['pgcm backup now --full', `${PGBACKREST} backup --type=full`], ':');
  const restore = await compare(
    'restore',
    [`pgcm restore --to latest --into ${COPY}`, plainRestore],
    `${pgCtl} stop -m immediate; rm -r ${COPY}`,
  );
  const peak = await run(`grep VmHWM "/proc/$(${playground.pidOf('supervise')})/status"`);
  return { scale, backup, restore, supervise_peak_mb: Math.round(Number(/\d+/.exec(peak)?.[0]) / 1_000) };
}
