/** Measures the steps of `bench size`, while pgbench runs, and another client notes each acknowledged row. */
import type { Playground } from '../../playground/client.js';
import type { DaemonName } from '../../playground/clusters/kind.js';
import type { HostStatus } from '../../playground/protocol.js';
import { machineClock } from '../common/clock.js';
import { waitUntilNothingMissing } from '../cluster/cluster.js';
import type { InsideProgram } from '../load/inside-program.js';
import { longestGap } from '../common/measure.js';
import type { Ack, LoadRecord } from '../load/records.js';
import { spreadClients, startLoad, stopLoad, oneTable } from '../load/under-load.js';
import { LONGEST_MS } from './size-data.js';
import { describeStep, type Details, type StepFigures } from './size-table.js';
import { whileWriting } from './writers.js';

interface StepOptions {
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

export class Steps {
  readonly figures: StepFigures[] = [];

  private constructor(
    private readonly playground: Playground,
    private readonly bouncer: HostStatus,
    private readonly load: InsideProgram<LoadRecord>,
    private readonly options: StepOptions,
  ) {}

  static async start(playground: Playground, options: StepOptions): Promise<Steps> {
    const [bouncer] = await playground.hosts('app');
    if (bouncer === undefined) throw new Error('this benchmark needs an application host');
    const load = await startLoad(playground, spreadClients([bouncer], 1), oneTable, LONGEST_MS / 1_000);
    await load.reached('started', options.signal);
    return new Steps(playground, bouncer, load, options);
  }

  get acks(): readonly Ack[] {
    return this.load.records.filter((record) => record.kind === 'ack');
  }

  /** Each step has its own pgbench, because that gives up after an error. */
  async take(step: string, work: () => Promise<Details>): Promise<void> {
    const { print, signal } = this.options;
    const target = `host=${this.bouncer.address} port=6432`;
    const { result, ...pgbench } = await whileWriting(this.playground, target, signal, async () => {
      const from = machineClock();
      const details = await work();
      const to = machineClock();
      await this.untilWritten();
      return { from, to, details };
    });
    const { from, to, details } = result;
    const stall = longestGap(this.acks, { from, to });
    const figures: StepFigures = {
      step,
      took_ms: Math.round(to - from),
      stall_ms: Math.round(stall.to - stall.from),
      errors: this.load.records.filter((one) => one.kind === 'failure' && one.done > from).length,
      pgbench_transactions: pgbench.transactions,
      pgbench_errors: pgbench.errors,
      supervise_peak_mb: await this.#peakOf('supervise'),
      proxy_peak_mb: await this.#peakOf('proxy'),
      ...details,
    };
    this.figures.push(figures);
    for (const line of describeStep(figures)) print(line);
  }

  /** Waits for the acknowledgement of a write that is sent from now on. */
  untilWritten(): Promise<void> {
    const now = machineClock();
    const missing = (): Promise<string | undefined> =>
      Promise.resolve((this.acks.at(-1)?.sent ?? 0) > now ? undefined : 'a write');
    return waitUntilNothingMissing(missing, 120_000, this.options.signal);
  }

  async stop(): Promise<void> {
    await stopLoad(this.load);
  }

  /** Reads the kernel's high-water mark, and resets it. */
  async #peakOf(daemon: DaemonName): Promise<number> {
    const script = `cd "/proc/$(${this.playground.pidOf(daemon)})"; grep VmHWM status; echo 5 >clear_refs`;
    let peak = 0;
    for (const { name, power } of await this.playground.hostsWith(daemon)) {
      if (power !== 'on') continue;
      const { status, stdout, stderr } = await this.playground.exec(name, ['sh', '-ec', script]);
      if (status !== 0) throw new Error(`${name}: cannot read the memory of pgcm ${daemon}: ${stderr}`);
      peak = Math.max(peak, Number(/\d+/.exec(stdout)?.[0]));
    }
    return Math.round(peak / 1_000);
  }
}
