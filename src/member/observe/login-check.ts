import { isUnexplainedWait, verdictOf, type AccessFailure } from '../../domain/checks/server-access.js';
import type { LoginProbes } from '../../domain/replication/local-role.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { nextBeat, onBeat } from '../../util/time/beat.js';
import type { LoginComparison, LoginFault } from '../decide/login-comparison.js';

export interface LoginCheckOptions {
  readonly probes: LoginProbes;
  readonly comparison: Pick<LoginComparison, 'see' | 'fault'>;
  /** The option hang-timeout. */
  readonly hang: Milliseconds;
  /** Whether the local PostgreSQL was a primary at the last look. */
  readonly isPrimary: () => boolean;
  /** Called when the cause of `failure` changes. */
  readonly onChange: () => void;
}

/** PostgreSQL logs each login that it refuses. So after a refusal, only the postmaster is checked for this long. */
const PAUSE_AFTER_REFUSAL: Milliseconds = 15_000;

/** The time between two logins while a failover draws near. One that works prevents it. */
const SUSPICIOUS_INTERVAL: Milliseconds = 1_000;

/** An error comes at once, and commits wait for `checkFault`. */
const ERROR_LIMIT: Milliseconds = 500;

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

  /** Set while this primary fails logins with an error that another member may not have. */
  get fault(): LoginFault | undefined {
    return this.#options.isPrimary() ? this.#options.comparison.fault : undefined;
  }

  /** Looks for a `fault` that has begun since the last round. */
  async checkFault(signal: AbortSignal): Promise<void> {
    const { probes, comparison } = this.#options;
    if (this.fault === undefined) await comparison.see(await probes.login(ERROR_LIMIT, signal), signal);
  }

  async run(signal: AbortSignal): Promise<void> {
    const usual = onBeat(superviseRounds.login);
    const interval = (): Milliseconds => (this.fault?.kind === 'suspected' ? SUSPICIOUS_INTERVAL : usual());
    try {
      await periodically({ interval, first: 'at once' }, signal, async () => {
        this.#waitingSince = monotonic();
        // Check without a pause during a hang, so that its end is noticed at once.
        do await this.#check(signal);
        while (isUnexplainedWait(this.#failure));
        this.#waitingSince = undefined;
        await this.#options.comparison.see(this.#failure, signal);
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
      // The round lasts as long as such a wait, and an earlier error must not count meanwhile.
      if (isUnexplainedWait(failure)) await this.#options.comparison.see(failure, signal);
      // The process that seems to wait for a lock may be older than a fault of the postmaster.
      if (!this.hangs && failure?.cause !== 'lock') return;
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
