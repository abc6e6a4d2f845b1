/** `bench switchover --warm`: what it costs that the pooled connections have read a large cache, as after hours of work. */
import type { Playground } from '../../playground/client.js';
import { configure, rolesOf, waitUntilHealthy } from '../cluster/cluster.js';
import { asPostgres } from '../../playground/cluster.js';
import { runNumbers } from '../common/benchmark.js';
import { pooling } from '../installed/pool-mode.js';
import {
  measureSwitchover,
  seriesOf,
  type Run,
  type Series,
  type SwitchoverOptions,
} from './switchover-run.js';

export interface WarmReport {
  readonly bench: 'switchover';
  readonly gigabytes: number;
  readonly new_connections: Series;
  readonly warm_connections: Series;
}

const CONNECTIONS = 16;
const PAGES_PER_GIGABYTE = 2 ** 17;

/** Each row has a page of its own, so the table takes little WAL. */
const create = (pages: number): string => `create extension if not exists pg_prewarm;
  create table cached (id int, filler text) with (fillfactor = 10, autovacuum_enabled = off);
  insert into cached select n, repeat('x', 420) from generate_series(1, ${pages}) n;
  grant select on cached to app`;

/** The sleep keeps PgBouncer from giving the same connection to the next client. */
const READ =
  'begin; set local max_parallel_workers_per_gather = 0; select count(*), pg_sleep(1) from cached; commit;';

export async function benchWarm(
  playground: Playground,
  options: SwitchoverOptions & { readonly runs: number; readonly gigabytes: number },
): Promise<WarmReport> {
  const { gigabytes, signal } = options;
  await configure(playground, { ...pooling('app'), shared_buffers: `${gigabytes * 1_024 + 256}MB` });
  await waitUntilHealthy(playground, signal);
  await onPrimary(playground, create(gigabytes * PAGES_PER_GIGABYTE));
  const [fresh, warm]: [Run[], Run[]] = [[], []];
  const measure = async (title: string, isWarm: boolean): Promise<Run> => {
    await onPrimary(playground, `select pg_prewarm('cached'); select count(*) from cached`);
    await onPrimary(playground, 'checkpoint');
    await waitUntilHealthy(playground, signal);
    if (isWarm) await readCache(playground);
    return measureSwitchover(playground, options, title);
  };
  for (const number of runNumbers(options.runs)) {
    fresh.push(await measure(`${number} with new connections`, false));
    warm.push(await measure(`${number} with warm connections`, true));
  }
  return {
    bench: 'switchover',
    gigabytes,
    new_connections: seriesOf(fresh, options),
    warm_connections: seriesOf(warm, options),
  };
}

/** Not with `sql`, whose limit is too short for gigabytes. */
async function onPrimary(playground: Playground, text: string): Promise<void> {
  const { primary } = await rolesOf(playground);
  const argv = asPostgres('psql', '-XAtqc', text, 'app');
  const { status, stderr } = await playground.exec(primary.name, argv, { timeoutMs: 600_000 });
  if (status !== 0) throw new Error(`${primary.name}: ${text}: ${stderr.trim()}`);
}

async function readCache(playground: Playground): Promise<void> {
  const bouncer = (await playground.hostsWith('proxy')).at(-1);
  if (bouncer === undefined) throw new Error('the playground has no PgBouncer');
  const pgbench = `${playground.postgres.programs}/pgbench -n -c ${CONNECTIONS} -t 1 -f - -h ${bouncer.address} -p 6432 -U app app`;
  const script = `echo '${READ}' | ${pgbench}`;
  const { status, stderr } = await playground.exec('client01', ['sh', '-c', script], { timeoutMs: 120_000 });
  if (status !== 0) throw new Error(`pgbench could not read the cache: ${stderr.trim()}`);
}
