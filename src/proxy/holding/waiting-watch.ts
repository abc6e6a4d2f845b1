import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import { anyChanged, type Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import type { WaitingClients } from '../../util/tasks/waiting-clients.js';
import type { RouteState } from '../routing/route-applier.js';

export interface WaitingSigns {
  readonly pausing: Latest<boolean>;
  readonly routes: Latest<RouteState>;
  readonly topology: Latest<PublishedTopology | undefined>;
}

/** Feeds the proxy's signal. Even in a long pause, the clients come first again when there is a new primary. */
export function waitingWatch(clients: WaitingClients, { pausing, routes, topology }: WaitingSigns): Service {
  // The topology and the route name a new primary in either order.
  const primary = (): string =>
    [topology.value?.primary.name, routes.value.kind === 'waiting' ? '' : routes.value.route.address].join();
  return {
    name: 'noticing waiting clients',
    async run(signal) {
      do clients.see(pausing.value ? primary() : undefined);
      while ((await anyChanged([pausing, routes, topology], signal)) !== 'aborted');
    },
  };
}
