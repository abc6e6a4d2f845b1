import type { Address } from '../../../domain/address.js';
import { LOGIN_RETRY_WHILE_PAUSED, type Bouncer, type PauseScope } from '../../../domain/routing/bouncer.js';
import { describeError, hasCode } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { abortError, runWithDeadline, withLinkedSignal } from '../../../util/time/deadline.js';
import { inLanes } from '../../../util/tasks/lanes.js';
import { LogOnce } from '../../../util/tasks/log-once.js';
import type { ActivePause } from './active-pauses.js';
import { ClientWaits } from './client-waits.js';
import { leadingTo } from './destination.js';

export interface PauseLimits {
  /**
   * How long to wait for open transactions. With `none`, new statements are paused without waiting for open
   * transactions to finish.
   */
  readonly timeout: Milliseconds | 'none';
  /** The time at which the pause ends, on the monotonic clock. */
  readonly endsAt: Milliseconds;
}

export interface PauseExecutorOptions {
  readonly bouncers: readonly Bouncer[];
  readonly timeout: Limit;
  readonly log: Log;
  readonly scope?: () => PauseScope;
  readonly loginRetryRestoredAfter?: Milliseconds;
}

const LOGIN_RETRY_RESTORED_AFTER: Milliseconds = 5_000;

/**
 * When the primary is lost, `#holdAny` pauses the PgBouncers in parallel. Once one PgBouncer is paused, `#holdAny`
 * waits at most this long for the others. `checkAll` pauses the slower PgBouncers later.
 */
const WAIT_FOR_OTHERS: Milliseconds = 500;

/**
 * Sends PAUSE, RESUME and related commands to every PgBouncer. The only caller is `PauseManager`, which decides when to
 * pause. `PauseManager` calls one method at a time. Only `shortenAfterReload` may run while another method is running.
 */
export class PauseExecutor {
  readonly #options: PauseExecutorOptions;
  readonly #enqueue: (work: () => Promise<void>) => Promise<void>;
  readonly #problems = new LogOnce();
  /** PgBouncers that `resumeAll` could not resume. `resumeRemaining` tries again. */
  readonly #unresumed = new Set<Bouncer>();
  #waits = new ClientWaits(() => this.#scope);
  #paused = false;
  #restoreTimer: NodeJS.Timeout | undefined;

  /** @param enqueue queues a callback, and runs it once no other method of this class is running */
  constructor(options: PauseExecutorOptions, enqueue: (work: () => Promise<void>) => Promise<void>) {
    this.#options = options;
    this.#enqueue = enqueue;
    this.#waits.end();
  }

  /** The waits of the clients in the current or most recent pause. */
  get waits(): ClientWaits {
    return this.#waits;
  }

  /** Call this when a pause begins while no other pause is in force. */
  measureAnew(): void {
    this.#waits.cancel();
    this.#waits = new ClientWaits(() => this.#scope);
  }

