/** `bench pooler`: measures what PgBouncer costs, on the cluster that the README installs. */
import type { Hosts } from '../../playground/hosts/hosts.js';
import { bootReadmeHosts, createCluster } from '../../playground/hosts/installed.js';
import { runNumbers } from '../common/benchmark.js';
import { poolerFigures, readPgbench, type PoolerFigures, type PoolerRun } from './pooler-figures.js';

export interface PoolerOptions {
  readonly runs: number;
  readonly seconds: number;
  readonly clients: number;
  readonly release: string | undefined;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface PoolerReport {
  readonly bench: 'pooler';
  readonly pgbouncer: string;
  readonly clients: number;
  readonly results: readonly PoolerFigures[];
}

/** A new cluster has its primary on pg01. */
const ways = [
  { way: 'direct', host: 'pg01', port: 5432, unit: undefined },
  { way: 'pooled', host: 'localhost', port: 6432, unit: 'pgbouncer' },
  { way: 'session', host: 'localhost', port: 6433, unit: 'pgcm-pgbouncer@session' },
] as const;

type Way = (typeof ways)[number];

const workloads = ['select-only', 'tpcb-like'] as const;
const scale = 10;

export async function benchPooler(options: PoolerOptions): Promise<PoolerReport> {
  const { runs, clients, release, print, signal } = options;
  const hosts = await bootReadmeHosts({
    name: 'bench-pooler',
    isInstalled: true,
    release,
    log: print,
    signal,
  });
  try {
    await createCluster(hosts, (line) => print(line.replace(/ --token \S+/, '')));
    print("creating pgbench's tables");
    await hosts.check('app1', pgbench(ways[0], `--initialize --quiet --scale=${scale}`), {
      timeoutMs: 600_000,
      signal,
    });
    const measured: PoolerRun[] = [];
    for (const workload of workloads) {
      // This run fills the caches, and opens the pooled connections.
      await measure(hosts, ways[1], workload, options);
      for (const round of runNumbers(runs)) {
        // The order changes in each round, so that no way always comes first.
        const first = round % ways.length;
        for (const way of [...ways.slice(first), ...ways.slice(0, first)]) {
          const run = { round, ...(await measure(hosts, way, workload, options)) };
          print(`${workload}, ${run.way}, run ${round}: ${Math.round(run.tps)} transactions per second`);
          measured.push(run);
        }
      }
    }
    const [pgbouncer = ''] = (await hosts.check('app1', 'pgbouncer --version')).split('\n');
    return { bench: 'pooler', pgbouncer, clients, results: poolerFigures(measured) };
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
  const before = await cpuMicroseconds(hosts, way);
  const output = await hosts.check('app1', command, { timeoutMs: (seconds + 120) * 1_000, signal });
  const used = (await cpuMicroseconds(hosts, way)) - before;
  const { transactions, tps } = readPgbench(output);
  return { workload, way: way.way, tps, cpu: used / transactions };
}

function pgbench({ host, port }: Way, args: string): string {
  const password = 'PGPASSWORD=$(head -n 1 /etc/pgcm/app.pgpass | cut -d: -f5)';
  return `${password} pgbench ${args} --host=${host} --port=${port} --username=app app`;
}

/** The CPU time that this way's PgBouncer has used since it started. */
async function cpuMicroseconds(hosts: Hosts, { unit }: Way): Promise<number> {
  if (unit === undefined) return 0;
  return Number(await hosts.check('app1', `systemctl show --value --property=CPUUsageNSec ${unit}`)) / 1_000;
}
