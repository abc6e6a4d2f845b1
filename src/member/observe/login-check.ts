import type { LoginProbes } from '../../domain/replication/local-role.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { nextBeat, onBeat } from '../../util/time/beat.js';

export interface LoginCheckOptions {
  readonly probes: LoginProbes;
  /** The option hang-timeout. */
  readonly hang: Milliseconds;
  /** Whether the local PostgreSQL was a primary when it last answered. */
  readonly isPrimary: () => boolean;
  /** Called when `hangs` or `isFrozen` changes. */
  readonly onChange: () => void;
}

/** PostgreSQL logs each login that it refuses. So after a refusal, only the postmaster is checked for this long. */
const PAUSE_AFTER_REFUSAL: Milliseconds = 15_000;

/**
 * Detects a PostgreSQL on which new connections hang. All other checks use connections that stay open, and these keep
 * working. A refusal is an answer: a server whose connection slots are all taken is busy, but does not hang.
 *
 * On a standby, only the postmaster is checked. Logins there can wait for a lock that the primary holds.
 */
export class LoginCheck implements Service {
  readonly name = 'checking new connections';
  readonly #options: LoginCheckOptions;
  #state: 'answers' | 'hangs' | 'frozen' = 'answers';
  #waitingSince: Milliseconds | undefined;
  #nextLoginAt: Milliseconds = 0;

  constructor(options: LoginCheckOptions) {
    this.#options = options;
  }

  /** Whether a new connection has got no answer within hang-timeout. */
  get hangs(): boolean {
    return this.#state !== 'answers';
  }

  /** Whether the postmaster itself does not answer. Unlike a login that waits for a lock, this needs a restart. */
  get isFrozen(): boolean {
    return this.#state === 'frozen';
  }

  /** Since when new connections have been waiting for an answer. Undefined if none is waiting. */
  get waitingSince(): Milliseconds | undefined {
    return this.#waitingSince;
  }

  async run(signal: AbortSignal): Promise<void> {
    try {
      await periodically({ interval: onBeat(superviseRounds.login), first: 'at once' }, signal, async () => {
        this.#waitingSince = monotonic();
        // Check without a pause during a hang, so that its end is noticed at once.
        while (!(await this.#answers(signal)));
        this.#waitingSince = undefined;
        this.#set('answers');
      });
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  async #answers(signal: AbortSignal): Promise<boolean> {
    const { probes, hang, isPrimary } = this.#options;
    const logsIn = isPrimary() && !this.isFrozen && monotonic() >= this.#nextLoginAt;
    if (logsIn) {
      const outcome = await probes.login(hang, signal);
      if (outcome === 'refused') this.#nextLoginAt = nextBeat(PAUSE_AFTER_REFUSAL);
      if (outcome !== 'hangs') return true;
      this.#set('hangs');
    }
    if (!(await probes.isFrozen(hang, signal))) return !logsIn;
    this.#set('frozen');
    return false;
  }

  #set(state: 'answers' | 'hangs' | 'frozen'): void {
    if (state === this.#state) return;
    this.#state = state;
    this.#options.onChange();
  }
}