  close(): void {
    this.#waits.cancel();
    clearTimeout(this.#restoreTimer);
    this.#unresumed.clear();
  }

  /** Call this before the process exits. Logs errors. */
  async finishResume(): Promise<void> {
    const { signal } = new AbortController();
    await Promise.all(
      this.#options.bouncers.map((one) => this.#logErrors(one, async (on) => one.finishResume?.(on), signal)),
    );
  }

  get hasUnresumed(): boolean {
    return this.#unresumed.size > 0;
  }

  /**
   * Pauses every PgBouncer. If one PAUSE fails, the others are cancelled. With `timeout: 'none'`, however, this method
   * pauses as many PgBouncers as it can.
   */
  async pauseAll(
    { endsAt, ledBefore }: ActivePause,
    timeout: PauseLimits['timeout'],
    primary: Address | undefined,
    signal: AbortSignal,
  ): Promise<void> {
    clearTimeout(this.#restoreTimer);
    this.#paused = true;
    this.#unresumed.clear();
    const { bouncers } = this.#options;
    const scope = this.#scope;
    const note = async (bouncer: Bouncer, on: AbortSignal): Promise<void> => {
      if (!ledBefore.has(bouncer))
        ledBefore.set(bouncer, await this.#primaryDatabases(bouncer, scope, primary, on));
    };
    if (timeout === 'none') {
      await this.#holdAny(note, signal);
      return;
    }
    await inLanes(bouncers, bouncers.length, signal, async (bouncer, on) => {
      await note(bouncer, on);
      await bouncer.untilNoLogins?.(scope, on);
      // PgBouncer blocks new statements as soon as it receives PAUSE, even while transactions are still open. Clients
      // must not wait beyond `endsAt`, so PAUSE must time out by then.
      // PAUSE usually times out because of open transactions, so the error message mentions them. But PAUSE also times
      // out if PgBouncer hangs.
      const ms = Math.max(0, Math.min(timeout, Math.ceil(endsAt - monotonic())));
      const what = `PAUSE on ${bouncer.name}, which waits for open transactions`;
      const end = monotonic() + ms;
      const pause = async (): Promise<void> => {
        await runWithDeadline(what, ms, on, (within) => bouncer.pause(scope, within));
        if (bouncer.untilHeld === undefined) return;
        const left = Math.max(0, Math.round(end - monotonic()));
        await runWithDeadline(what, endsAt - monotonic(), on, async (within) =>
          bouncer.untilHeld?.(left, within),
        );
      };
      await this.#waits.during(bouncer, pause());
    });
  }

  /**
   * Pauses each PgBouncer separately, without waiting for open transactions. A PgBouncer that is down does not stop
   * this method from pausing the others. `checkAll` retries the failed PgBouncers, and logs their errors.
   * @throws the first error if no PgBouncer can be paused
   */
  async #holdAny(
    before: (bouncer: Bouncer, signal: AbortSignal) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const enough = new AbortController();
    let timer: NodeJS.Timeout | undefined;
    const hold = async (bouncer: Bouncer, on: AbortSignal): Promise<void> => {
      await before(bouncer, on);
      await this.#hold(bouncer, on);
      timer ??= setTimeout(() => enough.abort(), WAIT_FOR_OTHERS);
    };
    const results = await withLinkedSignal(signal, enough.signal, (on) =>
      Promise.allSettled(this.#options.bouncers.map((bouncer) => hold(bouncer, on))),
    );
    clearTimeout(timer);
    if (signal.aborted) throw abortError(signal, 'pausing clients');
    const [failure, ...others] = results.filter((result) => result.status === 'rejected');
    if (failure !== undefined && others.length + 1 === results.length) throw failure.reason;
  }

  #hold(bouncer: Bouncer, signal: AbortSignal): Promise<void> {
    return this.#ask(`PAUSE on ${bouncer.name}`, signal, (on) => bouncer.hold(this.#scope, on));
  }

  /**
   * Resumes every PgBouncer. Sends RESUME first, because clients are waiting. Then shortens server_login_retry, so that
   * PgBouncer quickly retries a failed login to the new primary. A login may fail between these two steps. The order is
   * still safe, because PgBouncer applies the shorter delay to that login too.
   *
   * If `maySkip` is true, one successful RESUME is enough, and `resumeRemaining` retries the failed PgBouncers later.
   * Otherwise this method throws if any RESUME fails.
   * @param isLeft whether another process sends the RESUME
   */
  async resumeAll(maySkip: boolean, signal: AbortSignal, isLeft = false): Promise<void> {
    const bouncers = isLeft ? [] : this.#options.bouncers;
    const failed: Bouncer[] = [];
    const results = await Promise.allSettled(
      bouncers.map(async (bouncer) => {
        try {
          await this.#waits.around(bouncer, () => this.#resume(bouncer, signal));
        } catch (error) {
          failed.push(bouncer);
          throw error;
        }
        await this.#logErrors(bouncer, (on) => this.#shorten(bouncer, on), signal);
      }),
    );
    const failure = results.find((result) => result.status === 'rejected');
    if (failure !== undefined && !(maySkip && failed.length < bouncers.length)) throw failure.reason;
    for (const bouncer of failed) this.#unresumed.add(bouncer);
    this.#waits.end();
    this.#paused = false;
    this.#restoreLater();
  }

  #restoreLater(): void {
    const { loginRetryRestoredAfter = LOGIN_RETRY_RESTORED_AFTER } = this.#options;
    clearTimeout(this.#restoreTimer);
    this.#restoreTimer = setTimeout(
      () => void this.#enqueue(() => this.#restoreLoginRetry()),
      loginRetryRestoredAfter,
    );
  }

  /** Sends RESUME again to the PgBouncers that `resumeAll` could not resume. Logs errors. */
  async resumeRemaining(signal: AbortSignal): Promise<void> {
    const resume = async (bouncer: Bouncer, on: AbortSignal): Promise<void> => {
      await this.#resume(bouncer, on);
      this.#unresumed.delete(bouncer);
    };
    await Promise.all(
      [...this.#unresumed].map((bouncer) => this.#logErrors(bouncer, (on) => resume(bouncer, on), signal)),
    );
  }

  async #resume(bouncer: Bouncer, signal: AbortSignal): Promise<void> {
    const outcome = await this.#ask(`RESUME on ${bouncer.name}`, signal, (on) => bouncer.resume(on));
    this.#options.log.info(events.pgbouncerResumed, { bouncer: bouncer.name, outcome });
  }

  /**
   * Pauses every PgBouncer that is not paused, and counts the clients that wait. Logs errors.
   * If `isStrict` is true, PAUSE waits for open transactions.
   */
  async checkAll(isStrict: boolean, signal: AbortSignal): Promise<void> {
    await Promise.all(
      this.#options.bouncers.map((bouncer) =>
        this.#logErrors(bouncer, (on) => this.#check(bouncer, isStrict, on), signal),
      ),
    );
  }

  /**
   * Shortens server_login_retry after a RELOAD. This matters in a failover, when a login to the old primary has just
   * failed. With the default value, PgBouncer would wait 15 s before it tries the new primary.
   */
  async shortenAfterReload(bouncer: Bouncer, signal: AbortSignal): Promise<void> {
    await this.#logErrors(bouncer, (on) => this.#shorten(bouncer, on), signal);
    this.#restoreLater();
  }

