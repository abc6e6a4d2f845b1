import type { Bouncer } from '../domain/bouncer.js';
import { describeError } from '../domain/errors.js';
import { events } from '../domain/events.js';
import type { Log } from '../domain/log.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/clock.js';
import { runWithDeadline } from '../util/deadline.js';
import { Latest } from '../util/latest.js';
import { LogOnce } from '../util/log-once.js';
import type { Service } from '../util/service-group.js';

/** With these settings, PgBouncer disconnects a client that waits. 0 means never. */
const LIMITS = ['query_wait_timeout', 'client_login_timeout'] as const;

/** A RELOAD or a restart of PgBouncer brings the old values back. */
const INTERVAL: Milliseconds = 250;

/** The clients that have waited must be served before the limits apply again. */
const AFTERWARDS: Milliseconds = 5_000;

const TIMEOUT: Milliseconds = 500;

/** A pause in which all members stop, and may return with another version. PgBouncer's own limits must not end it. */
export class Outage implements Service {
  readonly name = 'long pauses';
  readonly isOn = new Latest(false);
  readonly #bouncers: () => readonly Bouncer[];
  readonly #log: Log;
  readonly #problems = new LogOnce();
  readonly #usual = new Map<Bouncer, Map<string, string>>();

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
    for (let lastOn = -Infinity; !signal.aborted;) {
      if (this.isOn.value) lastOn = monotonic();
      const isLifted = monotonic() - lastOn < AFTERWARDS;
      await (isLifted ? this.lift() : this.#restore());
      if (isLifted || !this.isOn.value) await this.isOn.changed(isLifted ? INTERVAL : undefined, signal);
    }
    await this.#restore();
  }

  lift(): Promise<void> {
    return this.#onAll(async (bouncer, signal) => {
      const usual = this.#usual.get(bouncer) ?? new Map<string, string>();
      this.#usual.set(bouncer, usual);
      for (const name of LIMITS) {
        const value = await bouncer.setting(name, signal);
        if (Number(value) === 0) continue;
        usual.set(name, value);
        await bouncer.set(name, '0', signal);
      }
    });
  }

  async #restore(): Promise<void> {
    await this.#onAll(async (bouncer, signal) => {
      for (const [name, value] of this.#usual.get(bouncer) ?? []) await bouncer.set(name, value, signal);
    });
    this.#usual.clear();
  }

  async #onAll(work: (bouncer: Bouncer, signal: AbortSignal) => Promise<void>): Promise<void> {
    const onOne = async (bouncer: Bouncer): Promise<void> => {
      const { name } = bouncer;
      try {
        await runWithDeadline(`a command on ${name}`, TIMEOUT, new AbortController().signal, (on) =>
          work(bouncer, on),
        );
        this.#problems.settle(name);
      } catch (thrown) {
        const error = describeError(thrown);
        if (this.#problems.isNew(name, error))
          this.#log.warn(events.pgbouncerError, { bouncer: name, error });
      }
    };
    await Promise.all(this.#bouncers().map(onOne));
  }
}
