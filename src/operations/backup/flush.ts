import { Meter, progressLine } from '../../util/tasks/progress.js';
import { STALL_LIMIT } from '../../util/time/advancing.js';
import { until } from '../../util/time/until.js';
import type { LocalBackups } from './local.js';

/** Long enough for an archiver without a backlog. The primary's other work for the backups waits meanwhile. */
const POLLING = { what: 'waiting for the archiver', every: 100, limit: 3_000 };

/**
 * One request of the kind `archive`. It lasts while the backlog up to its WAL file shrinks. The limit for a stall must
 * outlast the 60 s for which PostgreSQL's archiver sleeps after three failures.
 */
export class Flush {
  readonly request: string;
  readonly #local: Pick<LocalBackups, 'switchWal' | 'unarchived'>;
  readonly #meter = new Meter('archiving the WAL');
  #last: string | undefined;
  #total = 0;
  #left = 0;

  constructor(request: string, local: Pick<LocalBackups, 'switchWal' | 'unarchived'>) {
    this.request = request;
    this.#local = local;
  }

  /** The bytes of WAL that the archive lacked at the last look. */
  get left(): number {
    return this.#left;
  }

  /** @returns the progress, or undefined if the archiver is done or has stalled */
  async follow(signal: AbortSignal): Promise<string | undefined> {
    const last = (this.#last ??= await this.#local.switchWal(signal));
    const isOver = async (): Promise<boolean> => {
      const left = (this.#left = await this.#local.unarchived(last, signal));
      this.#total = Math.max(this.#total, left);
      this.#meter.note({ done: this.#total - left, total: this.#total });
      return left === 0 || this.#meter.still >= STALL_LIMIT;
    };
    return (await until(isOver, POLLING, signal)) ? undefined : progressLine(this.#meter.progress);
  }
}
