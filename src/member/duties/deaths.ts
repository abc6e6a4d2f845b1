import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Server } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { View } from '../decide/decide.js';
import { reported } from '../../domain/problems/members/reports.js';
import { foreign, type Problem } from '../../domain/problems/problem.js';

/** pgcm restarts PostgreSQL within seconds. An administrator who is paged should still find the reason. */
const SHOWN_FOR: Milliseconds = 3_600_000;

/** A server that dies in its replay can start and die between two looks. So the log of a stopped one is read again. */
const READ_INTERVAL: Milliseconds = 1_000;

/** A server that has died twice within this time is back only when it has run for as long. */
const STEADY: Milliseconds = 30_000;

export interface DeathsOptions {
  readonly server: Pick<Server, 'whyDied'>;
  readonly log: Log;
}

/** Keeps PostgreSQL's own explanation of its last crash, for the report of this member. */
export class Deaths {
  readonly #options: DeathsOptions;
  #last: { readonly why: string; readonly at: Milliseconds; readonly time: string } | undefined;
  /** When the log was read, if the server has not been seen running since. */
  #readAt: Milliseconds | undefined;
  #backAt: Milliseconds = 0;
  #isBack = true;

  constructor(options: DeathsOptions) {
    this.#options = options;
  }

  /** Why PostgreSQL died, as long as it accepts no connections, or keeps dying. */
  get current(): Problem | undefined {
    if (this.#isBack || this.#last === undefined) return undefined;
    return reported('postgres-died', [], { error: foreign(this.#last.why) });
  }

  /** When and why PostgreSQL died, if it is back, and the crash was not long ago. */
  get recent(): string | undefined {
    const last = this.#last;
    return this.#isBack && last && monotonic() - last.at < SHOWN_FOR
      ? `At ${last.time}, ${last.why}`
      : undefined;
  }

  async note(state: View['local'], signal: AbortSignal): Promise<void> {
    const now = monotonic();
    if (state === 'standby' || state === 'primary') this.#isBack ||= now >= this.#backAt;
    if (state !== 'stopped') {
      this.#readAt = undefined;
      return;
    }
    if (this.#readAt !== undefined && now - this.#readAt < READ_INTERVAL) return;
    const isNew = this.#readAt === undefined;
    this.#readAt = now;
    // A log that cannot be read must not prevent the next start.
    const why = await this.#options.server.whyDied(signal).catch(() => undefined);
    if (why === undefined || (!isNew && !this.#isBack && why === this.#last?.why)) return;
    this.#backAt = this.#last !== undefined && now - this.#last.at < STEADY ? now + STEADY : 0;
    this.#last = { why, at: now, time: new Date().toISOString().replace(/\.\d+/, '') };
    this.#isBack = false;
    this.#options.log.warn(events.postgresWarning, {}, why);
  }
}
