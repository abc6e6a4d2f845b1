import type { ListedMember } from '../../domain/cluster/coordination.js';
import type { Entitlement } from '../../domain/replication/entitlement.js';
import { formatPosition } from '../../domain/replication/wal-position.js';

/** Whether `pgcm recover` may go on, and what that may lose. */

export interface WalEnd {
  readonly timeline: number;
  readonly position: bigint;
}

export type PostgresSighting =
  | { readonly kind: 'down' }
  /** Something listens on its port, but pgcm cannot log in. */
  | { readonly kind: 'unknown'; readonly why: string }
  | ({ readonly kind: 'primary' } & WalEnd)
  | ({ readonly kind: 'standby'; readonly streams: boolean } & WalEnd);

/** What another host has answered. */
export interface Sighting {
  readonly name: string;
  /** Undefined for a witness. */
  readonly member: ListedMember | undefined;
  readonly votes: boolean;
  readonly hasEtcd: boolean;
  /** Whether its pgcm answers, or reports to etcd. */
  readonly hasPgcm: boolean;
  readonly postgres: PostgresSighting;
}

export interface RecoverySituation {
  readonly self: string;
  readonly own: WalEnd & { readonly isPrimary: boolean; readonly votes: boolean };
  readonly others: readonly Sighting[];
  /** Without a majority, `record` is this member's copy. */
  readonly hasMajority: boolean;
  readonly record: Entitlement;
  /** Whether some member has seen a later record. */
  readonly isOutdated: boolean;
  readonly isForced: boolean;
}

const isAlive = ({ member, hasEtcd, hasPgcm, postgres }: Sighting): boolean =>
  member === undefined ? hasEtcd : hasPgcm || postgres.kind !== 'down';

export const lostIn = ({ others }: RecoverySituation): readonly Sighting[] =>
  others.filter((one) => !isAlive(one));

const namesOf = (hosts: readonly Sighting[]): string => hosts.map(({ name }) => name).join(', ');

const giveUp = (name: string): string =>
  `To go on without ${name}, run there: systemctl stop pgcm-supervise, and stop PostgreSQL. Then name it as lost. It keeps its data`;

export function whyRefused(situation: RecoverySituation): string | undefined {
  return whyOtherPrimary(situation) ?? whyItHeals(situation) ?? whyAnotherSurvivor(situation);
}

function whyOtherPrimary({ own, others }: RecoverySituation): string | undefined {
  const primary = others.find(({ postgres }) => postgres.kind === 'primary');
  if (primary !== undefined)
    return `${primary.name} runs as a primary. If the cluster needs a recovery, run pgcm recover there`;
  const standby = others.find(({ postgres }) => postgres.kind === 'standby' && postgres.streams);
  if (standby === undefined || own.isPrimary) return undefined;
  return `${standby.name} still receives WAL, so a primary runs that this host does not reach. Run on ${standby.name}: pgcm status`;
}

function whyItHeals({
  self,
  own,
  others,
  hasMajority,
  record,
  isForced,
}: RecoverySituation): string | undefined {
  if (hasMajority) {
    if (record.entitled.has(self))
      return `the cluster needs no recovery: etcd has a majority, and ${self} is the primary or may be promoted. See: pgcm status`;
    const entitled = others.find((one) => record.entitled.has(one.name) && isAlive(one));
    return (
      entitled &&
      `the cluster can heal by itself: etcd has a majority, and ${entitled.name} has every acknowledged commit. See: pgcm status. ${giveUp(entitled.name)}`
    );
  }
  const voters = others.filter(({ votes }) => votes);
  const left = voters.filter((one) => isAlive(one) || one.hasEtcd);
  const ownVotes = own.votes ? 1 : 0;
  if (isForced || 2 * (left.length + ownVotes) <= voters.length + ownVotes) return undefined;
  const names = [...(own.votes ? [self] : []), ...left.map(({ name }) => name)].join(', ');
  return (
    `the cluster can heal by itself: etcd has no majority, but enough of its hosts are up (${names}). On each of them, run: ` +
    'systemctl start pgcm-etcd, and check the firewall. If their etcd cannot be started again, add --force'
  );
}

const compare = (a: WalEnd, b: WalEnd): number => a.timeline - b.timeline || Number(a.position - b.position);

const describe = ({ timeline, position }: WalEnd): string =>
  `${formatPosition(position)} on timeline ${timeline}`;

/** Another survivor would be rewound, and so lose what only it has. */
function whyAnotherSurvivor({ self, own, others }: RecoverySituation): string | undefined {
  const [best] = others
    .flatMap(({ name, postgres }) => (postgres.kind === 'standby' ? [{ ...postgres, name }] : []))
    .sort((a, b) => compare(b, a));
  // A primary goes on writing while the others are asked.
  if (best !== undefined && compare(best, own) > 0 && !(own.isPrimary && best.streams))
    return `${best.name} has more WAL than ${self}: up to ${describe(best)}, instead of ${describe(own)}. Run pgcm recover on ${best.name}`;
  const unclear = others.find((one) => one.member && isAlive(one) && one.postgres.kind !== 'standby');
  if (unclear === undefined) return undefined;
  const why = unclear.postgres.kind === 'unknown' ? unclear.postgres.why : 'PostgreSQL does not run there';
  return `${unclear.name} is up, and may have more WAL than ${self}, but pgcm cannot ask it: ${why}. If it is starting, wait. ${giveUp(unclear.name)}`;
}

/** Promises nothing that rests on a copy of the record: the lost hosts may have changed the real one. */
export function describeRisk(situation: RecoverySituation): string {
  const { self, record, hasMajority, isOutdated } = situation;
  const lost = namesOf(lostIn(situation)) || 'the other hosts';
  const entitled = [...record.entitled.keys()].join(', ');
  if (hasMajority)
    return `Only ${entitled} had every acknowledged commit. The later ones, which ${self} has not received, will be missing.`;
  if (isOutdated)
    return `pgcm does not know whether ${self} has every acknowledged commit, because its copy of etcd is outdated. Later commits may be missing.`;
  if (!record.entitled.has(self))
    return `When ${self} last heard from etcd, only ${entitled} had every acknowledged commit. So later commits may be missing.`;
  return (
    `When ${self} last heard from etcd, it had every acknowledged commit. pgcm cannot tell what happened afterwards: ` +
    `if ${lost} went on without ${self}, those commits will be missing.`
  );
}
