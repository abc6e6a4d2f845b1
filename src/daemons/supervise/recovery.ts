import type { ConfigOf } from '../../config/options.js';
import type { Coordination } from '../../domain/cluster/coordination.js';
import { PgcmError } from '../../domain/errors.js';
import type { Log } from '../../domain/log.js';
import { lostHost } from '../../domain/replication/recovery.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { recoveryKeys } from '../../adapters/etcd/stores/keys.js';
import type { ClientIdentity } from '../../adapters/grpc/client.js';
import { findPostmaster } from '../../adapters/postgres/process/processes.js';
import { stop } from '../../adapters/postgres/process/stop.js';
import { copyEtcd, CopyKeeper } from '../../operations/recovery/etcd-copy.js';
import { declaredLost } from '../../operations/recovery/installed.js';
import { ClusterRecoveryWatch, type Peer } from '../../operations/recovery/recovery-watch.js';
import { Notices } from '../../operations/recovery/notices.js';
import { recoveryFiles } from '../../operations/recovery/places.js';
import { places } from '../../setup/places.js';
import { untilAborted } from '../../util/time/deadline.js';
import type { Service } from '../../util/tasks/service-group.js';
import { requireKnownFormat } from '../../util/files/state-format.js';
import { serverOptions, thisMember } from './this-member.js';
import { isOwnEtcd } from '../parts.js';
import { exchanger, hears } from '../recovery-contact.js';

/** The parts of `pgcm supervise` that prepare for `pgcm recover`, and that stop a member which it has left out. */
export interface MemberRecovery {
  readonly services: readonly Service[];
  /** Only with an etcd that pgcm can replace. */
  readonly keeper: CopyKeeper | undefined;
  readonly clearance: (signal: AbortSignal) => Promise<void>;
  readonly answer: (notice: string) => Promise<string>;
  /** Call this when nothing else acts on PostgreSQL any more. */
  readonly stopIfLost: () => Promise<void>;
}

/** @param isStored false for a command, which must not write the daemon's files */
export async function memberNotices(
  config: Pick<ConfigOf<'supervise'>, 'agent-state-dir' | 'api-tls-ca'>,
  log: Log,
  isStored = true,
): Promise<Notices> {
  await requireKnownFormat(config['agent-state-dir']);
  const { notice } = recoveryFiles(config['agent-state-dir']);
  const authorities = config['api-tls-ca'] === places.ca ? places.ca : undefined;
  return Notices.open({ files: [notice], own: isStored ? notice : undefined, authorities, log });
}

interface Parts {
  readonly etcd: Etcd;
  readonly notices: Notices;
  readonly identity: ClientIdentity;
  readonly coordination: () => Coordination | undefined;
  readonly log: Log;
}

export async function memberRecovery(
  config: ConfigOf<'supervise'>,
  { etcd, notices, identity, coordination, log }: Parts,
): Promise<MemberRecovery> {
  const self = await thisMember(config);
  const options = serverOptions(config);
  const files = recoveryFiles(options.stateDirectory);
  const isLost = (): boolean => lostHost(notices.latest.value, self.host) !== undefined;
  const peers = (): readonly Peer[] | undefined => {
    const { members, reports = [] } = (hears(etcd) && coordination()) || {};
    return members
      ?.filter(({ host }) => host !== self.host)
      .map(({ name, api }) => ({ api, isPresent: reports.some((one) => one.name === name) }));
  };
  const contact = exchanger(notices, identity);
  const recoveryWatch = await ClusterRecoveryWatch.open({
    notices,
    peers,
    self: self.api,
    file: files.members,
    ask: contact,
    tell: contact,
  });
  // A clean shutdown would archive WAL that the cluster does not have.
  const stopIfLost = async (): Promise<void> =>
    isLost() ? stop(options, 'immediate', new AbortController().signal) : undefined;
  const fence: Service = {
    name: 'staying in the cluster',
    async run(signal) {
      // The client of pgcm's own etcd reads this key by itself.
      const stored = isOwnEtcd(config)
        ? undefined
        : await etcd.get(recoveryKeys.notice, signal).catch(() => undefined);
      if (stored?.kv !== undefined) await notices.learn(stored.kv.value.toString());
      while (!isLost()) if ((await notices.latest.changed(undefined, signal)) === 'aborted') return;
      await stopIfLost();
      // After its restart, `pgcm supervise` only accounts for the data.
      throw new PgcmError('refused', declaredLost(self.name));
    },
  };
  const keeper = isOwnEtcd(config)
    ? new CopyKeeper({ copy: (signal) => copyEtcd(etcd, signal), file: files.etcdCopy, log })
    : undefined;
  return {
    keeper,
    stopIfLost,
    services: [recoveryWatch, fence, ...(keeper ? [keeper] : [])],
    async clearance(signal) {
      // Any other etcd is still the cluster's, and keeps a lost host out by itself.
      if (
        isOwnEtcd(config) &&
        (await findPostmaster(options.dataDirectory).catch(() => undefined)) === undefined
      )
        await recoveryWatch.hearOut(signal);
      if (isLost()) await untilAborted(signal);
    },
    async answer(notice) {
      if (notice !== '') await notices.hear(notice);
      return notices.signed ?? '';
    },
  };
}
