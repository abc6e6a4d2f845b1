import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline, withEither } from './deadline.js';
import { describeLimit, spanOf, type Limit } from './limits.js';

/** Work that has stood still for this long hangs. Storage and virtual machines can stall for a minute and recover. */
export const STALL_LIMIT: Milliseconds = 120_000;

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
export async function whileAdvancing<T>(
  advancing: Advancing,
  signal: AbortSignal,
  work: (signal: AbortSignal) => Promise<T>,
): Promise<T> {
  const stalled = new AbortController();
  const end = watchProgress(advancing, (error) => stalled.abort(error));
  try {
    return await withEither(signal, stalled.signal, (on) =>
      runWithDeadline(advancing.what, Infinity, on, work),
    );
  } finally {
    end();
  }
}

/**
 * The core of `whileAdvancing`, for a caller that ends its work by itself.
 * @returns a function that ends the watch
 */
export function watchProgress(
  { what, gauge, stall = STALL_LIMIT, onAdvance }: Advancing,
  onStall: (error: Stalled) => void,
): () => void {
  const every = Math.min(INTERVAL, spanOf(stall) / 4);
  const reading = new AbortController();
  let [still, isReading, isOver] = [0, false, false];
  let last: Mark;
  const read = async (): Promise<void> => {
    const mark = await gauge(reading.signal);
    if (isOver || mark === undefined || mark === last) return;
    const hasMoved = last !== undefined;
    [last, still] = [mark, 0];
    if (hasMoved) onAdvance?.();
  };
  const end = (): void => {
    isOver = true;
    clearInterval(timer);
    if (isReading) reading.abort();
  };
  // This counts rounds, and reads no clock. So time in which this host was paused says nothing against the work.
  const timer = setInterval(() => {
    still += every;
    if (still > spanOf(stall)) {
      end();
      onStall(new Stalled(what, stall));
    } else if (!isReading) {
      isReading = true;
      void read()
        .catch(() => undefined)
        .finally(() => (isReading = false));
    }
  }, every);
  return end;
}
