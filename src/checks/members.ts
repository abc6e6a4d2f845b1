import { isSameHost } from '../domain/address.js';
import type { SlotHolder } from '../domain/checks/checkup.js';
import { foreign } from '../domain/problems/problem.js';
import { slotOf } from '../domain/replication/entitlement.js';
import type { TopologyMember } from '../domain/cluster/topology.js';
import type { WalSender } from '../domain/checks/inspection.js';
import type { PublishedMember } from '../domain/cluster/published-topology.js';
import { blockedReplayFindings } from './blocked-replay.js';
import type { NodeFacts } from './node-facts.js';
import {
  awayOf,
  checkupOf,
  isNative,
  labelOf,
  primaryNode,
  reportOf,
  topologyOf,
  valueOf,
  type Facts,
} from './observe.js';
import type { Milliseconds } from '../domain/time.js';
import { roundedSize } from '../domain/sizes.js';
import type { Finding } from '../domain/checks/finding.js';
import { memberIn } from '../domain/operations/spec.js';
import { statusFinding } from '../domain/problems/judge/findings.js';

export interface MemberStatus {
  readonly name: string;
  /** Empty if the address is not known. */
  readonly address: string;
  /**
   * The endpoint of the failover API, which `pgcm supervise` serves on this member. Empty if the endpoint is not known.
   */
  readonly api: string;
  /**
   * The role that the cluster manager reports. If the cluster manager does not list the member, the role comes from the
   * published topology (the list of members that `pgcm supervise` writes to etcd).
   */
  readonly role: TopologyMember['role'];
  readonly syncState: WalSender['syncState'] | 'unknown';
  /** Whether the cluster manager reports the member as online. Undefined if no node could query the cluster manager. */
  readonly online: boolean | undefined;
  /** Whether a standby receives WAL. Undefined for a primary, or if the node does not report this. */
  readonly streaming: boolean | undefined;
  readonly lag: number | undefined;
  /** The WAL that readers do not see yet: its bytes, and its age. Absent if the primary does not tell. */
  readonly replayLag?: number | undefined;
  readonly replayDelay?: Milliseconds | undefined;
  readonly timeline: number | undefined;
}

/** Whether the member's own PostgreSQL has just answered as a primary. The cluster manager notices a loss only later. */
export function answersAsPrimary({ timeline, streaming }: MemberStatus): boolean {
  return timeline !== undefined && streaming === undefined;
}

/** Such as `107 MB (31 s)`. Less than a second is left out. */
export function describeLag({ lag, replayLag = lag, replayDelay = 0 }: MemberStatus): string | undefined {
  if (replayLag === undefined) return undefined;
  return roundedSize(replayLag) + (replayDelay < 1_000 ? '' : ` (${Math.round(replayDelay / 1_000)} s)`);
}

/** Without a known primary: PostgreSQL goes on serving if only pgcm on its host is down or stuck. */
export function mayServeUnseen(members: readonly MemberStatus[]): boolean {
  return (
    members.some(({ online, role }) => online === false || role === 'unknown') &&
    members.some(({ streaming }) => streaming === true)
  );
}

/** All members that are named by the cluster manager, by the published topology, or by a node's failover API. */
export function membersOf(facts: Facts): readonly MemberStatus[] {
  const topology = topologyOf(facts);
  const managed = new Map(topology?.members.map((member) => [member.name, member]));
  const published = new Map(publishedMembers(facts).map((member) => [member.name, member]));
  const nodes = new Map(facts.nodes.map((node) => [node.name, node]));
  const senders = writers(facts).flatMap(({ inspection }) => valueOf(inspection)?.postgres?.senders ?? []);
  const replays = writers(facts).flatMap((node) => checkupOf(node)?.server?.replays ?? []);
  // A frozen WAL receiver still calls itself streaming. In a native cluster, every standby streams from the primary.
  const [writer, rival] = writers(facts).map(({ inspection }) => valueOf(inspection)?.postgres);
  const knowsAllStreams =
    isNative(facts) && writer !== undefined && writer.withoutRole === undefined && rival === undefined;
  const names = new Set([...managed.keys(), ...published.keys(), ...nodes.keys()]);
  names.delete('');
  return [...names].sort().map((name) => {
    const member = managed.get(name);
    const { address = '', role: publishedRole = 'unknown' } = published.get(name) ?? {};
    const node = nodes.get(name);
    const postgres = valueOf(node?.inspection)?.postgres;
    // A `pgcm supervise` that has just started does not know its PostgreSQL yet.
    const role = reportOf(facts, name)?.state === 'unknown' ? 'unknown' : (member?.role ?? publishedRole);
    // Find the WAL sender that serves this member. A WAL sender is named after the standby's application_name, which
    // may differ from the member name. So a matching address counts too.
    const own = senders.filter((one) => one.name === name || (address !== '' && one.address === address));
    const answering = own.find(({ stale, state }) => stale === undefined || state === 'catchup');
    const sender = answering ?? own[0];
    const isCutOff = answering === undefined && (sender !== undefined || knowsAllStreams);
    const lag = role === 'primary' ? undefined : sender?.lag;
    const replay = replays.find((one) => one.name === sender?.name && one.address === (sender.address ?? ''));
    return {
      name,
      address,
      api: node?.api.endpoint ?? '',
      role,
      syncState: role === 'primary' ? 'unknown' : (sender?.syncState ?? member?.syncState ?? 'unknown'),
      online: topology && (member?.online ?? false),
      streaming: postgres?.inRecovery === true ? postgres.receiving && !isCutOff : undefined,
      lag,
      // PostgreSQL keeps showing the last delay for a while after the standby has caught up.
      ...(lag !== undefined &&
        replay && {
          replayLag: lag + replay.backlog,
          replayDelay: lag + replay.backlog > 0 ? replay.delay : 0,
        }),
      timeline: postgres?.timeline,
    };
  });
}

