import { isUnexplainedWait, verdictOf, type AccessFailure } from '../../domain/checks/server-access.js';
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
  /** Whether the local PostgreSQL was a primary at the last look. */
  readonly isPrimary: () => boolean;
  /** Called when the cause of `failure` changes. */
  readonly onChange: () => void;
}

/** PostgreSQL logs each login that it refuses. So after a refusal, only the postmaster is checked for this long. */
const PAUSE_AFTER_REFUSAL: Milliseconds = 15_000;

/**
 * Finds out whether new connections fail, and why. All other checks use connections that stay open, and these keep
 * working. On a standby, only the postmaster is checked.
 */
export class LoginCheck implements Service {
  readonly name = 'checking new connections';
  readonly #options: LoginCheckOptions;
  #failure: AccessFailure | undefined;
  #waitingSince: Milliseconds | undefined;
  #nextLoginAt: Milliseconds = 0;

  constructor(options: LoginCheckOptions) {
    this.#options = options;
  }

  get failure(): AccessFailure | undefined {
    return this.#failure;
  }

  /** Whether a new connection has got no answer within hang-timeout, through a fault of this server. */
  get hangs(): boolean {
    return verdictOf(this.#failure) === 'hangs';
  }

  /** Since when new connections have been waiting without a known cause. Undefined if none is waiting. */
  get waitingSince(): Milliseconds | undefined {
    return this.#waitingSince;
  }

  async run(signal: AbortSignal): Promise<void> {
    try {
      await periodically({ interval: onBeat(superviseRounds.login), first: 'at once' }, signal, async () => {
        this.#waitingSince = monotonic();
        // Check without a pause during a hang, so that its end is noticed at once.
        do await this.#check(signal);
        while (isUnexplainedWait(this.#failure));
        this.#waitingSince = undefined;
        if (this.#failure?.cause === 'lock' || this.#failure?.cause === 'full')
          await this.#options.probes.endOrphans();
      });
    } catch (error) {
      if (!signal.aborted) throw error;
    }
  }

  async #check(signal: AbortSignal): Promise<void> {
    const { probes, hang, isPrimary } = this.#options;
    const checksLogins = isPrimary() && this.#failure?.cause !== 'frozen';
    if (checksLogins && monotonic() >= this.#nextLoginAt) {
      const failure = await probes.login(hang, signal);
      if (failure?.cause === 'refused' || failure?.cause === 'full')
        this.#nextLoginAt = nextBeat(PAUSE_AFTER_REFUSAL);
      this.#set(failure);
      if (!this.hangs) return;
    }
    if (await probes.isFrozen(hang, signal)) this.#set({ cause: 'frozen' });
    else if (!checksLogins) this.#set(undefined);
  }

  #set(failure: AccessFailure | undefined): void {
    const isNew = failure?.cause !== this.#failure?.cause;
    this.#failure = failure;
    if (isNew) this.#options.onChange();
  }
}
