import { SPARE_BACKEND } from '../domain/routing/readers.js';
import type { Milliseconds } from '../domain/time.js';
import { CarryObstacle } from './obstacle.js';
import type { RelayOrders } from './orders.js';
import { readLogin, type CarriedState } from './state/read-state.js';
import { restoreState } from './state/restore-state.js';
import { Backend } from './wire/backend.js';
import { connectTo, isSameTarget, startupFor, type RelayTarget } from './wire/connect.js';
import { frame } from './wire/frames.js';
import type { FirstLogin } from './wire/login.js';

export const LOGIN_TIMEOUT: Milliseconds = 15_000;

/** A server that starts, stops or is full may take the login later. */
const TRANSIENT = /^(?:|57...|53...|08...)$/;

export interface Arrival {
  readonly backend: Backend;
  readonly hasUnnamed: boolean;
}

/** Makes the further backends of one session. */
export class Carrier {
  /** What `readLogin` has found on the first backend. */
  defaults = '';
  readonly #login: FirstLogin;
  #spare: { server: RelayTarget; backend: Promise<Backend>; stop: AbortController } | undefined;

  constructor(login: FirstLogin) {
    this.#login = login;
  }

  /** Logs in ahead of a move. @throws CarryObstacle */
  async prepare(server: RelayTarget, orders: RelayOrders): Promise<void> {
    this.keepOnly([server]);
    const stop = new AbortController();
    this.#spare ??= { server, stop, backend: this.#logIn(server, orders, stop.signal, SPARE_BACKEND) };
    await this.#spare.backend;
  }

  keepOnly(servers: readonly RelayTarget[]): void {
    const spare = this.#spare;
    if (spare === undefined || servers.some((one) => isSameTarget(one, spare.server))) return;
    this.#spare = undefined;
    spare.stop.abort();
    spare.backend.then(
      (backend) => backend.close(),
      () => undefined,
    );
  }

  /** @throws CarryObstacle `server-lost` if a later attempt may work */
  async carry(
    state: CarriedState,
    server: RelayTarget,
    orders: RelayOrders,
    signal: AbortSignal,
  ): Promise<Arrival> {
    this.keepOnly([server]);
    const spare = this.#spare;
    this.#spare = undefined;
    let backend: Backend | undefined;
    const abort = (): void => {
      spare?.stop.abort();
      backend?.socket.destroy();
    };
    signal.addEventListener('abort', abort);
    try {
      // The early login may have failed only because the standby had not yet replayed a change.
      backend = await spare?.backend.catch(() => undefined);
      if (backend?.isOpen !== true) backend = await this.#logIn(server, orders, signal);
      return { backend, hasUnnamed: await restoreState(backend, state, orders.needsPrimary) };
    } catch (error) {
      backend?.close();
      throw error;
    } finally {
      signal.removeEventListener('abort', abort);
    }
  }

  async #logIn(server: RelayTarget, orders: RelayOrders, stop: AbortSignal, mark?: string): Promise<Backend> {
    const authenticate = await this.#login.again(orders.secrets.get(this.#login.user));
    const signal = AbortSignal.any([stop, AbortSignal.timeout(LOGIN_TIMEOUT)]);
    const socket = await connectTo(server, orders.tls, signal).catch((error: unknown) => {
      throw new CarryObstacle('server-lost', (error as NodeJS.ErrnoException).code);
    });
    const backend = new Backend(socket, server);
    const abort = (): void => void socket.destroy();
    signal.addEventListener('abort', abort);
    try {
      backend.borrow();
      await backend.ask([startupFor(server, this.#login.startup)], authenticate);
      if ((await readLogin(backend)).defaults !== this.defaults) throw new CarryObstacle('login-defaults');
      if (mark !== undefined) await backend.ask([frame('Q', mark)]);
      return backend;
    } catch (error) {
      socket.destroy();
      const code = backend.farewell?.code ?? '';
      throw TRANSIENT.test(code) ? error : new CarryObstacle('login', code);
    } finally {
      signal.removeEventListener('abort', abort);
    }
  }
}
