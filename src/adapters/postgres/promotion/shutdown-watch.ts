import type { CutShutdown } from '../../../domain/cluster/preparation.js';
import type { Milliseconds } from '../../../domain/time.js';
import { procFile } from '../../../util/effort.js';

/**
 * Finds out what a shutdown spends its time on. The checkpointer writes nothing until the last backend has exited.
 * Create this when the shutdown begins.
 */
export class ShutdownWatch {
  /** Set by `noteCut`. */
  cut: CutShutdown | undefined;
  readonly #checkpointer: number | undefined;
  readonly #before: number;
  readonly #halfTime: NodeJS.Timeout;
  #during: CutShutdown['during'] = 'exits';

  constructor(checkpointer: number | undefined, limit: Milliseconds) {
    this.#checkpointer = checkpointer;
    this.#before = this.#written();
    this.#halfTime = setTimeout(() => {
      if (this.#written() > this.#before) this.#during = 'checkpoint';
    }, limit / 2);
  }

  /** Call this before the processes are killed. */
  noteCut(): void {
    const written = this.#written() - this.#before;
    if (written >= 0) this.cut = { during: this.#during, written };
  }

  end(): void {
    clearTimeout(this.#halfTime);
  }

  /** NaN if the checkpointer is unknown or gone. */
  #written(): number {
    const counters = this.#checkpointer === undefined ? '' : procFile(this.#checkpointer, 'io');
    return Number(/^wchar:\s*(\d+)/m.exec(counters)?.[1]);
  }
}
