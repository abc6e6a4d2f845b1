import type { Address } from '../../domain/address.js';
import { describeError, hasCode } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import type { Chore } from '../../util/tasks/chores.js';

export interface EtcdLeaderOptions {
  /** The name of this node in the PostgreSQL cluster. */
  readonly member: string;
  /** The current PostgreSQL primary, according to etcd. */
  readonly primary: () => { readonly name: string; readonly address: Address | undefined } | undefined;
  /** The members that commits depend on: the primary and its synchronous standbys. */
  readonly needed: () => readonly { readonly name: string; readonly address: Address }[];
  /** Chooses the etcd member that receives pgcm's requests. Avoids the etcd member on the PostgreSQL primary's host. */
  readonly chooseEtcdMember: (primary: Address | undefined, signal: AbortSignal) => Promise<void>;
  /** If this host is the etcd leader, transfers leadership to another host. @returns the name of the new leader */
  readonly moveLeader: (
    signal: AbortSignal,
    wish: { readonly avoid: readonly Address[]; readonly onlyIfBetter: boolean },
  ) => Promise<string | undefined>;
  readonly log: Log;
}

/**
 * Keeps the etcd leader off the PostgreSQL primary's host. Otherwise, if that host failed, pgcm would have to wait for
 * an etcd election before it could promote a standby. pgcm also avoids sending its requests to the etcd member on that
 * host, because that etcd member would go down with the primary. If there is a further host, the leader also stays off
 * the synchronous standbys, because commits wait until etcd has recorded the loss of one.
 */
export class EtcdLeader implements Chore {
  readonly name = 'preparing etcd for the loss of the primary';
  readonly every = superviseRounds.etcdLeader;
  readonly #options: EtcdLeaderOptions;
  #hasWarned = false;

  constructor(options: EtcdLeaderOptions) {
    this.#options = options;
  }

  async look(signal: AbortSignal): Promise<void> {
    const { member, primary: currentPrimary, chooseEtcdMember, moveLeader, log } = this.#options;
    const primary = currentPrimary();
    await chooseEtcdMember(primary?.address, signal);
    const needed = this.#options.needed();
    const isPrimary = primary?.name === member;
    if (!isPrimary && !needed.some(({ name }) => name === member)) return;
    const wish = { avoid: needed.map(({ address }) => address), onlyIfBetter: !isPrimary };
    const leader = await moveLeader(signal, wish).catch((error: unknown) => this.#onFailure(error));
    if (leader !== undefined) log.info(events.nativeEtcdLeader, { leader });
  }

  /** Only a missing right is worth a warning. Other failures pass, and an outage of etcd is reported elsewhere. */
  #onFailure(thrown: unknown): undefined {
    if (this.#hasWarned || !hasCode(thrown, 'forbidden')) return undefined;
    this.#hasWarned = true;
    this.#options.log.warn(
      events.configWarning,
      { option: 'etcd-user', error: describeError(thrown) },
      `pgcm may not move the etcd leader away from ${this.#options.member}, so a failover may have to wait for an ` +
        'election in etcd. Newer versions of etcd allow this only for the role root: etcdctl user grant-role USER root',
    );
    return undefined;
  }
}
