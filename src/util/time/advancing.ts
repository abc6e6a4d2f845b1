import { PgcmError } from '../../domain/errors.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { startAwakeTimer } from './awake-timer.js';
import { runWatched } from './deadline.js';
import { describeLimit, spanOf } from './limits.js';

/** Work that has stood still for this long hangs. Storage and virtual machines can stall for a minute and recover. */
export const STALL_LIMIT: Milliseconds = 120_000;

/** The limit for a query in the middle of long work, where a timeout would discard all that is done. */
export function atLeastStallLimit(limit: Limit): Limit {
  return spanOf(limit) >= STALL_LIMIT ? limit : STALL_LIMIT;
}

/** Work that ends sooner is never measured, so that waiting costs a quick switchover nothing. */
const INTERVAL: Milliseconds = 1_000;

/** Any value that changes when work advances, such as a WAL position. Undefined means unknown. */
export type Mark = string | number | bigint | undefined;

/** A gauge that fails or does not answer has seen no progress. */
export type Gauge = (signal: AbortSignal) => Mark | Promise<Mark>;

export interface Advancing {
  /** Begins the message of an error. */
  readonly what: string;
  readonly gauge: Gauge;
  /** How long the gauge may stand still. Default: STALL_LIMIT. */
  readonly stall?: Limit | undefined;
  /** Called each time that the gauge has moved. */
  readonly onAdvance?: (() => void) | undefined;
}

export class Stalled extends PgcmError {
  constructor(what: string, stall: Limit) {
    super('timed-out', `${what}: no progress for ${describeLimit(stall)}`);
    this.name = 'Stalled';
  }
}

/**
 * The one way to wait for work that grows with the data or the disk. The work may take any time while its gauge moves.
 * When it has stood still, the signal of `work` is aborted, and this function throws without waiting for it.
 *
 * @throws Stalled, or PgcmError `aborted`. Errors from `work` are rethrown.
 */
export function whileAdvancing<T>(
  advancing: Advancing,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  return runWatched(advancing.what, (giveUp) => watchProgress(advancing, giveUp), signal, work);
}

/**
 * The core of `whileAdvancing`, for a caller that ends its work by itself.
 * @returns a function that ends the watch
 */
export function watchProgress(
  { what, gauge, stall = STALL_LIMIT, onAdvance }: Advancing,
  onStall: (error: Stalled) => void,
): () => void {
  const step = Math.min(INTERVAL, spanOf(stall) / 4);
  // The work has stalled at the first step beyond the limit. Until then, each step reads the gauge.
  const span = (Math.floor(spanOf(stall) / step) + 1) * step;
  const reading = new AbortController();
  let isReading = false;
  let isOver = false;
  let last: Mark;
  const read = async (): Promise<void> => {
    const mark = await gauge(reading.signal);
    if (isOver || mark === undefined || mark === last) return;
    const hasMoved = last !== undefined;
    last = mark;
    timer.restart();
    if (hasMoved) onAdvance?.();
  };
  const onStep = (): void => {
    if (isReading) return;
    isReading = true;
    void read()
      .catch(() => undefined)
      .finally(() => (isReading = false));
  };
  const end = (): void => {
    isOver = true;
    timer.cancel();
    if (isReading) reading.abort();
  };
  const onEnd = (): void => {
    end();
    onStall(new Stalled(what, stall));
  };
  const timer = startAwakeTimer(span, onEnd, { step, onStep });
  return end;
}
