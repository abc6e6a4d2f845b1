import type { Bouncer } from '../../domain/routing/bouncer.js';
import { waitSettings } from '../../domain/routing/wait-limits.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline, sleep } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';

/** 0 means never. A setting that this PgBouncer lacks is left out. */
const NO_LIMITS = Object.fromEntries(waitSettings.map((name) => [name, '0']));

/** Somebody else's RELOAD brings the old values back. */
const INTERVAL: Milliseconds = 2_000;

const FIRST_DELAY: Milliseconds = 500;

/** The clients that have waited must be served before the limits apply again. */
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
    return this.#onAll(
      (bouncer, signal) => bouncer.connections?.reconnect(undefined, signal) ?? Promise.resolve(),
    );
  }

  async run(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      // Limits that could not be restored are tried again.
      if (!this.isOn.value && !this.#isLifted) await this.isOn.changed(undefined, signal);
      // Beside the PAUSE, each command would need a login of its own, and that would delay the pause.
      await sleep(FIRST_DELAY, signal);
      while (this.isOn.value && !(signal as { aborted: boolean }).aborted) {
        await this.#onAll(({ overrides }, on) => overrides.declare('outage', NO_LIMITS, on));
        await this.isOn.changed(INTERVAL, signal);
      }
      if (this.#isLifted && !this.isOn.value) await this.isOn.changed(AFTERWARDS, signal);
      if (!this.isOn.value) await this.#restore();
    }
    await this.#restore();
  }

  get #isLifted(): boolean {
    return this.#bouncers().some(({ overrides }) => overrides.stateOf('outage') !== 'none');
  }

  #restore(): Promise<void> {
    return this.#onAll(({ overrides }, signal) => overrides.withdraw('outage', signal));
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
