import { setTimeout as delay } from 'node:timers/promises';
import { parseAddress } from '../../src/domain/address.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import type { EtcdRouteStore } from '../../src/adapters/etcd/stores/cluster/route-store.js';
import type { EtcdMember, EtcdServers } from '../../test/contract/etcd-server.js';
import { machineClock } from '../common/clock.js';
import type { EtcdRole } from '../load/records.js';
import type { Put } from '../routes/route-figures.js';
import type { Acknowledgements } from './acknowledgements.js';

/**
 * A proxy has this much time to apply a new route (the address of the primary). If the proxy takes longer, the route
 * counts as missed. A skipped route does not count as missed if the proxy applies a newer route within this time.
 */
export const limitMs = 10_000;
/**
 * The pause before the benchmark publishes the next route. The pause begins when all proxies have confirmed the
 * previous route, or after `limitMs` at the latest.
 */
const restMs = 300;
/** The benchmark ends by publishing this many routes in quick succession. */
const burst = 5;

export interface RoutePutsParts {
  readonly servers: EtcdServers;
  readonly kill: EtcdRole;
  readonly etcd: Etcd;
  readonly routes: EtcdRouteStore;
  readonly acknowledgements: Acknowledgements;
  readonly proxies: readonly string[];
  /** CPU time that the proxies have used so far, in seconds. */
  readonly cpu: () => number;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

/**
 * Publishes a series of routes (addresses of the primary) in etcd. Meanwhile, one etcd member is killed and
 * restarted.
 */
export class RoutePuts {
  readonly puts: Put[] = [];
  readonly #parts: RoutePutsParts;
  #count = 0;

  constructor(parts: RoutePutsParts) {
    this.#parts = parts;
  }

  async run(count: number): Promise<void> {
    const { servers, kill, cpu, print } = this.#parts;
    const [killAt, startAt] = [Math.floor(count / 3), Math.floor((2 * count) / 3)];
    let killed: EtcdMember | undefined;
    for (let number = 0; number < count; number++) {
      if (number === killAt) {
        killed = await servers[kill]();
        await killed.kill();
        print(`route ${number + 1}: killed an etcd member (${kill})`);
      }
      if (number === startAt) {
        killed?.start();
        print(`route ${number + 1}: restarted the etcd member`);
      }
      const used = cpu();
      await this.#one(false);
      await this.#allAcknowledge();
      const usedMs = Math.round((cpu() - used) * 1_000);
      print(`route ${number + 1}: ${this.#took()}; the proxies used ${usedMs} ms of CPU time`);
      await delay(restMs);
    }
    for (let number = 0; number < burst; number++) await this.#one(true);
    await this.#allAcknowledge();
  }

  async #one(inBurst: boolean): Promise<void> {
    const { etcd, routes, signal } = this.#parts;
    // Retry this read until it succeeds, which shows that etcd has a leader. This keeps a leader election out of the
    // measurement.
    const now = await this.#answered(() => routes.read(signal));
    const expected = now.kind === 'missing' ? 0n : now.kind === 'bad' ? now.revision : now.route.revision;
    this.#count += 1;
    const address = parseAddress(`10.1.${Math.floor(this.#count / 250)}.${(this.#count % 250) + 1}`);
    const at = machineClock();
    const outcome = await routes.publish(address, expected, signal);
    if (outcome.kind !== 'published') throw new Error(`${etcd.name}: another program has changed the route`);
    this.puts.push({ revision: Number(outcome.revision), at, inBurst });
  }

  async #answered<T>(ask: () => Promise<T>): Promise<T> {
    const deadline = machineClock() + limitMs;
    for (;;) {
      try {
        return await ask();
      } catch (error) {
        if (machineClock() > deadline || this.#parts.signal.aborted) throw error;
        await delay(20);
      }
    }
  }

  #took(): string {
    const last = this.puts.at(-1);
    return `waited ${Math.round(machineClock() - (last?.at ?? 0))} ms for all proxies to confirm`;
  }

  async #allAcknowledge(): Promise<void> {
    const { acknowledgements, proxies, print, signal } = this.#parts;
    const last = this.puts.at(-1);
    if (last === undefined) return;
    const missing = await acknowledgements.reached(proxies, last.revision, limitMs, signal);
    if (missing.length > 0) {
      const some = missing.slice(0, 5).join(', ');
      print(
        `  ${missing.length} proxies did not confirm the last route within ${limitMs / 1_000} s, for example ${some}`,
      );
    }
  }
}
