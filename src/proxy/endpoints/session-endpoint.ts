import type { Bouncer } from '../../domain/routing/bouncer.js';
import type { SessionControl } from '../../domain/routing/endpoints.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { anyChanged, Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import type { RouteState } from '../routing/route-applier.js';
import type { EndpointApplier } from './endpoint-applier.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { nextBeat, untilBeat } from '../../util/time/beat.js';

export interface SessionEndpointOptions {
  readonly applier: EndpointApplier;
  readonly bouncer: Pick<Bouncer, 'resume' | 'finishResume'>;
  readonly control: SessionControl;
  readonly routes: Latest<RouteState>;
  /** Whether the pooled clients are paused or held, or are about to be. */
  readonly pausing: Latest<boolean>;
  /** Resolves when the proxy knows whether a switchover needs a pause that an earlier process has left. */
  readonly ready: (signal: AbortSignal) => Promise<unknown>;
  /** Whether another process follows this one at once. Paused clients are then left to it. */
  readonly isRestarting?: (() => boolean) | undefined;
  readonly log: Log;
}

type Phase = 'open' | 'held' | 'closing';

const INTERVALS: Readonly<Record<Phase, Milliseconds>> = {
  open: proxyRounds.endpoints,
  held: 250,
  closing: 10,
};

/** How long the pooled clients may wait for the session endpoint, whose PgBouncer may hang. */
const PATIENCE: Milliseconds = 300;

/** How long new sessions wait if PgBouncer does not take the address of a new primary. */
const LONGEST_DELAY: Milliseconds = 30_000;

/**
 * Lets the session endpoint follow the pooled one. While pooled clients wait, so do new sessions, and those of the relay.
 * The others go on until the primary has changed, or until a switchover is certain to move it and calls `close`.
 */
export class SessionEndpoint implements Service {
  readonly name = 'session endpoint';
  /** The process ids of the backends of the sessions. */
  readonly sessions = new Latest<readonly number[]>([]);
  /** The part of `sessions` that the relay carries. */
  readonly carried = new Latest<readonly number[]>([]);
  readonly #options: SessionEndpointOptions;
  readonly #closeAsked = new Latest(false);
  /** The phase that the last round has worked on, whether it succeeded or not. */
  readonly #handled = new Latest<Phase>('open');
  /** What PgBouncer was last told. An earlier process may have left it paused. */
  #told: Phase = 'held';
  #pausedAt: Milliseconds = monotonic();
  #countAt: Milliseconds = nextBeat(proxyRounds.sessions);
  /** False until the first RELOAD. That one must not close sessions, because the primary is normally still the same. */
  #hasFollowed = false;

  constructor(options: SessionEndpointOptions) {
    this.#options = options;
  }

  /** Waits briefly until new sessions wait. `sessions` is then complete. Never throws. */
  untilHeld(signal: AbortSignal): Promise<void> {
    return this.#until((phase) => phase !== 'open', signal);
  }

  /** Closes each session at the end of its transaction. Returns once this has begun. Never throws. */
  close(signal: AbortSignal): Promise<void> {
    if (!this.#options.pausing.value) return Promise.resolve();
    this.#closeAsked.set(true);
    return this.#until((phase) => phase === 'closing', signal);
  }

  async #until(isReached: (phase: Phase) => boolean, signal: AbortSignal): Promise<void> {
    const end = monotonic() + PATIENCE;
    while (!isReached(this.#handled.value)) {
      if ((await this.#handled.changed(Math.max(0, end - monotonic()), signal)) !== 'changed') return;
    }
  }

  async run(signal: AbortSignal): Promise<void> {
    const { applier, routes, pausing, ready } = this.#options;
    const inputs = [routes, pausing, this.#closeAsked];
    await anyReady(ready(signal), pausing, signal);
    while (!signal.aborted) {
      if (!pausing.value && this.#closeAsked.value) this.#closeAsked.set(false);
      const before = inputs.map(({ value }) => value);
      const phase = this.#closeAsked.value ? 'closing' : pausing.value ? 'held' : 'open';
      let interval = INTERVALS[phase === 'open' ? 'open' : 'held'];
      await applier.reporting(async () => {
        if (phase === 'open') await this.#open(signal);
        else if (await this.#hold(phase, signal)) interval = INTERVALS.closing;
      }, signal);
      const found = await this.#options.control.sessions(signal).catch(() => undefined);
      this.carried.set(found?.carried ?? []);
      this.sessions.set([...(found?.direct ?? []), ...this.carried.value]);
      // A switchover waits until the relay has read the last one.
      if (phase !== 'open' && this.carried.value.length > 0) interval = INTERVALS.closing;
      this.#handled.set(phase);
      if (inputs.every(({ value }, at) => value === before[at]))
        await anyChanged(inputs, signal, phase === 'open' ? untilBeat(interval) : interval);
    }
    if (pausing.value && this.#options.isRestarting?.() === true) return;
    const never = new AbortController().signal;
    if (this.#told !== 'open') await applier.reporting(() => this.#resume(never), never);
    await applier.reporting(async () => this.#options.bouncer.finishResume?.(never), never);
  }

  /** @returns whether sessions are still being closed */
  async #hold(phase: Exclude<Phase, 'open'>, signal: AbortSignal): Promise<boolean> {
    const { control, log } = this.#options;
    this.#pausedAt = monotonic();
    if (this.#told === 'open') this.#told = 'held';
    if (this.#told === 'closing' && (await control.continueClosing(signal))) return true;
    // Repeat the PAUSE in every round, because PgBouncer may have restarted.
    await control.hold(signal);
    if (phase === 'held' || this.#told === 'closing') return false;
    this.#told = 'closing';
    await control.beginClosing(signal);
    log.info(events.sessionsClose, { sessions: this.sessions.value.length });
    return true;
  }

  async #open(signal: AbortSignal): Promise<void> {
    const { applier } = this.#options;
    try {
      await this.#follow(signal);
    } catch (error) {
      const mayResume = !applier.isBehind || monotonic() - this.#pausedAt > LONGEST_DELAY;
      if (mayResume && this.#told !== 'open') await this.#resume(signal);
      throw error;
    }
    if (this.#told !== 'open') await this.#resume(signal);
    // Only an endpoint without sessions can do with the slow round.
    if (this.sessions.value.length === 0 && monotonic() < this.#countAt) return;
    this.#countAt = nextBeat(proxyRounds.sessions);
    applier.reportFull(await this.#options.control.fullAt(signal));
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const { applier, control } = this.#options;
    const isMoving = applier.isBehind;
    // A RELOAD would hide the pool mode that a closing has left. But PgBouncer cannot start without its file.
    await control.endClosing(signal).catch(() => undefined);
    await applier.apply(signal);
    if (isMoving && this.#hasFollowed) await control.closeOutdated(signal);
    this.#hasFollowed ||= isMoving;
  }

  async #resume(signal: AbortSignal): Promise<void> {
    await this.#options.control.endClosing(signal);
    await this.#options.bouncer.resume(signal);
    this.#told = 'open';
  }
}

async function anyReady(
  ready: Promise<unknown>,
  pausing: Latest<boolean>,
  signal: AbortSignal,
): Promise<void> {
  const done = new AbortController();
  await Promise.race([ready, pausing.changed(undefined, AbortSignal.any([signal, done.signal]))]);
  done.abort();
}
