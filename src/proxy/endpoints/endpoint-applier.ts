import type { Address } from '../../domain/address.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import type { Endpoint, EndpointState } from '../../domain/routing/endpoints.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { Latest } from '../../util/tasks/latest.js';
import { BouncerReloader, type WrittenRoute } from '../routing/bouncer-reloader.js';
import type { RouteState } from '../routing/route-applier.js';
import type { RouteViews } from '../routing/route-views.js';

export interface EndpointApplierOptions {
  readonly endpoint: Endpoint;
  readonly routes: Latest<RouteState>;
  readonly views: Pick<RouteViews, 'of'>;
  readonly log: Log;
}

/**
 * Keeps the PgBouncer of one endpoint in line with the route. This is separate from `RouteApplier`, so that a problem
 * with an endpoint never delays the pooled clients.
 */
export class EndpointApplier {
  readonly state: Latest<EndpointState>;
  /** When the last round has ended. While PgBouncer hangs, `state` has no error yet. */
  checkedAt: Milliseconds | undefined;
  readonly #options: EndpointApplierOptions;
  readonly #reloader: BouncerReloader;
  #written: WrittenRoute | undefined;
  #applied: Address | undefined;

  constructor(options: EndpointApplierOptions) {
    this.#options = options;
    this.#reloader = new BouncerReloader(options.endpoint.bouncer);
    this.state = new Latest<EndpointState>({ name: options.endpoint.name, error: '' });
  }

  get hasApplied(): boolean {
    return this.#applied !== undefined;
  }

  /** Whether there is a primary that PgBouncer has not been told about. */
  get isBehind(): boolean {
    return this.#wanted !== this.#applied;
  }

  /** The pooled PgBouncer comes first. While it is being updated, the endpoint stays as it is. */
  get #wanted(): Address | undefined {
    const { value } = this.#options.routes;
    return value.kind === 'applied' || value.kind === 'failing' ? value.route.address : this.#applied;
  }

  /** Writes the configuration file and reloads PgBouncer, as far as needed. @throws PgcmError */
  async apply(signal: AbortSignal): Promise<void> {
    const address = this.#wanted;
    if (address === undefined) return;
    const { endpoint, views } = this.#options;
    const view = views.of(address);
    if (this.#written?.address !== address || !(await endpoint.config.isCurrent(view, signal))) {
      const { outcome, leads } = await endpoint.config.write(view, signal);
      const version = (this.#written?.version ?? 0) + (outcome === 'written' ? 1 : 0);
      this.#written = { address, leads, version, mayLeadNowhere: endpoint.name === 'read-only' };
    }
    await this.#reloader.update(this.#written, signal);
    this.#applied = address;
  }

  reportFull(fullAt: number | undefined): void {
    const { name, error, fullAt: before } = this.state.value;
    if (fullAt !== before) this.state.set({ name, error, ...(fullAt === undefined ? {} : { fullAt }) });
  }

  /** Runs one round of work on this endpoint. An error is logged once, and is published until a round succeeds. */
  async reporting(work: () => Promise<void>, signal: AbortSignal): Promise<void> {
    const error = await work().then(() => '', describeError);
    this.checkedAt = monotonic();
    const { endpoint, log } = this.#options;
    if (signal.aborted || error === this.state.value.error) return;
    if (error !== '') log.error(events.pgbouncerError, { endpoint: endpoint.name, error });
    this.state.set({ name: endpoint.name, error });
  }
}
