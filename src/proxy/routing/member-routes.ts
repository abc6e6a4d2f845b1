import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import type { RouteReading, RouteStore, TopologyStore } from '../../domain/stores.js';
import { Latest } from '../../util/tasks/latest.js';

interface RouteSources {
  readonly routes: RouteStore;
  readonly topologies: Pick<TopologyStore, 'follow'>;
}

/**
 * The default of route-allow: a proxy follows a route only to a member. A member is in the topology long before it can
 * be promoted, so a new primary never waits for this check. Without a readable topology, every route counts.
 */
export function onlyToMembers({ routes, topologies }: RouteSources): RouteSources {
  const known = new Latest<PublishedTopology | 'unread' | undefined>('unread');
  const judged = (reading: RouteReading): RouteReading => {
    const topology = known.value;
    if (reading.kind !== 'route' || typeof topology !== 'object') return reading;
    const { route, ...rest } = reading;
    if (topology.members.some(({ address }) => address === route.address)) return reading;
    const why = `no member has the address ${route.address}. To allow other addresses, set route-allow`;
    return { ...rest, kind: 'bad', why, revision: route.revision };
  };

  async function follow(pass: (reading: RouteReading) => void, signal: AbortSignal): Promise<void> {
    if (known.value === 'unread' && (await known.changed(undefined, signal)) === 'aborted') return;
    let stopWaiting: (() => void) | undefined;
    // The two keys have a watch each, so a route can arrive before the topology that has its member.
    const passOnceListed = (reading: RouteReading): void => {
      if (judged(reading) === reading) pass(reading);
      else stopWaiting = known.onNext(() => passOnceListed(reading));
    };
    await routes.follow((reading) => {
      stopWaiting?.();
      const verdict = judged(reading);
      if (verdict !== reading) pass(verdict);
      passOnceListed(reading);
    }, signal);
    stopWaiting?.();
  }

  return {
    routes: {
      key: routes.key,
      read: async (signal) => judged(await routes.read(signal)),
      publish: (...given) => routes.publish(...given),
      follow,
    },
    topologies: {
      follow: (onTopology, signal) =>
        topologies.follow((topology) => {
          onTopology(topology);
          known.set(topology);
        }, signal),
    },
  };
}
