import type { Address } from '../domain/address.js';
import type { Bouncer } from '../domain/routing/bouncer.js';
import { describeError } from '../domain/errors.js';
import type { NodeHealth, NodeService, PauseOrder } from '../domain/cluster/node-api.js';
import type { Limit, Milliseconds } from '../domain/time.js';
import type { PauseManager } from '../adapters/pgbouncer/pausing/pause-manager.js';
import { runWithDeadline } from '../util/time/deadline.js';

export interface ControlOptions {
  /** The value of the option `proxy-id`. */
  readonly id: string;
  readonly bouncers: readonly Bouncer[];
  readonly pauses: Pick<PauseManager, 'pause' | 'resume'>;
  readonly primary: () => Address | undefined;
  /** How long a health check waits for each PgBouncer. */
  readonly timeout: Limit;
}

/**
 * Handles the requests that the local `pgcm supervise` forwards to the proxy's unix socket. This class needs no
 * permission checks, because only the proxy's system user and group can connect to the socket. Also, `pgcm supervise`
 * has already checked that the original caller is allowed to pause clients.
 */
export class ProxyControl implements Pick<NodeService, 'healthCheck' | 'pause' | 'resume'> {
  readonly #options: ControlOptions;

  constructor(options: ControlOptions) {
    this.#options = options;
  }

  async healthCheck(signal: AbortSignal): Promise<NodeHealth> {
    const { id, bouncers, timeout } = this.#options;
    const asked = await Promise.allSettled(
      bouncers.map((bouncer) =>
        runWithDeadline(`SHOW DATABASES on ${bouncer.name}`, timeout, signal, (on) => bouncer.databases(on)),
      ),
    );
    const problems = asked.flatMap((one) => (one.status === 'rejected' ? [describeError(one.reason)] : []));
    const healthy = problems.length === 0;
    return { healthy, node: id, parts: [{ part: 'pgbouncer', healthy, message: problems.join('; ') }] };
  }

  async pause(order: PauseOrder, _mandate: unknown, signal: AbortSignal): Promise<void> {
    const { pauses, primary } = this.#options;
    await pauses.pause(order, primary(), signal);
  }

  async resume(
    target: Address | undefined,
    timeout: Milliseconds,
    _mandate: unknown,
    signal: AbortSignal,
  ): Promise<void> {
    await this.#options.pauses.resume(target, timeout, signal);
  }
}
