import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import type { KeyValue } from '../../src/adapters/etcd/client/kv.js';
import { follow } from '../../src/adapters/etcd/client/watch.js';
import type { Log } from '../../src/domain/log.js';
import { proxyState } from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { WakeUp } from '../../src/util/tasks/wake-up.js';
import { machineClock } from '../common/clock.js';
import type { Sighting } from '../routes/route-figures.js';

const followed = { pollInterval: 60_000, getTimeout: 3_000 };

/**
 * Records the time at which each proxy confirms in etcd that it uses a new route (address of the primary). These are
 * the confirmations that `pgcm failover` waits for in a switchover.
 */
export class Acknowledgements {
  readonly sightings: Sighting[] = [];
  /** The etcd revision of the newest route that each proxy has confirmed. */
  readonly #newest = new Map<string, number>();
  readonly #seen = new Map<string, bigint>();
  readonly #changed = new WakeUp();

  async run(etcd: Etcd, log: Log, signal: AbortSignal): Promise<void> {
    const range = { prefix: keys.proxies };
    await follow(etcd, { ...followed, range, log }, ({ kvs }) => this.#see(kvs), signal);
  }

  /**
   * Waits until all proxies have confirmed the route with this revision, or a newer one. Gives up after `withinMs`.
   * @returns the proxies whose confirmation is still missing
   */
  async reached(
    proxies: readonly string[],
    revision: number,
    withinMs: number,
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    const deadline = machineClock() + withinMs;
    for (;;) {
      const missing = proxies.filter((proxy) => (this.#newest.get(proxy) ?? 0) < revision);
      const left = deadline - machineClock();
      if (missing.length === 0 || left <= 0) return missing;
      if ((await this.#changed.wait(left, signal)) === 'aborted') return missing;
    }
  }

  #see(kvs: readonly KeyValue[]): void {
    const at = machineClock();
    for (const { key, value, modRevision } of kvs) {
      if (this.#seen.get(key) === modRevision) continue;
      this.#seen.set(key, modRevision);
      const { id, route } = proxyState.parse(value, key);
      if (route === undefined) continue;
      const revision = Number(route.revision);
      // Ignore updates in which the proxy reports the same route as before.
      if (this.#newest.get(id) === revision) continue;
      this.#newest.set(id, revision);
      this.sightings.push({ proxy: id, revision, at });
    }
    this.#changed.now();
  }
}
