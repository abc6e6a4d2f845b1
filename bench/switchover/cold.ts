/** `bench switchover --cold`: the throughput after a switchover to a standby that has nothing in its caches. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import { shell } from '../backup/backups.js';
import { runNumbers } from '../common/benchmark.js';
import { machineClock } from '../common/clock.js';
import { commandHost, configure, rolesOf, sql, waitUntilHealthy } from '../cluster/cluster.js';
import { runFailover } from '../cluster/failover-command.js';
import { FullSpeed, type Transaction } from '../load/full-speed.js';
import { longestGap, spread, type Spread } from '../common/measure.js';
import { initialise } from '../load/pgbench.js';

export interface ColdOptions {
  readonly runs: number;
  readonly scale: number;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface ColdReport {
  readonly bench: 'switchover';
  readonly scale: number;
  /** The throughput in the ten seconds after the pause, in percent of that before the command. */
  readonly with_loading_percent: Spread;
  readonly without_loading_percent: Spread;
}

const [WARM_UP_MS, BEFORE_MS, AFTER_MS] = [5_000, 5_000, 10_000];

export async function benchCold(playground: Playground, options: ColdOptions): Promise<ColdReport> {
  const { runs, scale, signal } = options;
  // A unit of the scale has 15 MB.
  await configure(playground, { shared_buffers: `${scale * 20}MB` });
  await waitUntilHealthy(playground, signal);
  await initialise(playground, (await rolesOf(playground)).primary, { scale });
  const [loaded, cold]: [number[], number[]] = [[], []];
  for (const number of runNumbers(runs)) {
    loaded.push(await measure(playground, options, `${number} with loading`, []));
    cold.push(await measure(playground, options, `${number} without loading`, ['--no-checkpoint']));
  }
  return {
    bench: 'switchover',
    scale,
    with_loading_percent: spread(loaded),
    without_loading_percent: spread(cold),
  };
}

async function measure(
  playground: Playground,
  { print, signal }: ColdOptions,
  title: string,
  flags: readonly string[],
): Promise<number> {
  await waitUntilHealthy(playground, signal);
  const roles = await rolesOf(playground);
  const { primary, sync: target } = roles;
  const warm = `create extension if not exists pg_prewarm;
    select sum(pg_prewarm(oid)) from pg_class where relname ~ '^pgbench'`;
  await sql(playground, primary.name, warm, 'app');
  await sql(playground, primary.name, 'checkpoint');
  await emptyCaches(playground, target.name, signal);
  const load = await FullSpeed.start(playground, signal, ['--select-only']);
  try {
    await delay(WARM_UP_MS + BEFORE_MS, undefined, { signal });
    const host = await commandHost(playground, roles);
    const how = { format: 'json', flags: ['--to', target.name, ...flags], signal } as const;
    const { status, started, ended, lines } = await runFailover(playground, host, how);
    if (status !== 0)
      throw new Error(`pgcm failover exited with status ${status}: ${lines.at(-1)?.text ?? ''}`);
    await delay(AFTER_MS, undefined, { signal });
    const to = machineClock();
    await load.stop();
    const { transactions, errors } = await load.results();
    if (errors.length > 0) throw new Error(`pgbench has seen errors: ${errors.join('; ')}`);
    const resumed = longestGap(transactions, { from: started, to: Math.min(to, ended) }).to;
    const before = perSecond(transactions, started - BEFORE_MS, BEFORE_MS);
    const after = perSecond(transactions, resumed, AFTER_MS);
    print(
      `run ${title}: ${Math.round(before)} transactions per second before, and ${Math.round(after)} after`,
    );
    return (100 * after) / before;
  } finally {
    await load.stop();
  }
}

/** A restart empties shared_buffers. `dd` then drops the files from the cache of the operating system. */
async function emptyCaches(playground: Playground, member: string, signal: AbortSignal): Promise<void> {
  const data = (await sql(playground, member, 'show data_directory')).trim();
  await sql(playground, member, 'checkpoint');
  await shell(playground, member, `pgcm restart ${member}`);
  await waitUntilHealthy(playground, signal);
  const drop = 'dd if={} iflag=nocache count=0 status=none';
  await shell(
    playground,
    member,
    `sync --file-system ${data}; find ${data}/base -size +1M -exec ${drop} ';'`,
  );
}

function perSecond(transactions: readonly Transaction[], from: number, ms: number): number {
  return (1_000 * transactions.filter(({ done }) => done >= from && done < from + ms).length) / ms;
}
