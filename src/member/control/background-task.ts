import type { LocalBackups } from '../../backup/local.js';
import type { Job } from '../../domain/backup.js';
import { describeError } from '../../domain/errors.js';
import type { Operation, TaskKind } from '../../domain/operation.js';

export interface BackgroundTaskOptions {
  readonly backups: () => Promise<Pick<LocalBackups, 'tasks'>>;
  readonly onJob: (job: Job | undefined) => void;
}

/** Carries out an order that may take long, and that goes on whatever the control loop does meanwhile. */
export class BackgroundTask {
  readonly #options: BackgroundTaskOptions;
  #running:
    | { readonly order: string; readonly abort: AbortController; readonly done: Promise<void> }
    | undefined;

  constructor(options: BackgroundTaskOptions) {
    this.#options = options;
  }

  get isRunning(): boolean {
    return this.#running !== undefined;
  }

  /** @param onEnd gets the problem, or ''. It is not called if the order is withdrawn. */
  start(order: string, kind: TaskKind, operation: Operation, onEnd: (problem: string) => void): void {
    if (this.#running !== undefined) return;
    const { backups, onJob } = this.#options;
    const abort = new AbortController();
    const onProgress = (step: string, percent: number): void => onJob({ kind: 'restore', step, percent });
    const done = backups()
      .then(({ tasks }) => tasks.carryOut(kind, operation, onProgress, abort.signal))
      .then(() => '', describeError)
      .then((problem) => {
        this.#running = undefined;
        onJob(undefined);
        if (!abort.signal.aborted) onEnd(problem);
      });
    this.#running = { order, abort, done };
  }

  /** Aborts the task, unless it belongs to this order. */
  keepOnly(order: string | undefined): Promise<void> | undefined {
    if (this.#running === undefined || this.#running.order === order) return undefined;
    this.#running.abort.abort();
    return this.#running.done;
  }
}
