import type { Address } from '../../domain/address.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { sleep } from '../../util/deadline.js';
import type { Service } from '../../util/service-group.js';

export interface EtcdLeaderOptions {
  /** The name of this member. */
  readonly member: string;
  /** The current PostgreSQL primary, according to etcd. */
  readonly primary: () => { readonly name: string; readonly address: Address | undefined } | undefined;
  /** Chooses the etcd member for pgcm's requests. Avoids the host of the PostgreSQL primary (`primary`). */
  readonly chooseEtcdMember: (primary: Address | undefined, signal: AbortSignal) => Promise<void>;
  /** Makes another host the leader of etcd, if this host is the leader. @returns the name of the new leader */
  readonly leadElsewhere: (signal: AbortSignal) => Promise<string | undefined>;
  readonly log: Log;
}

const INTERVAL: Milliseconds = 5_000;

/**
 * If the host of the primary is lost, a promotion needs etcd immediately. So the leader of etcd should be on another
 * host. Otherwise the promotion would have to wait until etcd has elected a new leader. For the same reason, pgcm
 * should not send its requests to the etcd member on the host of the primary.
 */
export class EtcdLeader implements Service {
  readonly name = 'preparing etcd for the loss of the primary';
  readonly #options: EtcdLeaderOptions;

  constructor(options: EtcdLeaderOptions) {
    this.#options = options;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { member, primary: currentPrimary, chooseEtcdMember, leadElsewhere, log } = this.#options;
    while ((await sleep(INTERVAL, signal)) === 'elapsed') {
      const primary = currentPrimary();
      await chooseEtcdMember(primary?.address, signal);
      if (primary?.name !== member) continue;
      const leader = await leadElsewhere(signal).catch(() => undefined);
      if (leader !== undefined) log.info(events.nativeEtcdLeader, { leader });
    }
  }
}
