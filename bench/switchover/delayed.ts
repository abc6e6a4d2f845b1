/** `--delay`: runs a benchmark on a slower network. */
import type { Playground } from '../../playground/client.js';
import { withDelay } from '../../playground/delay.js';
import type { Benchmark } from '../common/benchmark.js';
import { spread } from '../common/measure.js';

export interface DelayFigures {
  /** The delay in each direction, as requested. */
  readonly delay_ms: number;
  /** The median time of a round trip between two hosts, as measured. */
  readonly round_trip_ms: number;
}

const samples = 21;

/**
 * The client host gets no delay. Its clients stand for applications beside their PgBouncer, and its prober must see
 * the promotion at once.
 */
export function delayed<Run, Report>(
  benchmark: Benchmark<Run, Report>,
  ms: number,
): Benchmark<{ readonly run: Run; readonly roundTripsUs: readonly number[] }, Report & DelayFigures> {
  return {
    async measure(playground, block) {
      const hosts = (await playground.hosts()).filter(({ kind }) => kind !== 'client');
      return withDelay(playground, hosts, ms, async () => {
        const runs = await benchmark.measure(playground, block);
        const roundTripsUs = await roundTrips(playground);
        return runs.map((run) => ({ run, roundTripsUs }));
      });
    },
    report: (runs) => ({
      ...benchmark.report(runs.map(({ run }) => run)),
      delay_ms: ms,
      round_trip_ms: spread(runs.flatMap(({ roundTripsUs }) => roundTripsUs)).median / 1_000,
    }),
  };
}

/** The times, in µs, to open TCP connections from one node to the etcd member on another one. */
async function roundTrips(playground: Playground): Promise<number[]> {
  const [from, to] = await playground.hosts('postgres');
  if (from === undefined || to === undefined) throw new Error('the playground has fewer than two nodes');
  const { status, stdout } = await playground.exec(from.name, [
    ...[
      'curl',
      '--silent',
      '--header',
      'Connection: close',
      '--write-out',
      '\\nconnected %{time_connect}\\n',
    ],
    ...Array.from({ length: samples }, () => `http://${to.address}:2379/version`),
  ]);
  if (status !== 0)
    throw new Error(`${from.name} cannot reach ${to.name}: curl exited with status ${status}`);
  return [...stdout.matchAll(/^connected ([\d.]+)$/gm)].map(([, seconds]) => Number(seconds) * 1e6);
}
