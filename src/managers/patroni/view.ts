import type { TopologyMember, PrimaryFinding, Role, Topology } from '../../domain/cluster/topology.js';
import { describeError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import type { Cluster, PatroniStatus, PatroniSettings } from './answers.js';

/**
 * The latest answer from a member's Patroni REST API, or the reason why there was none. `began` is the start time of
 * the request, on the monotonic clock.
 */
export type MemberAnswer = { readonly began: Milliseconds } & (
  | {
      readonly kind: 'answered';
      /** Whether the member holds Patroni's leader lock, which allows it to be the primary. */
      readonly leads: boolean;
      readonly status: PatroniStatus;
    }
  | { readonly kind: 'silent'; readonly error: unknown }
);

/** Everything that Patroni has said about the cluster. */
export interface PatroniState {
  readonly cluster: Cluster;
  readonly settings: PatroniSettings;
  readonly news: ReadonlyMap<string, MemberAnswer>;
}

/** The default of Patroni's setting ttl. */
const DEFAULT_TTL: Milliseconds = 30_000;

/** An upper estimate of the time that a standby needs to notice the expired leader lock and become the primary. */
const PROMOTION_TIME: Milliseconds = 15_000;

export function isSynchronous({ synchronous_mode: mode }: PatroniSettings): boolean {
  return mode !== undefined && mode !== false && !/^(false|off|no|0)$/i.test(String(mode));
}

export function topologyOf({ cluster, settings, news }: PatroniState): Topology {
  const primary = findPrimary(cluster, news);
  const status = primary.kind === 'one' ? statusOf(news.get(primary.name)) : undefined;
  const { database_system_identifier: systemIdentifier, timeline } = status ?? {};
  return {
    quorum: true,
    primary,
    members: cluster.members.map((listed) => memberOf(listed, primary, status, news.get(listed.name))),
    data:
      systemIdentifier === undefined || timeline === undefined ? undefined : { systemIdentifier, timeline },
    asyncTargets: !isSynchronous(settings),
    replacedWithin: (settings.ttl === undefined ? DEFAULT_TTL : settings.ttl * 1_000) + PROMOTION_TIME,
  };
}

/**
 * Whether the member accepts writes. pgcm trusts Patroni's status here, even during a shutdown or a promotion:
 * - Patroni changes the state from `running` to `stopping` before PostgreSQL stops.
 * - During a promotion, Patroni reports the role `replica` until the promotion is complete.
 */
export function isPrimary(news: MemberAnswer | undefined): boolean {
  if (news?.kind !== 'answered' || !news.leads) return false;
  const { role, state } = news.status;
  return (role === 'primary' || role === 'master') && state === 'running';
}

export function statusOf(news: MemberAnswer | undefined): PatroniStatus | undefined {
  return news?.kind === 'answered' ? news.status : undefined;
}

function findPrimary({ members }: Cluster, news: ReadonlyMap<string, MemberAnswer>): PrimaryFinding {
  const timelineOf = (name: string): number => statusOf(news.get(name))?.timeline ?? 0;
  const claims = members.map(({ name }) => name).filter((name) => isPrimary(news.get(name)));
  // When an old primary resumes after a freeze, it may briefly report that it is still the primary. So pgcm ignores a
  // primary if another primary has a newer timeline.
  const newest = Math.max(...claims.map(timelineOf));
  const names = claims.filter((name) => timelineOf(name) === newest);
  const [first, second] = names;
  if (first !== undefined)
    return second === undefined ? { kind: 'one', name: first } : { kind: 'several', names };
  const standbyLeader = members.find(({ role }) => role === 'standby_leader');
  if (standbyLeader !== undefined) {
    const why = `this is a standby cluster: ${standbyLeader.name} replicates from another cluster, and accepts no writes`;
    return { kind: 'none', why };
  }
  const silent = whyLeaderIsSilent({ members }, news);
  if (silent !== undefined) return { kind: 'none', why: silent };
  const seen = members.map(({ name }) => describeNews(name, news.get(name)));
  return { kind: 'none', why: `no member of Patroni is the primary: ${seen.join(', ')}` };
}

/**
 * Returns a message if Patroni's leader does not answer. In this case, pgcm cannot find out whether there is a primary.
 * The leader may still be running, even though this host cannot reach it.
 */
export function whyLeaderIsSilent(
  { members }: Pick<Cluster, 'members'>,
  news: ReadonlyMap<string, MemberAnswer>,
): string | undefined {
  const leader = members.find(({ role }) => role === 'leader');
  const ofLeader = leader && news.get(leader.name);
  if (leader === undefined || ofLeader?.kind === 'answered') return undefined;
  if (ofLeader === undefined) return `pgcm has not yet asked ${leader.name}, the leader of Patroni`;
  return `${leader.name} is the leader of Patroni, but does not answer: ${describeError(ofLeader.error)}`;
}

function describeNews(name: string, news: MemberAnswer | undefined): string {
  const status = statusOf(news);
  return status === undefined ? `${name} does not answer` : `${name} is ${status.role}/${status.state}`;
}

function memberOf(
  { name, role: listedRole, tags }: Cluster['members'][number],
  primary: PrimaryFinding,
  ofPrimary: PatroniStatus | undefined,
  news: MemberAnswer | undefined,
): TopologyMember {
  const status = statusOf(news);
  const isThePrimary = primary.kind === 'one' && primary.name === name;
  const isSync = listedRole === 'sync_standby' || listedRole === 'quorum_standby';
  return {
    name,
    role: isThePrimary ? 'primary' : roleOf(status),
    syncState: isThePrimary ? 'unknown' : isSync ? 'sync' : 'async',
    online: status !== undefined,
    unclean: false,
    lag: isThePrimary ? undefined : lagOf(status, ofPrimary),
    replayLag: isThePrimary ? undefined : lagOf(status, ofPrimary, 'replayed_location'),
    barred: whyBarred(tags ?? {}),
  };
}

function roleOf(status: PatroniStatus | undefined): Role {
  if (status === undefined) return 'unknown';
  const { role, state } = status;
  if (state === 'running') return role === 'replica' ? 'standby' : 'unknown';
  return /stopped|crashed|failed/.test(state) ? 'stopped' : 'unknown';
}

/**
 * Bytes of WAL that the standby has not received, or replayed. The members are not asked at exactly the same time, so the result is
 * approximate.
 */
export function lagOf(
  standby: PatroniStatus | undefined,
  primary: PatroniStatus | undefined,
  position: 'received_location' | 'replayed_location' = 'received_location',
): number | undefined {
  const reached = standby?.xlog?.[position];
  const written = primary?.xlog?.location;
  return reached === undefined || written === undefined ? undefined : Math.max(0, written - reached);
}

/**
 * Says which Patroni tag forbids the promotion of the member. If the tag `nofailover` is set, whether to true or to
 * false, the tag `failover_priority` is ignored.
 */
function whyBarred({ nofailover, failover_priority: priority }: Record<string, unknown>): string | undefined {
  if (isOn(nofailover)) return 'this member has the tag nofailover';
  const isExcluded = nofailover === undefined && priority !== undefined && !(Number(priority) > 0);
  return isExcluded ? 'the tag failover_priority of this member is 0' : undefined;
}

export function isOn(tag: unknown): boolean {
  return tag === true || (typeof tag === 'string' && /^(true|on|yes|1)$/i.test(tag)) || tag === 1;
}
