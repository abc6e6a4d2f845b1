import { machineClock } from '../../bench/common/clock.js';
import { InsideProgram } from '../../bench/load/inside-program.js';
import type { UpOptions } from '../../playground/client.js';
import { Cluster } from '../acceptance/cluster.js';
import { eventually } from '../support/eventually.js';
import { doublePrimaries, type Sample, type SamplerConfig, type SamplerRecord } from './samples.js';

const intervalMs = 200;
/** The maximum lifetime of a sampler (see Arena). With this limit, the samplers exit even if the test was killed. */
const longestSeconds = 4 * 3_600;
/** The maximum age of a sample (one answer from PostgreSQL) in primariesNow(). Older samples are ignored. */
const freshMs = 1_500;

export interface Roles {
  readonly old: string;
  readonly target: string;
  readonly third: string;
}

/**
 * A cluster that several test cases use, one after the other. On each node, a program (the sampler) regularly asks
 * PostgreSQL whether it accepts writes, and records the answers.
 */
export class Arena {
  /** Counts the test cases. Each test case gets its own table, which has this number in its name. */
  cases = 0;

  private constructor(
    readonly cluster: Cluster,
    private readonly samplers: ReadonlyMap<string, InsideProgram<SamplerRecord>>,
  ) {}

  static async up(name: string, options: UpOptions = {}): Promise<Arena> {
    return Arena.in(await Cluster.up(name, options));
  }

  static async in(cluster: Cluster): Promise<Arena> {
    const mustCommit = cluster.playground.agent === undefined;
    const config: SamplerConfig = { intervalMs, seconds: longestSeconds, mustCommit };
    const entries = cluster.nodes.map(
      async (node) =>
        [
          node,
          await InsideProgram.start<SamplerRecord>(
            cluster.playground,
            'test/faults/inside/sampler-main',
            config,
            { host: node },
          ),
        ] as const,
    );
    return new Arena(cluster, new Map(await Promise.all(entries)));
  }

  async down(): Promise<void> {
    for (const sampler of this.samplers.values()) sampler.kill();
    await this.cluster.down();
  }

  async roles(): Promise<Roles> {
    const [old, target] = [await this.cluster.primary(), await this.cluster.sync()];
    const third = this.cluster.nodes.find((node) => node !== old && node !== target) ?? '';
    return { old, target, third };
  }

  /** The nodes that accept writes according to their latest samples. */
  primariesNow(): readonly string[] {
    return [...this.#samples(machineClock() - freshMs)].flatMap(([node, samples]) =>
      samples.at(-1)?.timeline === undefined ? [] : [node],
    );
  }

  async untilPrimary(node: string, limit: number): Promise<void> {
    await eventually(() => this.primariesNow().join() === node, {
      limit,
      every: 100,
      what: `PostgreSQL accepts writes only on ${node} (when the wait began, writes were accepted on ${this.primariesNow().join(' and ') || 'no node'})`,
    });
  }

  /**
   * Returns an error message for each pair of nodes that were primaries at the same time. If any node has no samples,
   * adds one more message.
   */
  violations(since: number): readonly string[] {
    const samples = this.#samples(since);
    const idle = [...samples].filter(([, list]) => list.length === 0).map(([node]) => node);
    return [
      ...doublePrimaries(samples),
      ...(idle.length > 0
        ? [
            `the test has no samples from ${idle.join(', ')}, so it does not know whether there were two primaries`,
          ]
        : []),
    ];
  }

  #samples(since: number): ReadonlyMap<string, readonly Sample[]> {
    return new Map(
      [...this.samplers].map(([node, { records }]) => [
        node,
        records.filter((record): record is Sample => record.kind === 'sample' && record.asked >= since),
      ]),
    );
  }
}
