import type { Address } from '../../domain/address.js';
import type { Bouncer } from '../../domain/routing/bouncer.js';
import { events } from '../../domain/events.js';
import type { HostAnswer } from '../../domain/cluster/host-probe.js';
import type { Log } from '../../domain/log.js';
import type { RouteViews } from './route-views.js';
import type { Chore } from '../../util/tasks/chores.js';
import type { PoolSnapshot } from '../pools/pool-round.js';

export interface StandbyWatchOptions {
  readonly views: Pick<RouteViews, 'of' | 'unreachable' | 'lastLost'>;
  readonly primary: () => Address | undefined;
  /** Every PgBouncer of this host that can have readers. */
  readonly bouncers: readonly Bouncer[];
  readonly probe: (address: Address, signal: AbortSignal) => Promise<HostAnswer>;
  /** Closes this host's connections to a standby. The promise never rejects. */
  readonly cut: (address: Address, signal: AbortSignal) => Promise<void>;
  readonly log: Log;
}

/**
 * Notices a standby that has lost its power or its network. Such a host does not close its connections, so its readers
 * would hang for many minutes. Standbys are probed only while this host has readers.
 */
export class StandbyWatch implements Chore<PoolSnapshot> {
  readonly name = 'watching the standbys of readers';
  readonly #options: StandbyWatchOptions;
  /** A wrong port or a firewall must not look like a lost standby, so only silence after an answer counts. */
  readonly #answered = new Set<Address>();

  constructor(options: StandbyWatchOptions) {
    this.#options = options;
  }

  async look(signal: AbortSignal, poolsOf: PoolSnapshot): Promise<void> {
    const { views, primary } = this.#options;
    const host = primary();
    if (host === undefined) return;
    const others = views.of(host).members.flatMap(({ address }) => (address === host ? [] : [address]));
    for (const address of views.unreachable) if (!others.includes(address)) views.unreachable.delete(address);
    const probed = (await this.#hasReaders(others, poolsOf, signal)) ? others : [...views.unreachable];
    await Promise.all(probed.map((address) => this.#check(address, signal)));
  }

  async #hasReaders(
    standbys: readonly string[],
    poolsOf: PoolSnapshot,
    signal: AbortSignal,
  ): Promise<boolean> {
    const hasReaders = async (bouncer: Bouncer): Promise<boolean> => {
      const pools = (await poolsOf(bouncer)).filter(
        ({ servers, clientsWaiting }) => servers + clientsWaiting > 0,
      );
      if (pools.length === 0) return false;
      const used = new Set(pools.map(({ database }) => database));
      return (await bouncer.databases(signal)).some(
        ({ name, host }) => used.has(name) && host?.split(',').some((one) => standbys.includes(one)) === true,
      );
    };
    // Other parts of the proxy report a PgBouncer that does not answer.
    const found = this.#options.bouncers.map((bouncer) => hasReaders(bouncer).catch(() => false));
    return (await Promise.all(found)).includes(true);
  }

  async #check(address: Address, signal: AbortSignal): Promise<void> {
    const { views, probe, cut, log } = this.#options;
    const answer = await probe(address, signal);
    if (answer === 'unknown') return;
    if (answer !== 'silent') {
      this.#answered.add(address);
      if (views.unreachable.delete(address))
        log.info(events.standbyProbe, { address }, 'the host of this standby answers again');
    } else if (this.#answered.delete(address)) {
      views.unreachable.add(address);
      views.lastLost.set(address);
      const text = 'the host of this standby does not answer, so pgcm sends its readers elsewhere';
      log.warn(events.standbyProbe, { address }, text);
      await cut(address, signal);
    }
  }
}
