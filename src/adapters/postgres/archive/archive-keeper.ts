import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { ArchiveKeeping, ArchiveStanding } from '../../../domain/backup/archive.js';
import type { Permit } from '../../../domain/permits/permit.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { withLinkedSignal } from '../../../util/time/deadline.js';
import { backoffDelay, type Backoff } from '../../../util/time/retry.js';
import { periodically, type Schedule } from '../../../util/tasks/periodically.js';
import { PauseEnder } from './archive-resume.js';
import { checkHistories, relieveArchiver, type Stuck } from './archive-upkeep.js';
import { keepForks } from '../wal/forks.js';
import type { ServerOptions } from '../options.js';
import { SpoolArchiver } from './spool-archiver.js';
import { discardAbandoned } from './spool-histories.js';
import { WalRoom } from '../wal/wal-room.js';
import { WalSpool } from './wal-spool.js';
import { superviseRounds } from '../../../util/tasks/rounds.js';
import { untilBeat } from '../../../util/time/beat.js';

type Standing = () => ArchiveStanding | undefined;
type Note = (kind: string, text: string) => void;

const LONGEST_REST: Milliseconds = 1_500;
const RETRY: Backoff = { min: 500, max: 10_000 };
const HISTORY_RETRY: Backoff = { min: 1_000, max: 600_000 };

/**
 * Keeps the WAL archive complete and usable, in the background. docs/archive.md describes the rules. Each task works
 * from the files and from the state of PostgreSQL, so pgcm can be restarted at any time.
 */
export class ArchiveKeeper implements ArchiveKeeping {
  readonly #options: ServerOptions;
  readonly #log: Log;
  readonly #room: WalRoom;
  /** The running steps that may change the data directory. */
  readonly #steps = new Map<AbortController, Promise<unknown>>();
  #waitingClients: Schedule['waitingClients'];
  #note: Note | undefined;
  #operations = 0;
  #restsUntil: Milliseconds = 0;
  /** The timeline for which this primary has kept the forks. */
  #forksOf: number | undefined;
  #histories = { timeline: 0, attempts: 0, dueAt: 0 };

  constructor(options: ServerOptions, log: Log) {
    this.#options = options;
    this.#log = log;
    this.#room = new WalRoom(options, (permit) => this.#record('its full disk', permit));
  }

  async run(
    standing: Standing,
    signal: AbortSignal,
    note?: Note,
    waitingClients?: Schedule['waitingClients'],
  ): Promise<void> {
    this.#waitingClients = waitingClients;
    this.#note = note;
    const ender = new PauseEnder(this.#options);
    const archiver = new SpoolArchiver(this.#options);
    const stuck: Stuck = { since: 0 };
    const endPauses = async (spool: WalSpool, on: AbortSignal): Promise<void> => {
      const now = standing();
      // This comes first, because the number of an abandoned timeline may need a placeholder.
      await discardAbandoned(this.#options, spool, now, (permit) => this.#record('its spool', permit));
      await ender.check(spool, now, on);
      if (now?.isPrimary !== true || now.timeline === undefined || now.timeline === this.#forksOf) return;
      if (now.managedSystem !== spool.systemIdentifier) return;
      await keepForks(this.#options, now.timeline, on);
      this.#forksOf = now.timeline;
    };
    await Promise.all([
      this.#repeat('end its pause of archive_command or restore_command', superviseRounds.spool, signal, () =>
        this.#step(endPauses, signal),
      ),
      this.#repeat('check the WAL archive', superviseRounds.archiver, signal, () =>
        this.#step((spool, on) => this.#upkeep(spool, standing, stuck, on), signal),
      ),
      this.#repeat('archive a WAL file', superviseRounds.spool, signal, () =>
        archiver.archiveNext(standing(), signal),
      ),
    ]);
  }

  /** Runs an operation that changes the data directory or the role. Meanwhile, the keeper leaves both alone. */
  async during<T>(operation: () => Promise<T>): Promise<T> {
    this.#operations += 1;
    try {
      for (const abort of this.#steps.keys()) abort.abort();
      await Promise.allSettled(this.#steps.values());
      return await operation();
    } finally {
      this.#operations -= 1;
    }
  }

  /** Leaves the disk to the clients for this long, but at most for `LONGEST_REST`. */
  rest(span: Milliseconds): void {
    this.#restsUntil = monotonic() + Math.min(span, LONGEST_REST);
  }

  #record(place: string, { scope, reason }: Permit<string, readonly string[]>): void {
    const text = `${this.#options.member} has removed WAL files (${scope.length}) from ${place}, because ${reason}`;
    this.#note?.('wal-removal', text);
  }

  async #upkeep(spool: WalSpool, standing: Standing, stuck: Stuck, signal: AbortSignal): Promise<void> {
    const now = standing();
    if (now === undefined || now.isClaiming || now.managedSystem !== spool.systemIdentifier) return;
    if (now.isUncompared === true) return;
    // The spool may be on the disk that is full.
    await relieveArchiver(this.#options, spool, stuck, signal).finally(() =>
      this.#room.make(spool, now, signal),
    );
    const { timeline, isPrimary } = now;
    if (timeline === undefined || !isPrimary) return;
    await this.#room.anticipate(signal);
    if (this.#histories.timeline !== timeline) this.#histories = { timeline, attempts: 0, dueAt: 0 };
    const check = this.#histories;
    if (monotonic() < check.dueAt) return;
    const isDone = await checkHistories(this.#options, spool, { timeline, standing, log: this.#log }, signal);
    check.dueAt = isDone ? Infinity : monotonic() + backoffDelay(check.attempts, HISTORY_RETRY);
    check.attempts += 1;
  }

  /** Runs `work` unless an operation is running. A new operation cancels it. */
  async #step(
    work: (spool: WalSpool, signal: AbortSignal) => Promise<void>,
    signal: AbortSignal,
  ): Promise<false> {
    if (this.#operations > 0 || monotonic() < this.#restsUntil) return false;
    const abort = new AbortController();
    const done = withLinkedSignal(signal, abort.signal, async (on) => {
      const spool = await WalSpool.of(this.#options);
      if (spool !== undefined) await work(spool, on);
    });
    this.#steps.set(abort, done);
    try {
      await done;
    } catch (error) {
      if (!abort.signal.aborted) throw error;
    } finally {
      this.#steps.delete(abort);
    }
    return false;
  }

  /** @param task returns true if it has more to do at once */
  async #repeat(
    what: string,
    interval: Milliseconds,
    signal: AbortSignal,
    task: () => Promise<boolean>,
  ): Promise<void> {
    let pause = 0;
    const onError = (error: string): void =>
      this.#log.warn(events.postgresWarning, { error }, `pgcm could not ${what}, and keeps trying`);
    // A single failure is normal: PostgreSQL may have just been stopped.
    const schedule = { interval: () => untilBeat(pause), onError, reportFrom: 2, backoff: RETRY };
    await periodically(
      { ...schedule, waitingClients: this.#waitingClients },
      signal,
      async () => (pause = (await task()) ? 0 : interval),
    );
  }
}
