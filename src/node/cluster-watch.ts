import type { Address } from '../domain/address.js';
import { addressOf, type ClusterManager, type ClusterView, type ViewAttempt } from '../domain/cluster.js';
import { PgcmError } from '../domain/errors.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/clock.js';

/**
 * Remembers the newest view of the cluster (its state as reported by the cluster manager). The option route-allow
 * restricts where clients may be sent. `addressOf` and `known` return only addresses that this option permits.
 */
export class ClusterWatch {
  readonly #manager: Pick<ClusterManager, 'follow'>;
  readonly #allows: (address: Address) => boolean;
  #newest: ViewAttempt | undefined;
  /** The result of the last successful query to the cluster manager. */
  #seen: { readonly view: ClusterView; readonly began: Milliseconds } | undefined;

  /** @param allows returns true if the option route-allow permits sending clients to the given address */
  constructor(manager: Pick<ClusterManager, 'follow'>, allows: (address: Address) => boolean = () => true) {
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
   * The newest view. Undefined if this view is older than `age`, if the last query to the cluster manager has
   * failed, or if there is no view yet.
   */
  recent(age: Milliseconds): ClusterView | undefined {
    const newest = this.#newest;
    return newest?.kind === 'seen' && monotonic() - newest.began <= age ? newest.view : undefined;
  }

  /** When the newest view was requested, on the monotonic clock. */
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

  /** Returns the address of `member`, or undefined if it is unknown or route-allow does not permit it. */
  known(member: string): Address | undefined {
    const found = this.#seen?.view.addresses.get(member);
    return found === undefined || found instanceof PgcmError || !this.#allows(found) ? undefined : found;
  }
}
