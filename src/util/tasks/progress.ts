import { formatAge } from '../../domain/spans.js';
import type { Milliseconds } from '../../domain/time.js';
import { roundedSize } from '../../domain/sizes.js';
import { monotonic } from '../time/clock.js';

// Computes and words how far a long step is: a copy, a rewind, a replay, a backup, a restore or a verification.

/** How much of a step is done, in bytes. */
export interface Amount {
  readonly done: number;
  /** Absent if nobody knows where the step ends. */
  readonly total?: number | undefined;
  /** For a program that takes the large files first. Its bytes are then nearly done long before its end. */
  readonly files?: { readonly done: number; readonly total: number } | undefined;
}

/** A new name begins a new step. Without an amount, only the time is shown. */
export type OnProgress = (step: string, amount?: Amount) => void;

export interface StepProgress {
  readonly step: string;
  /** 0 if the step cannot be measured. */
  readonly percent: number;
  /** Such as `42 % (1.8 of 4.4 GB), 65 MB/s, 40 s left`, or `12 s so far`. */
  readonly detail: string;
}

/** Earlier releases report only a percentage. */
export const progressLine = ({
  step,
  percent,
  detail = `${percent} %`,
}: Omit<StepProgress, 'detail'> & { readonly detail?: string | undefined }): string => `${step}: ${detail}`;

/** Opening, closing and syncing a file takes about as long as copying this many bytes. */
const BYTES_PER_FILE = 80 * 1_024;

/** A rate over a shorter time is noise. */
const SHORTEST_SAMPLE: Milliseconds = 1_000;

interface Sample {
  readonly at: Milliseconds;
  readonly bytes: number;
  readonly work: number;
}

/** One step. */
export class Meter {
  readonly step: string;
  readonly #began = monotonic();
  #movedAt = this.#began;
  #amount: Amount | undefined;
  #percent = 0;
  /** The rate counts from the first of these. */
  #samples: Sample[] = [];

  constructor(step: string) {
    this.step = step;
  }

  get elapsed(): Milliseconds {
    return monotonic() - this.#began;
  }

  /** The time since the step began, or since its amount last changed. */
  get still(): Milliseconds {
    return monotonic() - this.#movedAt;
  }

  note(amount: Amount): void {
    const [at, work, before] = [monotonic(), workOf(amount, 'done'), workOf(this.#amount, 'done')];
    this.#amount = amount;
    if (work !== before) this.#movedAt = at;
    // A new attempt counts from its own start.
    if (work < before) this.#samples = [];
    const last = this.#samples.at(-1);
    const isNew = last === undefined || (work > last.work && at - last.at >= this.elapsed / 100);
    if (isNew) this.#samples.push({ at, bytes: amount.done, work });
    // Files that are sorted by size get ever smaller, so only the last third of the time tells the pace. In any other
    // order, slow and quick stretches alternate, and the average is the better guess.
    if (amount.files !== undefined)
      while (this.#samples.length > 2 && at - (this.#samples[1]?.at ?? at) >= this.elapsed / 3)
        this.#samples.shift();
    // A total may grow, and a step that still runs is not complete.
    const share = work / Math.max(1, workOf(amount, 'total'));
    if (amount.total !== undefined)
      this.#percent = Math.max(this.#percent, Math.min(99, Math.floor(100 * share)));
  }

  get progress(): StepProgress {
    return { step: this.step, percent: this.#percent, detail: this.#detail() };
  }

  #detail(): string {
    const [amount, [first]] = [this.#amount, this.#samples];
    const soFar = `${formatAge(this.elapsed)} so far`;
    if (amount === undefined || first === undefined) return soFar;
    const [time, work] = [monotonic() - first.at, workOf(amount, 'done')];
    const hasRate = time >= SHORTEST_SAMPLE && work > first.work;
    const rate = hasRate ? `, ${shortSize((1_000 * Math.max(0, amount.done - first.bytes)) / time)}/s` : '';
    if (amount.total === undefined) return `${soFar} (${shortSize(amount.done)}${rate})`;
    const rest = workOf(amount, 'total') - work;
    // Rounded up, so that a step that still runs has time left.
    const left = Math.ceil((time * rest) / (work - first.work) / 1_000) * 1_000;
    const end = hasRate && rest > 0 ? `${formatAge(left)} left` : soFar;
    return `${this.#percent} % (${partOf(amount.done, amount.total)})${rate}, ${end}`;
  }
}

const workOf = (amount: Amount | undefined, which: 'done' | 'total'): number =>
  (amount?.[which] ?? 0) + BYTES_PER_FILE * (amount?.files?.[which] ?? 0);

/** Such as `4.4 GB` or `65 MB`. */
const shortSize = (bytes: number): string => roundedSize(bytes).replace(/(?<=\d\d)\.\d/, '');

/** Such as `1.8 of 4.4 GB`: both numbers have the same unit. */
function partOf(done: number, total: number): string {
  const whole = shortSize(Math.max(done, total));
  const number = Number.parseFloat(whole);
  const part = (number * done) / Math.max(1, done, total);
  return `${Number(part.toFixed(number < 100 ? 1 : 0))} of ${whole}`;
}

const TICK: Milliseconds = 1_000;

/** Each text costs a write to etcd or a line of output. So it is renewed the more seldom, the longer its step runs. */
const renewal = (elapsed: Milliseconds): Milliseconds => Math.min(30_000, Math.max(1_500, elapsed / 20));

/** Follows the steps of one piece of work. Calls `show` for each new step, and from time to time until `end`. */
export class Steps {
  readonly #show: (progress: StepProgress, still: Milliseconds) => void;
  #meter: Meter | undefined;
  #shownAt: Milliseconds = 0;
  #timer: NodeJS.Timeout | undefined;

  constructor(show: (progress: StepProgress, still: Milliseconds) => void) {
    this.#show = show;
  }

  readonly onProgress: OnProgress = (step, amount) => {
    const isNew = step !== this.#meter?.step;
    if (isNew) this.#meter = new Meter(step);
    if (amount !== undefined) this.#meter?.note(amount);
    this.#timer ??= setInterval(() => this.#renew(false), TICK).unref();
    if (isNew) this.#renew(true);
  };

  end(): void {
    clearInterval(this.#timer);
    [this.#meter, this.#timer] = [undefined, undefined];
  }

  #renew(isNew: boolean): void {
    const meter = this.#meter;
    if (meter === undefined || (!isNew && monotonic() - this.#shownAt < renewal(meter.elapsed))) return;
    this.#shownAt = monotonic();
    this.#show(meter.progress, meter.still);
  }
}

/** Shows the steps of `work` until it ends. */
export async function withSteps<T>(
  show: (progress: StepProgress) => void,
  work: (onProgress: OnProgress) => Promise<T>,
): Promise<T> {
  const steps = new Steps(show);
  let isOver = false;
  try {
    return await work((step, amount) => {
      if (!isOver) steps.onProgress(step, amount);
    });
  } finally {
    isOver = true;
    steps.end();
  }
}
