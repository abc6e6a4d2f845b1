import type { ConfigOf } from '../../config/options.js';
import type { ListedMember } from '../../domain/cluster/coordination.js';
import { whyOlder, type SeenRecord } from '../../domain/replication/entitlement.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import type { Log } from '../../domain/log.js';
import type { Revision } from '../../domain/routing/route.js';
import { sortDifference } from '../../domain/checks/sort-order.js';
import type { Milliseconds } from '../../domain/time.js';
import { EtcdAdmin } from '../../adapters/etcd/admin.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { keys } from '../../adapters/etcd/stores/keys.js';
import { nodeApi } from '../../adapters/grpc/client.js';
import { sortVersionsOf } from '../../adapters/postgres/data/collations.js';
import { programOf } from '../../adapters/postgres/process/programs.js';
import { seenRecord } from '../../adapters/postgres/replication/seen-record.js';
import {
  copyKeys,
  readEtcdCopy,
  type EtcdCopy,
  type StoredKeys,
} from '../../operations/recovery/etcd-copy.js';
import { declaredLost, ownLoss } from '../../operations/recovery/installed.js';
import type { Notices } from '../../operations/recovery/notices.js';
import { ownData, type OwnData } from '../../operations/recovery/own-data.js';
import { recoveryFiles } from '../../operations/recovery/places.js';
import { readKeys, type ClusterKeys } from '../../operations/recovery/plan.js';
import { askPostgres, survey } from '../../operations/recovery/survey.js';
import {
  describeRisk,
  lostIn,
  type Sighting,
  type RecoverySituation,
} from '../../operations/recovery/verdict.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { serverOptions } from '../../daemons/supervise/this-member.js';
import { apiIdentity, coordinationStore, isOwnEtcd } from '../../daemons/parts.js';
import { asDataOwner, type DataOwner } from './commands.js';
import { storedHostId } from '../../util/files/host-id.js';

/** What `pgcm recover` finds, and says, before it changes anything. */

export interface Recovering extends DataOwner {
  readonly config: ConfigOf<'recover'>;
  readonly etcd: Etcd;
  readonly notices: Notices;
  readonly log: Log;
}

interface Source {
  readonly all: StoredKeys;
  readonly inEtcd: EtcdCopy['members'];
  readonly reporting: readonly string[];
  /** The revision of the record if etcd has a majority, and otherwise this member's copy. */
  readonly from: Revision | EtcdCopy;
}

export interface Findings extends Source {
  readonly self: ListedMember;
  readonly known: ClusterKeys;
  readonly situation: RecoverySituation;
  readonly seen: readonly SeenRecord[];
  readonly data: OwnData;
  /** PostgreSQL's main configuration file. */
  readonly configFile: string;
  readonly sortsOtherwise: string | undefined;
}

/** Long enough to get past the dead members, and for an election. */
const ELECTION_LIMIT: Milliseconds = 4_000;

async function fromEtcd({ config, etcd, log, signal }: Recovering): Promise<Source | undefined> {
  try {
    const { kv } = await runWithDeadline('etcd', ELECTION_LIMIT, signal, (on) =>
      etcd.get(keys.entitlement, on),
    );
    return {
      all: await copyKeys(etcd, signal),
      inEtcd: isOwnEtcd(config)
        ? (await new EtcdAdmin(etcd).members(signal)).filter(({ name }) => name !== '')
        : [],
      reporting: (await coordinationStore(etcd, config, log).read(signal)).reports.map(({ name }) => name),
      from: kv?.modRevision ?? 0n,
    };
  } catch (error) {
    if (hasCode(error, 'unavailable', 'timed-out')) return undefined;
    throw error;
  }
}

async function fromCopy({ config, stateDirectory }: Recovering, self: string): Promise<Source> {
  if (!isOwnEtcd(config))
    throw new PgcmError(
      'refused',
      'etcd does not answer, and pgcm replaces only an etcd that pgcm init has created. Bring your etcd back first, and run this command again',
    );
  const copy = await readEtcdCopy(recoveryFiles(stateDirectory).etcdCopy);
  if (copy === undefined)
    throw new PgcmError(
      'refused',
      `${self} has no copy of etcd, because this release of pgcm has never run here while etcd worked. Run pgcm recover on another member, or restore a backup: see docs/backups.md`,
    );
  return { all: copy.keys, inEtcd: copy.members, reporting: [], from: copy };
}

async function requireNotLost({ notices, stateDirectory }: Recovering): Promise<void> {
  const lost = await ownLoss(notices, stateDirectory);
  if (lost !== undefined)
    throw new PgcmError('refused', `${declaredLost(lost.name)}. To read its data, run: pgcm salvage`);
}

