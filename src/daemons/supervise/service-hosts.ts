import { randomBytes } from 'node:crypto';
import { isDeepStrictEqual } from 'node:util';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { EtcdLoginStore } from '../../adapters/etcd/stores/hosts/login-store.js';
import { EtcdOperationStore } from '../../adapters/etcd/stores/operations/operation-store.js';
import type { Session } from '../../adapters/postgres/client/connection.js';
import { limitedServices, withClusterHosts } from '../../adapters/postgres/databases/rules.js';
import { hostSessions, rulesFileOf } from '../../adapters/postgres/databases/survey.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { rulesIn, storedSettings } from '../../adapters/postgres/settings/spec-files.js';
import type { ConfigOf } from '../../config/options.js';
import type { HostLogins } from '../../domain/cluster/host-logins.js';
import type { Log } from '../../domain/log.js';
import { newOperation } from '../../domain/operations/operation.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { coordinationStore } from '../parts.js';

/** Each refused request takes a place in the history. */
const REPEAT_AFTER: Milliseconds = 600_000;

export interface ServiceHostParts {
  readonly etcd: Etcd;
  readonly config: ConfigOf<'supervise'>;
  readonly options: ServerOptions;
  readonly log: Log;
}

/**
 * Returns the primary's check that the services of `pgcm database add --network` admit exactly the cluster's hosts. After a
 * host has joined, moved or left, it requests an ordinary change of the rules.
 */
export function serviceHostKeeper({
  etcd,
  config,
  options,
  log,
}: ServiceHostParts): (session: Session, logins: HostLogins, signal: AbortSignal) => Promise<void> {
  let last = { proposal: '', at: 0 };
  /** The rules and addresses that were last found to agree. With hundreds of services, the comparison is no idle work. */
  let agreed: unknown;
  return async (session, logins, signal) => {
    const present = rulesIn((await rulesFileOf(session)).text);
    if (limitedServices(present).length === 0) return;
    const sessions = await hostSessions(session);
    const addresses = sessions.map(({ address }) => address);
    // A rule does not name its host. So the host's record tells the address of one that is down from that of a removed one.
    for (const host of logins.hosts.filter(({ hash }) => hash !== undefined)) {
      const seen = sessions.flatMap(({ role, address }) => (role === host.role ? address : []));
      const [address] = seen;
      if (address === undefined) addresses.push(...(host.address === undefined ? [] : [host.address]));
      else if (!seen.includes(host.address ?? ''))
        await new EtcdLoginStore(etcd).change(host, (known) => known && { ...known, address }, signal);
    }
    // A session of the shared login does not tell whose it is.
    const areAll = logins.isSharedClosed;
    const state = [present, addresses.toSorted(), areAll];
    if (isDeepStrictEqual(state, agreed)) return;
    if (isDeepStrictEqual(withClusterHosts(present, addresses, areAll), present)) {
      agreed = state;
      return;
    }

    const { spec, operations = [], maintenance } = await coordinationStore(etcd, config, log).read(signal);
    if (spec === undefined || maintenance || operations.some(({ outcome, at }) => !outcome && !at)) return;
    // The request is forced, so that a member may be down. That also skips the check for an etcd with older settings.
    if ((await storedSettings(options))?.revision !== spec.revision) return;
    const proposal = { ...spec, hba: withClusterHosts(spec.hba, addresses, areAll) };
    const text = JSON.stringify(proposal);
    if (isDeepStrictEqual(proposal, spec) || (text === last.proposal && monotonic() - last.at < REPEAT_AFTER))
      return;
    const operation = newOperation({
      kind: 'configure',
      proposal,
      restartsFor: 'none',
      switchoverOptions: {},
      summary: "config: admit the cluster's present hosts to the databases that have a network",
      isForced: true,
      isDryRun: false,
      members: [],
      id: randomBytes(4).toString('hex'),
      at: undefined,
      by: '',
      requestedAt: new Date().toISOString(),
    });
    await new EtcdOperationStore(etcd, config['etcd-postgres-master-key']).request(operation, signal);
    last = { proposal: text, at: monotonic() };
  };
}
