import type { Coordination } from '../../domain/cluster/coordination.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { isImporting } from '../../domain/operations/import.js';
import { running, type OperationOf } from '../../domain/operations/operation.js';
import type { Milliseconds } from '../../domain/time.js';
import { periodically } from '../../util/tasks/periodically.js';
import type { Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { withLinkedSignal } from '../../util/time/deadline.js';
import type { LocalImport } from './local.js';

export interface ImportKeeperOptions {
  readonly known: () => Coordination | undefined;
  readonly isPrimary: () => boolean;
  /** Loads the code, which a cluster without an import never needs. */
  readonly local: () => Promise<Pick<LocalImport, 'carryOut' | 'settle' | 'watch'>>;
  readonly log: Log;
}

const RETRY_INTERVAL: Milliseconds = 1_000;
const WATCH_INTERVAL: Milliseconds = 10_000;

/** On the primary, carries out the operations of an import, and completes or undoes a switch that was interrupted. */
export class ImportKeeper implements Service {
  readonly name = 'importing';
  readonly #options: ImportKeeperOptions;
  readonly #work = new WakeUp();
  readonly #watch = new WakeUp();
  #current: { readonly operation: OperationOf<'import'>; readonly stop: AbortController } | undefined;
  #lastEnded = '';
  #watched = '';

  constructor(options: ImportKeeperOptions) {
    this.#options = options;
  }

  /** Call this when something has changed in etcd. */
  wake(): void {
    const { known, isPrimary } = this.#options;
    const due = this.#due;
    const current = this.#current;
    if (
      due?.id !== current?.operation.id ||
      due?.isCancelled !== current?.operation.isCancelled ||
      !isPrimary()
    )
      current?.stop.abort();
    if (due !== undefined) this.#work.now();
    const watched = isImporting(known()?.imported) ? `${isPrimary()} ${this.#isUnsettled}` : '';
    if (watched !== this.#watched) for (const loop of [this.#work, this.#watch]) loop.now();
    this.#watched = watched;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { known, isPrimary, local, log } = this.#options;
    const onError = (error: string): void =>
      log.warn(events.operationError, { error }, 'pgcm could not continue the import, and tries again');
    const working = (): Milliseconds | undefined =>
      this.#due || this.#isUnsettled ? RETRY_INTERVAL : undefined;
    const watching = (): Milliseconds | undefined =>
      isImporting(known()?.imported) ? WATCH_INTERVAL : undefined;
    await Promise.all([
      periodically({ interval: working, wake: this.#work, onError }, signal, () => this.#iterate(signal)),
      periodically({ interval: watching, wake: this.#watch, onError }, signal, async () => {
        const state = known()?.imported;
        if (state !== undefined && isImporting(state))
          await (await local()).watch(state, isPrimary(), signal);
      }),
    ]);
  }

  get #due(): OperationOf<'import'> | undefined {
    const found = running(this.#options.known()?.operations);
    return found?.kind === 'import' && found.phase === 'work' && found.id !== this.#lastEnded
      ? found
      : undefined;
  }

  get #isUnsettled(): boolean {
    return this.#options.known()?.imported?.isSettled === false;
  }

  async #iterate(signal: AbortSignal): Promise<void> {
    const { isPrimary, local, known } = this.#options;
    if (!isPrimary()) return;
    const operation = this.#due;
    if (operation === undefined) return this.#isUnsettled ? (await local()).settle(signal) : undefined;
    const stop = new AbortController();
    this.#current = { operation, stop };
    const addresses = known()?.members.map(({ address }) => address) ?? [];
    try {
      await withLinkedSignal(signal, stop.signal, async (on) =>
        (await local()).carryOut(operation, addresses, on),
      );
      this.#lastEnded = operation.id;
    } catch (error) {
      if (!stop.signal.aborted) throw error;
    } finally {
      this.#current = undefined;
    }
  }
}
