import type { Bouncer } from '../../domain/routing/bouncer.js';
import type { Wishes } from '../../domain/routing/overrides.js';
import { waitSettings } from '../../domain/routing/wait-limits.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { runWithDeadline, sleep } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';

/** 0 means never. A setting that this PgBouncer lacks is left out. */
const lifted = (names: readonly string[]): Wishes => Object.fromEntries(names.map((name) => [name, '0']));

const OWNERS = ['outage', 'after-outage'] as const;

/** Somebody else's RELOAD brings the old values back. */
const INTERVAL: Milliseconds = 2_000;

const FIRST_DELAY: Milliseconds = 500;

/** For this long after the pause, no other owner may lower a limit either. */
const AFTERWARDS: Milliseconds = 5_000;

const TIMEOUT: Milliseconds = 2_000;

/** A pause in which all members stop, and may return with another version. PgBouncer's own limits must not end it. */
export class Outage implements Service {
  readonly name = 'long pauses';
  readonly isOn = new Latest(false);
  readonly #bouncers: () => readonly Bouncer[];
  readonly #log: Log;
  readonly #problems = new LogOnce();

  constructor(bouncers: () => readonly Bouncer[], log: Log) {
    this.#bouncers = bouncers;
    this.#log = log;
  }

  /** Without this, PgBouncer would tell new clients the old server_version. Call it right before the RESUME. */
  forgetServers(): Promise<void> {
    return this.#onAll((bouncer, signal) => bouncer.connections?.reconnect(signal) ?? Promise.resolve());
  }

  async run(signal: AbortSignal): Promise<void> {
    const goesOn = (isOn: boolean): boolean => this.isOn.value === isOn && !signal.aborted;
    while (!signal.aborted) {
      if (!this.isOn.value) await this.isOn.changed(undefined, signal);
      // Beside the PAUSE, each command would need a login of its own, and that would delay the pause.
      await sleep(FIRST_DELAY, signal);
      while (goesOn(true)) {
        await this.#onAll(({ overrides }, on) => overrides.declare('outage', lifted(waitSettings), on));
        await this.isOn.changed(INTERVAL, signal);
      }
      const ended = monotonic();
      // Limits that could not be restored are tried again.
      for (let delay = AFTERWARDS; goesOn(false) && this.#bouncers().some(isLifted); delay = INTERVAL) {
        await this.isOn.changed(delay, signal);
        if (goesOn(false))
          await this.#onAll((bouncer, on) => restoreLimits(bouncer, monotonic() - ended, on));
      }
    }
    await this.#onAll(async ({ overrides }, on) => {
      for (const owner of OWNERS) await overrides.withdraw(owner, on);
    });
  }

  async #onAll(work: (bouncer: Bouncer, signal: AbortSignal) => Promise<void>): Promise<void> {
    const onOne = async (bouncer: Bouncer): Promise<void> => {
      const { name } = bouncer;
      const bounded = (): Promise<void> =>
        runWithDeadline(`a command on ${name}`, TIMEOUT, new AbortController().signal, (on) =>
          work(bouncer, on),
        );
      const report = (error: string): void => this.#log.warn(events.pgbouncerError, { bouncer: name, error });
      await this.#problems.attempt(name, bounded, report);
    };
    await Promise.all(this.#bouncers().map(onOne));
  }
}

function isLifted({ overrides }: Bouncer): boolean {
  return OWNERS.some((owner) => overrides.stateOf(owner) !== 'none');
}

/**
 * PgBouncer counts the pause towards the limits of each statement that has waited in it. So a limit returns only when
 * its own length has passed since the pause. It cannot have expired for a later statement by then.
 */
async function restoreLimits(bouncer: Bouncer, sincePause: Milliseconds, signal: AbortSignal): Promise<void> {
  if (!isLifted(bouncer)) return;
  const { overrides } = bouncer;
  const { usual } = await overrides.read(signal);
  const longer = waitSettings.filter((name) => Number(usual.get(name)) * 1_000 > sincePause);
  await overrides.declare('after-outage', lifted(longer), signal);
  await overrides.withdraw('outage', signal);
}