export async function look(given: Recovering): Promise<Findings> {
  const { config, etcd, notices, log, signal } = given;
  const options = serverOptions(config);
  await requireNotLost(given);
  const [output, live] = await Promise.all([asDataOwner(given, 'look'), fromEtcd(given)]);
  const data = ownData.parse(JSON.parse(output));
  const source = live ?? (await fromCopy(given, options.member));
  const known = readKeys(source.all, options.member);
  const { record, members } = known;
  const id = await storedHostId(given.stateDirectory);
  const self = members.find(({ host }) => host === id);
  const identity = await apiIdentity(config, log);
  const [found, own, ownSeen] = await Promise.all([
    survey({ options, etcd, apiOf: (api) => nodeApi(api, identity) }, { ...source, members }, signal),
    self && askPostgres(options, self, signal),
    seenRecord(given.stateDirectory, options.local.timeout)(signal),
  ]);
  for (const notice of found.notices) await notices.learn(notice);
  await requireNotLost(given);
  const heard = notices.latest.value;
  if (heard !== undefined && heard.count > (known.notice?.count ?? 0))
    throw new PgcmError(
      'refused',
      `${heard.by.name} has recovered the cluster already. Run there: pgcm status`,
    );
  if (self === undefined)
    throw new PgcmError(
      'refused',
      `${options.member} is not a member of the cluster. Run pgcm recover on a member`,
    );
  if (data.system !== record.system)
    throw new PgcmError(
      'refused',
      `the data of ${self.name} is from before a major upgrade, or of another cluster. Run pgcm recover on another member`,
    );
  const seen = [...found.seen, ...(ownSeen ? [ownSeen] : [])];
  const { timeline = 1, position = 0n } =
    own?.kind === 'standby' || own?.kind === 'primary' ? own : (data.lineage.at(-1) ?? {});
  const votes = source.inEtcd.some(({ name, isLearner }) => name === self.name && !isLearner);
  const situation: RecoverySituation = {
    self: self.name,
    others: found.others,
    hasMajority: live !== undefined,
    record,
    own: { timeline, position, votes, isPrimary: own?.kind === 'primary' },
    isOutdated: seen.some((one) => whyOlder(record, one) !== undefined),
    isForced: config.force,
  };
  const versions = await sortVersionsOf(await programOf(options, 'postgres'), signal);
  return {
    ...source,
    self,
    known,
    situation,
    seen,
    data,
    configFile: options.configFile || `${options.dataDirectory}/postgresql.conf`,
    sortsOtherwise: sortDifference(known.sortOrder, versions),
  };
}

function describeHost(host: Sighting, isLost: boolean): string {
  if (isLost) return host.hasEtcd ? 'runs etcd, but neither pgcm nor PostgreSQL' : 'does not answer';
  if (host.member === undefined) return 'is up, as a witness';
  const states = {
    down: 'is down',
    unknown: 'admits no login',
    primary: 'is a primary',
    standby: 'is a standby',
  };
  return `is up, and its PostgreSQL ${states[host.postgres.kind]}`;
}

export function describeHosts({ situation }: Findings): readonly string[] {
  const lost = lostIn(situation);
  return [
    situation.hasMajority ? 'etcd has a majority.' : 'etcd has no majority.',
    ...situation.others.map((host) => `${host.name} ${describeHost(host, lost.includes(host))}.`),
  ];
}

export function describeLoss({
  self: { name },
  data,
  situation,
  known,
  sortsOtherwise,
  configFile,
}: Findings): readonly string[] {
  // The survivor knows only its own settings, and most commands fail alike for a missing file and a missing archive.
  const remedy = `first set restore_command in ${configFile}`;
  const archive = {
    none: `The settings of ${name} name no WAL archive. If another member had one, ${remedy}.`,
    'write-only': `The WAL archive may have later commits, but pgcm cannot read it, and goes on without them. To get them, ${remedy}.`,
    nothing: `pgcm finds no later WAL in the archive. If you expect some, first check that ${name} reaches the archive.`,
    later: 'The archive has later WAL, which pgcm replays first.',
    failed: `pgcm goes on without the archive, which may have later WAL (${data.whyNoArchive}).`,
  };
  const lines = [
    data.lastCommit === undefined
      ? `The WAL that ${name} still keeps has no commit, so its last one is older.`
      : `The last commit that ${name} has is from ${data.lastCommit}.`,
    describeRisk(situation),
    archive[data.archive],
    data.hasOtherBranch &&
      `The archive also has a later timeline that ${name} cannot follow. A restore from a backup may bring back more: see docs/backups.md.`,
    sortsOtherwise !== undefined &&
      `${name} sorts text with ${sortsOtherwise}. Rebuild the indexes afterwards: see "Sort order" in docs/updates.md.`,
    known.isInMaintenance && 'Maintenance mode ends.',
    known.operations.length > 0 && `These operations are dropped: ${known.operations.join(', ')}.`,
  ];
  return lines.filter((line) => line !== false);
}
