/** `bench pooler`: measures what PgBouncer costs, on the cluster that the README installs. */
import type { Hosts } from '../../playground/hosts/hosts.js';
import { bootReadmeHosts, createCluster } from '../../playground/hosts/installed.js';
import { releasedPackage } from '../../playground/hosts/released-package.js';
import { runNumbers } from '../common/benchmark.js';
import { hashOf } from '../common/other-build.js';
import { poolerFigures, readPgbench, type PoolerFigures, type PoolerRun } from './pooler-figures.js';

export interface PoolerOptions {
  readonly runs: number;
  readonly seconds: number;
  readonly clients: number;
  readonly release: string | undefined;
  /** Any name that git has for another commit to measure. */
  readonly against: string | undefined;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

interface BuildFigures {
  readonly pgbouncer: string;
  readonly results: readonly PoolerFigures[];
}

export interface PoolerReport extends BuildFigures {
  readonly bench: 'pooler';
  readonly clients: number;
  readonly against: (BuildFigures & { readonly commit: string }) | undefined;
}

/** A new cluster has its primary on pg01. */
const allWays = [
  { way: 'direct', host: 'pg01', port: 5432, unit: undefined },
  { way: 'pooled', host: 'localhost', port: 6432, unit: 'pgbouncer' },
  { way: 'no-reset', host: 'localhost', port: 6432, unit: 'pgbouncer' },
  { way: 'session', host: 'localhost', port: 6433, unit: 'pgcm-pgbouncer@session' },
] as const;

type Way = (typeof allWays)[number];

const workloads = ['select-only', 'tpcb-like'] as const;
const scale = 10;

export async function benchPooler(options: PoolerOptions): Promise<PoolerReport> {
  const { clients, signal } = options;
  const commit = options.against === undefined ? undefined : await hashOf(options.against, signal);
  const own = await measureBuild(undefined, options);
  const against = commit === undefined ? undefined : { commit, ...(await measureBuild(commit, options)) };
  return { bench: 'pooler', clients, ...own, against };
}

/** Another commit may have another reset, so it keeps the settings that it has installed. */
async function measureBuild(commit: string | undefined, options: PoolerOptions): Promise<BuildFigures> {
  const { runs, release, print, signal } = options;
  const ways = allWays.filter(({ way }) => commit === undefined || way !== 'no-reset');
  print(`== ${commit === undefined ? 'this checkout' : `commit ${commit}`}`);
  const hosts = await bootReadmeHosts({
    name: 'bench-pooler',
    isInstalled: true,
    ...(commit !== undefined && { file: await releasedPackage(commit), keepsDebiansPgbouncer: false }),
    release,
    log: print,
    signal,
  });
  try {
    await createCluster(hosts, (line) => print(line.replace(/ --token \S+/, '')));
    print("creating pgbench's tables");
    await hosts.check('app1', pgbench(allWays[0], `--initialize --quiet --scale=${scale}`), {
      timeoutMs: 600_000,
      signal,
    });
    const measured: PoolerRun[] = [];
    for (const workload of workloads) {
      // This run fills the caches, and opens the pooled connections.
      await measure(hosts, allWays[1], workload, options);
      for (const round of runNumbers(runs)) {
        // The order changes in each round, so that no way always comes first.
        const first = round % ways.length;
        for (const way of [...ways.slice(first), ...ways.slice(0, first)]) {
          if (commit === undefined && way.unit === 'pgbouncer') await setReset(hosts, way.way === 'pooled');
          const run = { round, ...(await measure(hosts, way, workload, options)) };
          print(`${workload}, ${run.way}, run ${round}: ${Math.round(run.tps)} transactions per second`);
          measured.push(run);
        }
      }
    }
    const [pgbouncer = ''] = (await hosts.check('app1', 'pgbouncer --version')).split('\n');
    return { pgbouncer, results: poolerFigures(measured) };
  } finally {
    await hosts.end();
  }
}

async function measure(
  hosts: Hosts,
  way: Way,
  workload: string,
  { seconds, clients, signal }: PoolerOptions,
): Promise<Omit<PoolerRun, 'round'>> {
  const command = pgbench(way, `--no-vacuum --builtin=${workload} --client=${clients} --time=${seconds}`);
  const cpuTimes = (): Promise<[number, number]> =>
    Promise.all([cpuMicroseconds(hosts, 'app1', way.unit), cpuMicroseconds(hosts, 'pg01', 'system.slice')]);
  const before = await cpuTimes();
  const output = await hosts.check('app1', command, { timeoutMs: (seconds + 120) * 1_000, signal });
  const after = await cpuTimes();
  const { transactions, tps } = readPgbench(output);
  return {
    workload,
    way: way.way,
    tps,
    cpu: (after[0] - before[0]) / transactions,
    primaryCpu: (after[1] - before[1]) / transactions,
  };
}

async function setReset(hosts: Hosts, isOn: boolean): Promise<void> {
  const psql = 'PGPASSWORD=$(cat /etc/pgcm/pgbouncer-password) psql -h /run/postgresql -p 6432 -U pgbouncer';
  await hosts.check('app1', `${psql} -c 'SET server_reset_query_always = ${Number(isOn)}' pgbouncer`);
}

function pgbench({ host, port }: Way, args: string): string {
  const password = 'PGPASSWORD=$(head -n 1 /etc/pgcm/app.pgpass | cut -d: -f5)';
  return `${password} pgbench ${args} --host=${host} --port=${port} --username=app app`;
}

/** The CPU time that a unit of systemd has used since it started. */
async function cpuMicroseconds(hosts: Hosts, host: string, unit: string | undefined): Promise<number> {
  if (unit === undefined) return 0;
  return Number(await hosts.check(host, `systemctl show --value --property=CPUUsageNSec ${unit}`)) / 1_000;
}