/**
 * Returns the members that are listed in the topology in etcd.
 *
 * `pgcm supervise` always publishes the topology and the route (the primary's address) together. So if the two name
 * different primaries, another program (such as pgsql-cluster-manager) must have moved the primary and updated only the
 * route. The addresses in the topology are then still right, but the roles are outdated. In that case, this function
 * returns all roles as 'unknown'.
 */
function publishedMembers(facts: Facts): readonly PublishedMember[] {
  const topology = valueOf(facts.topology);
  const route = valueOf(facts.route);
  const members = topology?.members ?? [];
  const primary = members.find(({ name }) => name === topology?.primary.name);
  if (route?.kind !== 'route' || primary?.address === route.route.address) return members;
  return members.map((member) => ({ ...member, role: 'unknown' }));
}

/** The nodes whose PostgreSQL runs as a primary. */
export function writers({ nodes }: Facts): readonly NodeFacts[] {
  return nodes.filter(({ inspection }) => valueOf(inspection)?.postgres?.inRecovery === false);
}

/** What is wrong with the members. */
export function memberFindings(facts: Facts): readonly Finding[] {
  const members = membersOf(facts);
  const blocked = blockedReplayFindings(facts).flatMap(({ hosts }) => hosts);
  const findings = members.flatMap((member) =>
    member.online !== false && blocked.includes(member.name)
      ? []
      : (whatIsWrong(member, members, facts) ?? []),
  );
  const names = writers(facts).map(labelOf);
  if (names.length > 1) findings.unshift(statusFinding('several-writers', [], { names }));
  const states = members.map(({ syncState }) => syncState).filter((state) => state !== 'unknown');
  const mustBeSync = topologyOf(facts)?.asyncTargets !== true;
  if (mustBeSync && states.length > 0 && !states.includes('sync') && !states.includes('quorum'))
    findings.push(statusFinding('none-synchronous', []));
  return findings;
}

function whatIsWrong(
  { name, address, online, role, streaming, timeline }: MemberStatus,
  members: readonly MemberStatus[],
  facts: Facts,
): Finding | undefined {
  const away = awayOf(facts, name);
  if (away !== undefined) return statusFinding('member-away', name, { away });
  const manager = { isNative: isNative(facts) };
  // Without another primary, this member may have the only copy of some commits.
  const isSpare = members.some((one) => one.online === true && answersAsPrimary(one));
  if (online === false && manager.isNative) return statusFinding('member-unreported', name, { isSpare });
  if (online === false) return statusFinding('member-offline-in-manager', name);
  const { state = '', hasFailed, problem, doing = '' } = reportOf(facts, name) ?? {};
  if (state === 'vanished')
    return statusFinding('member-data-missing', name, { isSpare: isSpare && manager.isNative });
  // The kind `postgres-error` quotes a `problem`.
  if (role === 'stopped' && hasFailed === true && problem === undefined)
    return statusFinding('member-repair-fails', name, { error: foreign(doing) });
  if (state === 'stopped' && memberIn(valueOf(facts.coordination)?.spec, name).maintenance)
    return statusFinding('member-stopped-in-maintenance', name);
  const error = checkupOf(facts.nodes.find((node) => node.name === name))?.receiverError;
  const stream = { ...manager, receiver: error === undefined ? undefined : foreign(error) };
  if (role === 'stopped' || state === 'unknown')
    return statusFinding('member-postgres-unusable', name, {
      ...(state === 'starting' ? stream : manager),
      state,
    });
  if (role !== 'standby' || streaming !== false) return undefined;
  const slot = slotOf(name);
  const holder = checkupOf(primaryNode(facts))?.server?.slots.find((one) => one.name === slot)?.holder;
  return holder === undefined || isMember(holder, name, address)
    ? statusFinding('member-without-wal', name, { ...stream, timeline })
    : statusFinding('member-slot-taken', name, { ...stream, ...holder, slot });
}

/** A copy can have the member's name too. */
const isMember = ({ application, address: from }: SlotHolder, name: string, address: string): boolean =>
  application === name && (address === '' || isSameHost(from, address));
