import type { Etcd } from '../../adapters/etcd/client/client.js';
import type { Milliseconds } from '../../domain/time.js';
import type { VerifiedRoute } from '../../proxy/routing/route-applier.js';
import type { Latest } from '../../util/tasks/latest.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import type { Service } from '../../util/tasks/service-group.js';
import { sleep } from '../../util/time/deadline.js';

/** A switch to another member reopens all watches. The clients that have waited for a new route come first. */
const CHOICE_DELAY: Milliseconds = 1_000;

/** Keeps the proxy away from the etcd member on the primary's host. Chooses after each new route, and periodically. */
export function choosingEtcdMember(
  etcd: Pick<Etcd, 'chooseMember'>,
  verified: Latest<VerifiedRoute | undefined>,
): Service {
  return {
    name: 'choosing an etcd member',
    async run(signal) {
      while ((await sleep(CHOICE_DELAY, signal)) === 'elapsed') {
        const chosenFor = verified.value;
        await etcd.chooseMember(chosenFor?.route.address, signal);
        if (verified.value === chosenFor) await verified.changed(proxyRounds.etcdMember, signal);
      }
    },
  };
}
