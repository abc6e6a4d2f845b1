import { withTimeout } from '../../src/util/time/deadline.js';
const flushMs = 200;

/**
 * Writes measurements (records) to standard output as JSON lines, a few times per second. Writing each record
 * separately would cost more CPU time than the INSERT statements that the benchmark measures.
 */
export class Emitter {
  #lines: string[] = [];
  readonly #timer = setInterval(() => this.flush(), flushMs);

  emit(record: object): void {
    this.#lines.push(`${JSON.stringify(record)}\n`);
  }

  flush(): void {
    if (this.#lines.length === 0) return;
    process.stdout.write(this.#lines.join(''));
    this.#lines = [];
  }

  end(): void {
    clearInterval(this.#timer);
    this.flush();
  }
}

/**
 * @returns a signal that aborts when stdout is closed, when `seconds` have passed, or on SIGTERM, SIGINT or SIGHUP
 */
export function stopSignal(seconds: number): AbortSignal {
  const controller = new AbortController();
  const stop = (): void => controller.abort();
  process.on('SIGTERM', stop).on('SIGINT', stop).on('SIGHUP', stop);
  // Stop if the benchmark has exited. In that case nobody reads this program's stdout, so the next write fails.
  process.stdout.on('error', stop);
  return withTimeout(controller.signal, seconds * 1_000);
}
