import type { Bouncer } from '../../domain/routing/bouncer.js';
import type { Endpoint, SessionControl } from '../../domain/routing/endpoints.js';
import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import type { Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import { EndpointApplier, type EndpointApplierOptions } from './endpoint-applier.js';
import { ReadOnlyEndpoint } from './read-only-endpoint.js';
import { SessionEndpoint, type SessionEndpointOptions } from './session-endpoint.js';
import type { WaitingClients } from '../../util/tasks/waiting-clients.js';
import type { RouteViews } from '../routing/route-views.js';

export interface EndpointParts {
  readonly session?: (Endpoint & { readonly control: SessionControl }) | undefined;
  readonly readOnly?: Endpoint | undefined;
}

export interface EndpointSurroundings
  extends
    Omit<EndpointApplierOptions, 'endpoint'>,
    Pick<SessionEndpointOptions, 'pausing' | 'ready' | 'isRestarting'> {
  readonly waitingClients: WaitingClients;
  readonly views: Pick<RouteViews, 'of' | 'lastLost'>;
  readonly topology: Latest<PublishedTopology | undefined>;
  readonly outage?: Latest<boolean>;
}

export interface Endpoints {
  readonly services: readonly Service[];
  readonly bouncers: readonly Bouncer[];
  readonly appliers: readonly EndpointApplier[];
  readonly session: SessionEndpoint | undefined;
  readonly readOnly: ReadOnlyEndpoint | undefined;
}

/** Creates the parts of `pgcm proxy` that serve the session endpoint and the read-only endpoint. */
export function endpoints(parts: EndpointParts, around: EndpointSurroundings): Endpoints {
  const appliers: EndpointApplier[] = [];
  const applierOf = (endpoint: Endpoint): EndpointApplier => {
    const applier = new EndpointApplier({ ...around, endpoint });
    appliers.push(applier);
    return applier;
  };
  const session =
    parts.session && new SessionEndpoint({ ...around, ...parts.session, applier: applierOf(parts.session) });
  const readOnly =
    parts.readOnly &&
    new ReadOnlyEndpoint({ ...around, ...parts.readOnly, applier: applierOf(parts.readOnly) });
  return {
    services: [session, readOnly].filter((service) => service !== undefined),
    bouncers: [parts.session?.bouncer, parts.readOnly?.bouncer].filter((bouncer) => bouncer !== undefined),
    appliers,
    session,
    readOnly,
  };
}
