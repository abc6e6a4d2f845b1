/** `bench pooler`: measures what PgBouncer and the relay cost, on the cluster that the README installs. */
import type { Playground } from '../../playground/client.js';
import { configure, sql } from '../cluster/cluster.js';
import { primaryOf } from '../cluster/replication.js';
import { withPlayground } from '../cluster/with-playground.js';
import { runNumbers } from '../common/benchmark.js';
import { hashOf } from '../common/other-build.js';
import { clientHost } from '../installed/equip.js';
import { pooling } from '../installed/pool-mode.js';
import { measurePgbench, output, pgbench, type Way } from './pgbench-run.js';
import {
  compareBuilds,
  poolerFigures,
  workloads,
  type BuildRatios,
  type PoolerFigures,
  type PoolerRun,
} from './pooler-figures.js';
import { measureMemory, measureSaturation, type RelayMemory, type Saturation } from './relay-limits.js';

export const poolerParts = ['throughput', 'saturation', 'memory'] as const;

export interface PoolerOptions {
  readonly parts: readonly (typeof poolerParts)[number][];
  readonly runs: number;
  readonly seconds: number;
  readonly clients: number;
  /** How many the relay has when its memory is measured. */
  readonly sessions: number;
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

export interface PoolerReport extends Partial<BuildFigures> {
  readonly bench: 'pooler';
  readonly clients: number;
  readonly saturation?: Saturation;
  readonly memory?: RelayMemory;
  readonly against?: BuildFigures & { readonly commit: string; readonly ratios: readonly BuildRatios[] };
}

const pooled: Way = { way: 'pooled', host: 'localhost', port: 6432, database: 'pooled', unit: 'pgbouncer' };
const session: Way = { ...pooled, way: 'session', database: 'app' };
/** Every release gives a session on this port. */
const sessionEndpoint: Way = { ...session, port: 6433, unit: 'pgcm-pgbouncer@session' };
const scale = 10;

export async function benchPooler(options: PoolerOptions): Promise<PoolerReport> {
  const { parts, clients, signal } = options;
  const commit = options.against === undefined ? undefined : await hashOf(options.against, signal);
  const own = await onBuild(undefined, options, async (playground, primary): Promise<PoolerReport> => ({
    ...{ bench: 'pooler', clients },
    ...(parts.includes('throughput') && (await measureThroughput(playground, session, primary, options))),
    ...(parts.includes('saturation') && {
      saturation: await measureSaturation(playground, session, primary, options),
    }),
    ...(parts.includes('memory') && { memory: await measureMemory(playground, options.sessions, options) }),
  }));
  if (commit === undefined || own.results === undefined) return own;
  const other = await onBuild(commit, options, (playground, primary) =>
    measureThroughput(playground, sessionEndpoint, primary, options),
  );
  return { ...own, against: { commit, ...other, ratios: compareBuilds(own.results, other.results) } };
}

function onBuild<T>(
  commit: string | undefined,
  { release, print, signal }: PoolerOptions,
  work: (playground: Playground, primary: string) => Promise<T>,
): Promise<T> {
  print(`== ${commit === undefined ? 'this checkout' : `commit ${commit}`}`);
  return withPlayground(
    {
      name: 'bench-pooler',
      installed: { commit },
      up: { release },
      running: false,
      keep: false,
      log: print,
      signal,
    },
    async (playground) => work(playground, (await primaryOf(playground)).name),
  );
}

async function measureThroughput(
  playground: Playground,
  sessionWay: Way,
  primary: string,
  { runs, seconds, clients, print, signal }: PoolerOptions,
): Promise<BuildFigures> {
  const direct: Way = { way: 'direct', host: primary, port: 5432, database: 'app' };
  const ways = [direct, sessionWay, pooled];
  print("creating pgbench's tables");
  await sql(playground, primary, `create database ${pooled.database} owner app`);
  await configure(playground, pooling(pooled.database));
  for (const database of [direct.database, pooled.database])
    await pgbench(playground, { ...direct, database }, [
      '--initialize',
      '--init-steps=dtGvp',
      `--scale=${scale}`,
    ]);
  await sql(playground, primary, 'checkpoint');
  const measured: PoolerRun[] = [];
  for (const [workload, flags] of Object.entries(workloads)) {
    for (const round of runNumbers(runs)) {
      // The order changes in each round, so that no way always comes first.
      const first = round % ways.length;
      for (const way of [...ways.slice(first), ...ways.slice(0, first)]) {
        signal.throwIfAborted();
        const run = await measurePgbench(playground, way, primary, { flags, clients, seconds });
        print(`${workload}, ${run.way}, run ${round}: ${Math.round(run.tps)} transactions per second`);
        measured.push({ workload, round, ...run });
      }
    }
  }
  const [pgbouncer = ''] = (await output(playground, clientHost, ['pgbouncer', '--version'])).split('\n');
  return { pgbouncer, results: poolerFigures(measured) };
}
