import type { Address } from '../domain/address.js';
import type { Bouncer } from '../domain/bouncer.js';
import { hasCode } from '../domain/errors.js';
import type { NodeApi, PauseOrder } from '../domain/node-api.js';
import type { Milliseconds } from '../domain/time.js';

/** The part of `pgcm supervise` that pauses PgBouncer on hosts without a `pgcm proxy`. */
export interface LocalPauser {
  readonly paused: boolean;
  pause(order: PauseOrder, primary: Address | undefined, signal: AbortSignal): Promise<void>;
  resume(target: Address | undefined, timeout: Milliseconds, signal: AbortSignal): Promise<void>;
}

export interface LocalBouncersOptions {
  /** A client for the control socket of this node's `pgcm proxy`. */
  readonly proxy: Pick<NodeApi, 'healthCheck' | 'pause' | 'resume'>;
  /** Pauses and resumes the PgBouncers directly, without the proxy. */
  readonly keeper: LocalPauser;
  readonly bouncers: readonly Bouncer[];
  /** The published address of the primary. */
  readonly primary: () => Address | undefined;
}

/** How long a proxy may take to answer a health check. This includes the time it needs to check its PgBouncers. */
const PROXY_TIMEOUT: Milliseconds = 2_000;

/**
 * The PgBouncers on this node. If a `pgcm proxy` runs on this node, the proxy pauses and resumes them. Otherwise `pgcm
 * supervise` does.
 */
export class LocalBouncers {
  readonly #options: LocalBouncersOptions;

  constructor(options: LocalBouncersOptions) {
    this.#options = options;
  }

  get all(): readonly Bouncer[] {
    return this.#options.bouncers;
  }

  get primary(): Address | undefined {
    return this.#options.primary();
  }

  /**
   * @throws PgcmError with the code `timed-out` if a transaction stays open too long. In that case, no PgBouncer stays
   * paused.
   */
  async pause(order: PauseOrder, signal: AbortSignal): Promise<void> {
    const { proxy, keeper } = this.#options;
    const done = await tryProxy(() => proxy.pause(order, undefined, signal));
    if (!done) await keeper.pause(order, this.primary, signal);
  }

  /** @throws PgcmError with the code `refused` if the PgBouncers do not point to `target` within `timeout` */
  async resume(target: Address | undefined, timeout: Milliseconds, signal: AbortSignal): Promise<void> {
    const { proxy, keeper } = this.#options;
    // If the proxy was not running when the pause began, `keeper` paused the PgBouncers directly. End that pause first.
    // Otherwise, `keeper` would pause the PgBouncers again after the proxy has resumed them.
    if (keeper.paused) await keeper.resume(target, timeout, signal);
    const done = await tryProxy(() => proxy.resume(target, timeout, undefined, signal));
    // PgBouncer may be paused even if `keeper.paused` is false, because a restart of `pgcm supervise` resets this flag.
    if (!done) await keeper.resume(target, timeout, signal);
  }

  /** The id of the proxy on this node, or empty if none runs. @throws PgcmError if the proxy does not answer in time */
  async proxyId(signal: AbortSignal): Promise<string> {
    let id = '';
    await tryProxy(async () => {
      id = (await this.#options.proxy.healthCheck(PROXY_TIMEOUT, signal)).node;
    });
    return id;
  }
}

/**
 * Sends a request to the proxy. Throws if the proxy hangs or refuses, because `pgcm supervise` must not bypass the
 * proxy in these cases.
 * @returns false if the request fails with one of these error codes. The caller may then talk to PgBouncer directly.
 * - `unavailable`: no proxy is listening, or the proxy cannot reach PgBouncer.
 * - `unsupported`: the proxy does not know the request.
 */
async function tryProxy(ask: () => Promise<void>): Promise<boolean> {
  try {
    await ask();
    return true;
  } catch (error) {
    if (hasCode(error, 'unavailable', 'unsupported')) return false;
    throw error;
  }
}
