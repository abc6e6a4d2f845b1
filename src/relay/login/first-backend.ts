import { once } from 'node:events';
import type { Milliseconds } from '../../domain/time.js';
import { sleep } from '../../util/time/deadline.js';
import { LOGIN_TIMEOUT } from '../carrier.js';
import type { RelayOrders } from '../orders.js';
import { Backend } from '../wire/backend.js';
import { connectTo, isSameTarget, startupFor, UntrustedServer, type RelayTarget } from '../wire/connect.js';
import { frame } from '../wire/frames.js';
import type { Authenticator } from '../wire/login.js';
import type { LoginDesk } from './desk.js';
import { CANNOT_CONNECT_NOW, LoginRefusal, unreachable } from './refusal.js';

const RETRY: Milliseconds = 100;
const EXIT_TIMEOUT: Milliseconds = 2_000;

export interface LoginHome {
  readonly orders: RelayOrders;
  readonly isPaused: boolean;
  readonly logins: LoginDesk;
}

/** The backend of a session that has sent no statement yet. It has no state, so another one can always replace it. */
export class FirstBackend {
  readonly #id: number;
  readonly #home: LoginHome;
  readonly #closed: AbortSignal;
  #current: { readonly backend: Backend; readonly startup: Buffer } | undefined;
  #attempt: { readonly server: RelayTarget; readonly stop: AbortController } | undefined;
  #wake = (): void => undefined;

  constructor(id: number, home: LoginHome, closed: AbortSignal) {
    this.#id = id;
    this.#home = home;
    this.#closed = closed;
    closed.addEventListener('abort', () => {
      this.#attempt?.stop.abort();
      this.#wake();
    });
  }

  /** Undefined if it has ended, or if its server is no longer wanted. */
  get backend(): Backend | undefined {
    const backend = this.#current?.backend;
    return backend?.isOpen === true && this.#isServed(backend.server) ? backend : undefined;
  }

  /** `backend`, if it has logged in with this message. */
  with(startup: Buffer): Backend | undefined {
    return this.#current?.startup.equals(startup) === true ? this.backend : undefined;
  }

  /** Acts on the current orders. */
  follow(): void {
    if (this.#attempt !== undefined && !this.#isServed(this.#attempt.server)) this.#attempt.stop.abort();
    this.#wake();
  }

  /**
   * Runs `work` when the relay has a server and no pause. Repeats it while a move explains its failure.
   * @throws LoginRefusal, or the reason of the signal `closed`
   */
  async patiently<T>(work: (server: RelayTarget, signal: AbortSignal) => Promise<T>): Promise<T> {
    for (;;) {
      this.#closed.throwIfAborted();
      const { servers } = this.#home.orders;
      const server = this.backend?.server ?? servers[this.#id % servers.length];
      if (server === undefined || this.#home.isPaused) {
        await new Promise<void>((resolve) => (this.#wake = resolve));
        continue;
      }
      const stop = new AbortController();
      stop.signal.addEventListener('abort', () => this.#current?.backend.socket.destroy());
      this.#attempt = { server, stop };
      try {
        return await work(server, stop.signal);
      } catch (error) {
        await this.drop();
        const isMoving = this.#isMoving(server);
        if (!(error instanceof LoginRefusal && (stop.signal.aborted || (error.isTransient && isMoving))))
          throw error;
        await sleep(RETRY, stop.signal);
      } finally {
        this.#attempt = undefined;
      }
    }
  }

  /** Replaces the backend. @throws LoginRefusal */
  async logIn(
    server: RelayTarget,
    startup: Buffer,
    stop: AbortSignal,
    authenticator: (backend: Backend) => Authenticator,
  ): Promise<Backend> {
    await this.drop();
    const { tls, needsPrimary } = this.#home.orders;
    const timeout = AbortSignal.timeout(LOGIN_TIMEOUT);
    const socket = await connectTo(server, tls, AbortSignal.any([stop, timeout])).catch((error: unknown) => {
      throw unreachable(server, error, !(error instanceof UntrustedServer));
    });
    const backend = new Backend(socket, server);
    this.#current = { backend, startup };
    const abort = (): void => void socket.destroy();
    timeout.addEventListener('abort', abort);
    backend.borrow();
    try {
      await backend.ask([startupFor(server, startup)], authenticator(backend));
    } catch (error) {
      throw lossOf(backend, timeout.aborted ? timeout.reason : error);
    } finally {
      timeout.removeEventListener('abort', abort);
    }
    // A route can be outdated, and a former primary would answer with data of any age.
    if (needsPrimary && backend.parameters.get('in_hot_standby') === 'on') {
      const text = `pgcm finds a standby at ${server.host}, port ${server.port}, where it expects the primary. Run pgcm status`;
      throw new LoginRefusal(CANNOT_CONNECT_NOW, text);
    }
    this.#home.logins.hasServed(server);
    return backend;
  }

  /** PostgreSQL closes the socket when the backend has exited, and no longer counts against any limit. */
  async drop(): Promise<void> {
    const socket = this.#current?.backend.socket;
    this.#current = undefined;
    if (socket === undefined || socket.destroyed) return;
    socket.write(frame('X'));
    await once(socket, 'close', { signal: AbortSignal.timeout(EXIT_TIMEOUT) }).catch(() => socket.destroy());
  }

  /** The backend now belongs to the session. */
  release(): void {
    this.#current = undefined;
  }

  #isMoving(server: RelayTarget): boolean {
    return this.#home.isPaused || this.#home.logins.mayBeStarting(server);
  }

  #isServed(server: RelayTarget): boolean {
    return this.#home.orders.servers.some((one) => isSameTarget(one, server));
  }
}

/** PostgreSQL's own error, if it has sent one. */
export function lossOf({ farewell, server }: Backend, error: unknown): LoginRefusal {
  return farewell === undefined
    ? unreachable(server, error)
    : new LoginRefusal(farewell.code, farewell.message);
}
