/** `bench overview`: switchovers and power losses with pgcm, PostgreSQL alone and Patroni, in one run. */
import type { Playground } from '../../playground/client.js';
import { configure } from '../cluster/cluster.js';
import { sharedBuffers } from '../common/hardware.js';
import { spread } from '../common/measure.js';
import { hashOf } from '../common/other-build.js';
import { setupOf } from '../peers/contenders.js';
import {
  measureRun,
  summariseRuns,
  withContender,
  type ContenderOptions,
  type MeasuredRun,
} from '../peers/peer-run.js';
import { versionsOf } from '../peers/versions.js';
import { plainHandovers } from '../switchover/plain-handover.js';
import { checkDisk, type DiskFigures } from './disk-check.js';
import { overviewTable, type OverviewRow } from './overview-table.js';

export interface OverviewOptions extends ContenderOptions {
  /** The number of switchovers in each row. */
  readonly runs: number;
  /** The number of this checkout's power losses. */
  readonly losses: number;
  /** The number of power losses in the other rows, where most of the time is a timeout. */
  readonly otherLosses: number;
  /** Any name that git has for another commit to measure. */
  readonly against: string | undefined;
}

export interface OverviewReport {
  readonly bench: 'overview';
  readonly shared_buffers: string;
  readonly disk: DiskFigures | undefined;
  readonly versions: Readonly<Record<string, Readonly<Record<string, string>>>>;
  readonly rows: readonly OverviewRow[];
}

type Event = OverviewRow['event'];
type Setup = ReturnType<typeof setupOf>;

/** What docs/concepts.md advises for hosts that a cloud provider may pause. */
const cloudSilence = '10s';

const pgcm = setupOf('pgcm_native');
const pausedPatroni = setupOf('patroni_paused_pgbouncer');
/** The script that pauses PgBouncer does not follow a failover, so a power loss needs clients that do. */
const multiHostPatroni = setupOf('patroni_multi_host');

export async function benchOverview(options: OverviewOptions): Promise<OverviewReport> {
  const { runs, against, signal } = options;
  const commit = against === undefined ? undefined : await hashOf(against, signal);
  const overview = new Overview(options);
  // The other commit runs between two halves of this checkout, so a machine that changes its speed favours neither.
  const early = commit === undefined ? 0 : Math.floor(runs / 2);
  try {
    if (early > 0) await overview.measureCheckout({ runs: early, losses: 0, otherLosses: 0 });
    if (commit !== undefined) await overview.measureCommit(commit);
    await overview.measureCheckout({ ...options, runs: runs - early });
    await overview.measurePatroni();
    return overview.report();
  } finally {
    // A late failure must not discard what has been measured.
    for (const line of overviewTable(overview.report().rows)) console.error(line);
  }
}

/** Collects the runs of all rows. Each public method that measures boots one cluster. */
class Overview {
  readonly #runs: Readonly<Record<Event, Map<string, MeasuredRun[]>>> = {
    switchover: new Map(),
    loss: new Map(),
  };
  readonly #handovers: number[] = [];
  readonly #versions: Record<string, Readonly<Record<string, string>>> = {};
  #disk: DiskFigures | undefined;

  constructor(private readonly options: OverviewOptions) {}

  measureCheckout({
    runs,
    losses,
    otherLosses,
  }: Pick<OverviewOptions, 'runs' | 'losses' | 'otherLosses'>): Promise<void> {
    return withContender(pgcm.contender, this.options, async (playground) => {
      this.#disk = await checkDisk(playground);
      this.options.print(`the disk: ${JSON.stringify(this.#disk)}`);
      this.#handovers.push(...(await plainHandovers(playground, runs, this.options)));
      await this.#measure(playground, pgcm, 'switchover', runs);
      await this.#measure(playground, pgcm, 'loss', losses);
      if (otherLosses === 0) return;
      await configure(playground, { 'silence-timeout': cloudSilence });
      await this.#measure(playground, pgcm, 'loss', otherLosses, `pgcm, \`silence-timeout=${cloudSilence}\``);
    });
  }

  measureCommit(commit: string): Promise<void> {
    const title = `pgcm at commit ${commit.slice(0, 8)}`;
    return withContender(pgcm.contender, { ...this.options, commit }, async (playground) => {
      await this.#measure(playground, pgcm, 'switchover', this.options.runs, title);
      await this.#measure(playground, pgcm, 'loss', this.options.otherLosses, title);
    });
  }

  measurePatroni(): Promise<void> {
    return withContender(pausedPatroni.contender, this.options, async (playground) => {
      await this.#measure(playground, pausedPatroni, 'switchover', this.options.runs);
      await this.#measure(playground, multiHostPatroni, 'loss', this.options.otherLosses);
    });
  }

  report(): OverviewReport {
    const rowsOf = (event: Event): OverviewRow[] =>
      [...this.#runs[event]].map(([title, runs]) => ({ event, title, ...summariseRuns(runs) }));
    const runs = this.#handovers.length;
    const alone: OverviewRow[] =
      runs === 0
        ? []
        : [{ event: 'switchover', title: 'PostgreSQL alone', runs, client_wait_ms: spread(this.#handovers) }];
    return {
      bench: 'overview',
      shared_buffers: sharedBuffers,
      disk: this.#disk,
      versions: this.#versions,
      rows: [...rowsOf('switchover'), ...alone, ...rowsOf('loss')],
    };
  }

  async #measure(
    playground: Playground,
    { contender, method }: Setup,
    event: Event,
    count: number,
    title: string = method.title,
  ): Promise<void> {
    this.#versions[contender.name] ??= await versionsOf(playground, contender.packages);
    await method.prepare?.(playground, this.options.signal);
    for (let done = 0; done < count; done++) {
      const earlier = this.#runs[event].get(title) ?? [];
      const label = `${title}, ${event} ${earlier.length + 1}`;
      const run = await measureRun(playground, contender, method, { ...this.options, event }, label);
      this.#runs[event].set(title, [...earlier, run]);
    }
  }
}
