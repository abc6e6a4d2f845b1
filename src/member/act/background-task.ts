import type { LocalBackups } from '../../operations/backup/local.js';
import type { Job } from '../../domain/backup/backup.js';
import { describeError } from '../../domain/errors.js';
import {
  upgradeTaskKinds,
  type Answer,
  type Operation,
  type TaskKind,
  type UpgradeTaskKind,
} from '../../domain/operations/operation.js';
import type { Upgrading } from './upgrading.js';

export type TaskResult = Pick<Answer, 'problem' | 'upgrade' | 'warnings'>;

export interface BackgroundTaskOptions {
  readonly backups: () => Promise<Pick<LocalBackups, 'tasks'>>;
  readonly upgrading?: Pick<Upgrading, 'carryOut'>;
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

  /** @param onEnd is not called if the order is withdrawn. */
  start(
    order: string,
    kind: TaskKind | UpgradeTaskKind,
    operation: Operation,
    onEnd: (result: TaskResult) => void,
  ): void {
    if (this.#running !== undefined) return;
    const { backups, upgrading, onJob } = this.#options;
    const abort = new AbortController();
    const onProgress = (step: string, percent: number): void => onJob({ kind: 'restore', step, percent });
    const work = async (): Promise<TaskResult> => {
      if (isOfUpgrade(kind))
        return { problem: '', upgrade: await upgrading?.carryOut(kind, operation, abort.signal) };
      const warnings = await (await backups()).tasks.carryOut(kind, operation, onProgress, abort.signal);
      return { problem: '', ...(warnings.length > 0 && { warnings }) };
    };
    const done = work()
      .catch((error: unknown) => ({ problem: describeError(error) }))
      .then((result) => {
        this.#running = undefined;
        onJob(undefined);
        if (!abort.signal.aborted) onEnd(result);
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

const isOfUpgrade = (kind: string): kind is UpgradeTaskKind => upgradeTaskKinds.some((one) => one === kind);
