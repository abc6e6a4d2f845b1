import type { Address } from '../../domain/address.js';
import {
  addressOf,
  type ClusterControl,
  type ClusterView,
  type ViewAttempt,
} from '../../domain/cluster/cluster.js';
import { PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';

/**
 * Remembers the newest view of the cluster (its state as reported by the cluster manager). The option route-allow
 * restricts where clients may be sent. `addressOf` and `known` return only addresses that this option permits.
 */
export class ClusterWatch {
  readonly #manager: Pick<ClusterControl, 'follow'>;
  readonly #allows: (address: Address) => boolean;
  #newest: ViewAttempt | undefined;
  /** The result of the last successful query to the cluster manager. */
  #seen: { readonly view: ClusterView; readonly began: Milliseconds } | undefined;

  /** The function `allows` tells whether the option route-allow permits an address. */
  constructor(manager: Pick<ClusterControl, 'follow'>, allows: (address: Address) => boolean = () => true) {
    this.#manager = manager;
    this.#allows = allows;
  }

  follow(onAttempt: (attempt: ViewAttempt) => void, signal: AbortSignal): Promise<void> {
    return this.#manager.follow((attempt) => {
      this.#newest = attempt;
      if (attempt.kind === 'seen') this.#seen = attempt;
      onAttempt(attempt);
    }, signal);
  }

  /**
   * Returns the view from the last query to the cluster manager, if that query succeeded and began at most `age` ago.
   * Otherwise returns undefined.
   */
  recent(age: Milliseconds): ClusterView | undefined {
    const newest = this.#newest;
    return newest?.kind === 'seen' && monotonic() - newest.began <= age ? newest.view : undefined;
  }

  /** The time (on the monotonic clock) at which the last successful query began. */
  get seenAt(): Milliseconds | undefined {
    return this.#seen?.began;
  }

  /**
   * Looks up the address of `member` in `view`, which defaults to the newest view.
   * @throws PgcmError when the address is not known or not allowed
   */
  addressOf(member: string, view = this.#seen?.view): Address {
    if (view === undefined) {
      throw new PgcmError(
        'unavailable',
        'the cluster manager has not answered since pgcm supervise was started',
      );
    }
    const address = addressOf(view, member);
    if (this.#allows(address)) return address;
    throw new PgcmError(
      'refused',
      `${member} has the address ${address}, which is outside of route-allow. So pgcm does not publish this address`,
    );
  }

  /** Returns the address of `member`, or undefined if the address is unknown or outside of route-allow. */
  known(member: string): Address | undefined {
    const found = this.#seen?.view.addresses.get(member);
    return found === undefined || found instanceof PgcmError || !this.#allows(found) ? undefined : found;
  }
}
