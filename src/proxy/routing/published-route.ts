import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Route } from '../../domain/routing/route.js';
import { revisionOf, type RouteReading, type RouteStore } from '../../domain/stores.js';
import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';

/** Watches the route (the address of the primary) in etcd. Ignores values that are older than the known route. */
export class PublishedRoute {
  readonly latest = new Latest<Route | undefined>(undefined);
  readonly services: readonly Service[];
  readonly #key: string;
  readonly #topology: Latest<PublishedTopology | undefined>;
  readonly #onNew: () => void;
  readonly #log: Log;
  /**
   * The route found after etcd was restored from a backup. It may point to a former primary, so the proxy ignores it
   * until `#confirm()` accepts it.
   */
  #unconfirmed: Route | undefined;
  #since: Milliseconds | undefined;

  /** @param topology the latest cluster state (members and primary) that this proxy has read from etcd */
  constructor(
    routes: RouteStore,
    topology: Latest<PublishedTopology | undefined>,
    onNew: () => void,
    log: Log,
  ) {
    this.#key = routes.key;
    this.#topology = topology;
    this.#onNew = onNew;
    this.#log = log;
    this.services = [
      {
        name: `following ${routes.key}`,
        run: (on) => routes.follow((reading) => this.#onReading(reading), on),
      },
      { name: 'looking for a newer primary', run: (on) => this.#followTopology(on) },
    ];
  }

  /** The time (on the monotonic clock) at which this process first saw the newest route. */
  get since(): Milliseconds | undefined {
    return this.#since;
  }

  #onReading(reading: RouteReading): void {
    const current = this.latest.value;
    if (reading.restored === true && current !== undefined) {
      this.#onRestored(reading, current);
    } else if (reading.kind === 'missing') {
      const text = `etcd does not contain the address of the primary: ${this.#consequence()}. Check that pgcm supervise runs`;
      this.#log.warn(events.routeKept, { key: this.#key }, text);
    } else if (reading.kind === 'bad') {
      const { why: error, revision } = reading;
      const text = `the address of the primary in etcd is not valid: ${this.#consequence()}`;
      this.#log.error(events.routeRefused, { key: this.#key, revision, error }, text);
    } else if (current === undefined || reading.route.revision > current.revision) {
      this.#use(reading.route);
    } else if (reading.route.revision < current.revision) {
      const { revision } = reading.route;
      const text = 'etcd returned a stale address for the primary: pgcm keeps the newer address';
      this.#log.warn(events.staleRevision, { revision, newest: current.revision }, text);
    }
  }

  /**
   * Called after etcd was restored from a backup. The backup may name an earlier primary. So the proxy keeps its
   * current route until `pgcm supervise` has published the route again.
   *
   * The restore has also rewound etcd's revision counter. A new route could have a lower revision than the proxy's
   * current route, and would then be ignored as stale. So the proxy lowers the revision of its current route.
   */
  #onRestored(reading: RouteReading, { address }: Route): void {
    const revision = revisionOf(reading);
    const found = reading.kind === 'route' ? reading.route.address : reading.kind;
    if (found === address) {
      this.#use({ address, revision });
      return;
    }
    this.#log.warn(
      events.routeKept,
      { key: this.#key, found },
      `etcd was restored from a backup: ${this.#consequence()} until pgcm supervise has published the primary again`,
    );
    // Keep the current address, but give it a revision just below that of the restored route. That way the restored
    // route counts as newer if `#confirm()` accepts it later.
    this.#use({ address, revision: revision > 0n ? revision - 1n : revision });
    if (reading.kind === 'route') this.#unconfirmed = reading.route;
    this.#confirm();
  }

  async #followTopology(signal: AbortSignal): Promise<void> {
    while ((await this.#topology.changed(undefined, signal)) === 'changed') this.#confirm();
  }

  /**
   * Decides whether to use `#unconfirmed`, the route found after an etcd restore. This route may be an old one from the
   * backup. Or it may be new, if `pgcm supervise` published it before this proxy noticed the restore.
   *
   * The proxy accepts the route if it points to the primary in `#topology`. That is safe, because `#topology` never
   * goes back to an older cluster state, even after a restore.
   */
  #confirm(): void {
    const topology = this.#topology.value;
    const primary = topology?.members.find(({ name }) => name === topology.primary.name);
    if (this.#unconfirmed !== undefined && this.#unconfirmed.address === primary?.address)
      this.#use(this.#unconfirmed);
  }

  #use(route: Route): void {
    this.#unconfirmed = undefined;
    this.#since = monotonic();
    this.latest.set(route);
    this.#onNew();
  }

  #consequence(): string {
    const address = this.latest.value?.address;
    return address === undefined
      ? 'the configuration of PgBouncer stays unchanged'
      : `PgBouncer keeps sending clients to ${address}`;
  }
}
