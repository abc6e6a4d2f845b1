import { causeOfState } from '../process/error-causes.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { sqlState } from './connection.js';
import { newClient, type Login, type NewClient } from './login.js';

/** pg_ctl waits 60 s for a shutdown. */
const INTERVAL: Milliseconds = 20_000;

/**
 * A smart shutdown waits for all sessions, and tells none of them. Only a new login shows it. If pgcm runs the server,
 * its member ends pgcm's sessions at once. With other cluster managers, the owner of a kept session needs this check.
 */
export class ShutdownCheck {
  readonly #onShutdown: () => void;
  #dueAt: Milliseconds | undefined;
  #attempt: NewClient | undefined;

  constructor(onShutdown: () => void) {
    this.#onShutdown = onShutdown;
  }

  /** Call this at each use of the session. The login runs in the background, and no other begins while it waits. */
  startIfDue(login: Login): void {
    this.#dueAt ??= monotonic() + INTERVAL;
    if (this.#attempt !== undefined || monotonic() < this.#dueAt) return;
    const attempt = newClient(login);
    this.#attempt = attempt;
    attempt.client.on('error', () => undefined);
    const onResult = (error: unknown): void => {
      if (this.#attempt !== attempt) return;
      this.reset();
      if (causeOfState(sqlState(error) ?? '') === 'not-accepting') this.#onShutdown();
    };
    attempt.connect().then(onResult, onResult);
  }

  /** Call this when another login to the same server has worked. */
  postpone(): void {
    this.#dueAt = monotonic() + INTERVAL;
  }

  /** Call this when the session is closed. */
  reset(): void {
    this.#attempt?.close();
    this.#attempt = undefined;
    this.#dueAt = undefined;
  }
}
