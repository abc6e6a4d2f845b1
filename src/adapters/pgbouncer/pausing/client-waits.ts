import type { Bouncer, BouncerPool, PauseScope } from '../../../domain/routing/bouncer.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { runWithDeadline, sleep } from '../../../util/time/deadline.js';

interface Sample {
  readonly clientsWaiting: number;
  readonly longestWait: Milliseconds;
  readonly at: Milliseconds;
}

/** The time between two samples while PAUSE waits for open transactions. Most PAUSEs end before the first sample. */
const INTERVAL_WHILE_PAUSING: Milliseconds = 100;
/** How long a sample may delay the RESUME. */
const TIMEOUT_BEFORE_RESUME: Milliseconds = 100;
const TIMEOUT: Milliseconds = 1_000;
/** Each sample competes with the logins that the clients wait for. The result can be this much too short. */
const SHORTEST_INTERVAL_AFTER_RESUME: Milliseconds = 30;
const LONGEST_WATCH_AFTER_RESUME: Milliseconds = 30_000;

/**
 * Measures how many clients wait because of one pause, and for how long. PgBouncer shows only the waits that are still
 * going on, so this class takes samples: from the PAUSE until the paused clients have got a server connection.
 */
export class ClientWaits {
  /** The longest wait. Resolves when the pause has ended and its clients have been served. */
  readonly result: Promise<Milliseconds>;
  readonly #scope: () => PauseScope;
  readonly #samples = new Map<Bouncer, Sample>();
  readonly #watches: Promise<void>[] = [];
  #isCancelled = false;
  #isEnded = false;
  #longest: Milliseconds = 0;
  #setResult: (longest: Milliseconds) => void = () => undefined;

  constructor(scope: () => PauseScope) {
    this.#scope = scope;
    this.result = new Promise((resolve) => (this.#setResult = resolve));
  }

  get clientsWaiting(): number {
    if (this.#isEnded) return 0;
    return [...this.#samples.values()].reduce((sum, sample) => sum + sample.clientsWaiting, 0);
  }

  /** The longest wait so far. */
  get longest(): Milliseconds {
    return Math.round(this.#longest);
  }

  record(bouncer: Bouncer, all: readonly BouncerPool[]): Sample {
    const scope = this.#scope();
    const pools = all.filter(
      ({ database, isClosed }) => isClosed !== true && (scope === 'all' || scope.includes(database)),
    );
    const clientsWaiting = pools.reduce((sum, pool) => sum + pool.clientsWaiting, 0);
    const longestWait = Math.max(0, ...pools.map((pool) => pool.longestWait));
    const sample = { clientsWaiting, longestWait, at: monotonic() };
    this.#samples.set(bouncer, sample);
    this.#longest = Math.max(this.#longest, longestWait);
    return sample;
  }

  /** Takes samples until `pausing` settles. Clients already wait while PAUSE waits for open transactions. */
  async during(bouncer: Bouncer, pausing: Promise<void>): Promise<void> {
    const timer = setInterval(() => {
      if (!this.#knowsOldest(bouncer)) void this.#sample(bouncer, INTERVAL_WHILE_PAUSING);
    }, INTERVAL_WHILE_PAUSING);
    try {
      await pausing;
    } finally {
      clearInterval(timer);
    }
  }

  /** Runs `resume`. Then watches, in the background, the clients that had been waiting. */
  async around(bouncer: Bouncer, resume: () => Promise<void>): Promise<void> {
    if (this.#isEnded) {
      await resume();
      return;
    }
    // On a busy PgBouncer, an earlier sample has seen the oldest client, so the RESUME is not delayed.
    if (!this.#knowsOldest(bouncer)) await this.#sample(bouncer, TIMEOUT_BEFORE_RESUME);
    const last = this.#samples.get(bouncer);
    await resume();
    const resumedAt = monotonic();
    if (last?.clientsWaiting === 0) return;
    if (last !== undefined) this.#longest = Math.max(this.#longest, last.longestWait + resumedAt - last.at);
    this.#watches.push(this.#watch(bouncer, resumedAt));
  }

  /** Call this when the pause has ended on all PgBouncers. */
  end(): void {
    this.#isEnded = true;
    void Promise.all(this.#watches).then(() => this.#setResult(this.longest));
  }

  /** Stops the samples after the RESUME, too. */
  cancel(): void {
    this.#isCancelled = true;
    this.end();
  }

  /** PAUSE has closed all server connections, so after the RESUME the clients still wait for new ones. */
  async #watch(bouncer: Bouncer, resumedAt: Milliseconds): Promise<void> {
    const since = (): Milliseconds => monotonic() - resumedAt;
    while (since() < LONGEST_WATCH_AFTER_RESUME) {
      await sleep(Math.max(SHORTEST_INTERVAL_AFTER_RESUME, since() / 20), new AbortController().signal);
      if (this.#isCancelled) return;
      const elapsed = since();
      const sample = await this.#sample(bouncer, TIMEOUT);
      // A client that has waited for less than this came after the pause.
      if (sample === undefined || sample.longestWait < elapsed) return;
    }
  }

  #knowsOldest(bouncer: Bouncer): boolean {
    return (this.#samples.get(bouncer)?.clientsWaiting ?? 0) > 0;
  }

  /** Returns undefined if PgBouncer does not answer. The PAUSE or RESUME reports that. */
  async #sample(bouncer: Bouncer, timeout: Limit): Promise<Sample | undefined> {
    const never = new AbortController().signal;
    try {
      return this.record(
        bouncer,
        await runWithDeadline('SHOW POOLS', timeout, never, (on) => bouncer.pools(on)),
      );
    } catch {
      return undefined;
    }
  }
}
