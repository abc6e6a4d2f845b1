import type { Address } from '../../domain/address.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { nextHealth, type ReplicaHealth } from '../../domain/replication/replica-health.js';
import { routeView, type ReplicaFallback, type RouteView } from '../../domain/routing/route-view.js';
import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import { monotonic } from '../../util/time/clock.js';
import { Latest } from '../../util/tasks/latest.js';
import { LogOnce } from '../../util/tasks/log-once.js';

export interface ReplicaRules {
  /** The max-replica-lag option, in bytes. */
  readonly maxLag: number;
  /** The replica-fallback option. It says where read-only clients are sent while no standby is healthy. */
  readonly fallback: ReplicaFallback;
  /** Whether clients may be sent to this address (route-allow). The default allows every address. */
  readonly allows?: (address: Address) => boolean;
  readonly detour?: () => RouteView['detour'];
}

/**
 * Provides the addresses of the primary and the standbys for the templates of config files, such as pgbouncer.ini.
 * Remembers which standbys were healthy. A standby becomes unhealthy when its lag exceeds max-replica-lag. It becomes
 * healthy again only when its lag is at most half of max-replica-lag. This prevents flapping.
 */
export class RouteViews {
  /** The standbys that this host cannot reach, whatever the topology says. See StandbyWatch. */
  readonly unreachable = new Set<Address>();
  /** Set with each addition to `unreachable`. */
  readonly lastLost = new Latest<Address | undefined>(undefined);
  readonly #topology: Latest<PublishedTopology | undefined>;
  readonly #rules: ReplicaRules;
  readonly #log: Log;
  readonly #problems = new LogOnce();
  #health: ReplicaHealth = new Map();

  constructor(topology: Latest<PublishedTopology | undefined>, rules: ReplicaRules, log: Log) {
    this.#topology = topology;
    this.#rules = rules;
    this.#log = log;
  }

  of(host: Address): RouteView {
    const topology = this.#reachable(this.#topology.value);
    const { maxLag, fallback, allows } = this.#rules;
    if (topology !== undefined) this.#health = nextHealth(topology, this.#health, maxLag, monotonic());
    const view = routeView(host, topology, this.#health, fallback, allows);
    for (const error of view.refused) {
      if (this.#problems.isNew('members', error))
        this.#log.warn(events.badValue, { error }, 'pgcm leaves this member out of all config files');
    }
    const detour = this.#rules.detour?.();
    return detour === undefined ? view : { ...view, detour };
  }

  #reachable(topology: PublishedTopology | undefined): PublishedTopology | undefined {
    if (topology === undefined || this.unreachable.size === 0) return topology;
    const unreachable: ReadonlySet<string> = this.unreachable;
    const members = topology.members.map((member) =>
      unreachable.has(member.address) ? { ...member, up: false, lag: undefined } : member,
    );
    return { ...topology, members };
  }
}

/** Logs `error`, which says why the template on disk is unusable. `error` is undefined if the template is valid. */
export function logStaleTemplate(error: string | undefined, problems: LogOnce, log: Log): void {
  if (error === undefined) problems.settle('template');
  else if (problems.isNew('template', error)) {
    const text =
      'pgcm proxy cannot use the changed template, and continues with the last valid version. Correct the template ' +
      'before you restart pgcm proxy, because only the running process knows the last valid version';
    log.error(events.templateError, { error }, text);
  }
}