  async #check(bouncer: Bouncer, isStrict: boolean, signal: AbortSignal): Promise<void> {
    await this.#pauseAgain(bouncer, isStrict, signal);
    const pools = await this.#ask(`SHOW POOLS on ${bouncer.name}`, signal, (on) => bouncer.pools(on));
    this.#waits.record(bouncer, pools);
    if (bouncer.overrides.stateOf('login-retry') !== 'declared') await this.#shorten(bouncer, signal);
  }

  #shorten(bouncer: Bouncer, signal: AbortSignal): Promise<void> {
    return this.#ask(`shortening server_login_retry on ${bouncer.name}`, signal, (on) =>
      bouncer.overrides.declare('login-retry', { server_login_retry: LOGIN_RETRY_WHILE_PAUSED }, on),
    );
  }

  /**
   * A restart of PgBouncer ends its pause, so this method sends PAUSE again. There are two kinds of pause:
   * - `PAUSE <db>` pauses one database. It is sent again only if SHOW DATABASES shows that the pause has ended.
   * - A global PAUSE pauses all databases. SHOW DATABASES cannot tell whether such a pause has ended, so every call of
   *   this method sends a global PAUSE again.
   */
  async #pauseAgain(bouncer: Bouncer, isStrict: boolean, signal: AbortSignal): Promise<void> {
    const { name } = bouncer;
    const running = await this.#unpausedDatabases(bouncer, signal);
    if (running?.length === 0) {
      this.#problems.settle(`pause of ${name}`);
      return;
    }
    // This PAUSE may wait a long time for open transactions. It still needs no time limit, because `PauseManager`
    // cancels it through `signal` when the clients must be resumed.
    if (isStrict) await bouncer.pause(this.#scope, signal);
    else await this.#hold(bouncer, signal);
    if (running === undefined) return;
    // The databases should now be shown as paused. If they are not, PgBouncer has rejected our `PAUSE <db>`. This
    // happens when another program has sent a global PAUSE.
    const isPausedByOthers = (await this.#unpausedDatabases(bouncer, signal))?.length !== 0;
    const text = isPausedByOthers
      ? 'another program has paused all databases of this PgBouncer: clients wait until that program sends RESUME'
      : 'this PgBouncer should have been paused but was not, probably because it restarted: pgcm has paused it again';
    if (this.#problems.isNew(`pause of ${name}`, text))
      this.#options.log.warn(events.pgbouncerPaused, { bouncer: name, databases: running }, text);
  }

  /**
   * Returns the databases that should be paused but are not. Returns undefined (unknown) if the pause covers all
   * databases, because SHOW DATABASES does not show a global PAUSE.
   */
  async #unpausedDatabases(bouncer: Bouncer, signal: AbortSignal): Promise<readonly string[] | undefined> {
    const scope = this.#scope;
    if (scope === 'all') return undefined;
    const what = `SHOW DATABASES on ${bouncer.name}`;
    const databases = await this.#ask(what, signal, (on) => bouncer.databases(on));
    return databases.filter(({ name, paused }) => !paused && scope.includes(name)).map(({ name }) => name);
  }

  async #primaryDatabases(
    bouncer: Bouncer,
    scope: PauseScope,
    primary: Address | undefined,
    signal: AbortSignal,
  ): Promise<ReadonlySet<string>> {
    if (scope !== 'all') return new Set(scope);
    if (primary === undefined) return new Set();
    const what = `SHOW DATABASES on ${bouncer.name}`;
    return leadingTo(primary, await this.#ask(what, signal, (on) => bouncer.databases(on)));
  }

  async #restoreLoginRetry(): Promise<void> {
    // A new pause may have begun since the timer was set. Keep server_login_retry short during that pause, so that
    // PgBouncer quickly reaches the next primary.
    if (this.#paused) return;
    const { bouncers, log } = this.#options;
    const restore = ({ name, overrides }: Bouncer): Promise<void> =>
      this.#ask(`restoring server_login_retry on ${name}`, new AbortController().signal, (on) =>
        overrides.withdraw('login-retry', on),
      ).catch((error: unknown) =>
        log.warn(events.pgbouncerError, { bouncer: name, error: describeError(error) }),
      );
    await Promise.all(bouncers.map(restore));
  }

  /** Logs errors instead of throwing them. Use this for work that will be retried. */
  async #logErrors(
    bouncer: Bouncer,
    work: (signal: AbortSignal) => Promise<void>,
    signal: AbortSignal,
  ): Promise<void> {
    const { name } = bouncer;
    try {
      await work(signal);
      this.#problems.settle(name);
    } catch (thrown) {
      if (signal.aborted && hasCode(thrown, 'aborted')) return;
      const error = describeError(thrown);
      if (this.#problems.isNew(name, error))
        this.#options.log.error(events.pgbouncerError, { bouncer: name, error });
    }
  }

  get #scope(): PauseScope {
    return this.#options.scope?.() ?? 'all';
  }

  #ask<T>(what: string, signal: AbortSignal, work: (signal: AbortSignal) => Promise<T>): Promise<T> {
    return runWithDeadline(what, this.#options.timeout, signal, work);
  }
}
