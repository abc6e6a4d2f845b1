import type { PublishedTopology } from '../../domain/switchover.js';
import { anyChanged, type Latest } from '../../util/latest.js';
import type { Service } from '../../util/service-group.js';
import type { RouteState } from '../route-applier.js';
import { LOOK_INTERVAL, type EndpointApplier } from './endpoint-applier.js';

export interface ReadOnlyEndpointOptions {
  readonly applier: EndpointApplier;
  readonly routes: Latest<RouteState>;
  readonly topology: Latest<PublishedTopology | undefined>;
}

/** Keeps the read-only endpoint pointed to the healthy standbys. */
export class ReadOnlyEndpoint implements Service {
  readonly name = 'read-only endpoint';
  readonly #options: ReadOnlyEndpointOptions;

  constructor(options: ReadOnlyEndpointOptions) {
    this.#options = options;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { applier, routes, topology } = this.#options;
    while (!signal.aborted) {
      const next = anyChanged([routes, topology], signal, LOOK_INTERVAL);
      await applier.reporting(() => applier.apply(signal), signal);
      await next;
    }
  }
}
