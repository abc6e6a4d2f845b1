import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Server } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/clock.js';
import type { View } from './decide.js';

/** pgcm restarts PostgreSQL within seconds. An administrator who is paged should still find the reason. */
const SHOWN_FOR: Milliseconds = 3_600_000;

export interface DeathsOptions {
  readonly server: Pick<Server, 'whyDied'>;
  readonly log: Log;
}

/** Keeps PostgreSQL's own explanation of its last crash, for the report of this member. */
export class Deaths {
  readonly #options: DeathsOptions;
  #last: { readonly why: string; readonly at: Milliseconds; readonly time: string } | undefined;
  #isStopped = false;
  #isBack = true;

  constructor(options: DeathsOptions) {
    this.#options = options;
  }

  /** Why PostgreSQL died, as long as it accepts no connections. */
  get current(): string | undefined {
    return this.#isBack ? undefined : this.#last?.why;
  }

  /** When and why PostgreSQL died, if it is back, and the crash was not long ago. */
  get recent(): string | undefined {
    const last = this.#last;
    return this.#isBack && last && monotonic() - last.at < SHOWN_FOR
      ? `At ${last.time}, ${last.why}`
      : undefined;
  }

  async note(state: View['local'], signal: AbortSignal): Promise<void> {
    const hasStopped = state === 'stopped' && !this.#isStopped;
    this.#isStopped = state === 'stopped';
    if (state === 'standby' || state === 'primary') this.#isBack = true;
    if (!hasStopped) return;
    // A log that cannot be read must not prevent the next start.
    const why = await this.#options.server.whyDied(signal).catch(() => undefined);
    if (why === undefined) return;
    this.#last = { why, at: monotonic(), time: new Date().toISOString().replace(/\.\d+/, '') };
    this.#isBack = false;
    this.#options.log.warn(events.postgresWarning, {}, why);
  }
}
