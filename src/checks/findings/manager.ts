import { isDeepStrictEqual } from 'node:util';
import {
  isNative,
  labelOf,
  movesOf,
  primariesOf,
  primaryNode,
  silentEndpoints,
  topologyOf,
  valueOf,
  type Facts,
} from '../observe.js';
import { withOneEtcdOutage } from '../circumstances/etcd-outage.js';
import { mayServeUnseen, membersOf } from '../members.js';
import type { Finding } from '../../domain/checks/finding.js';
import { foreign, plainValues, UNCODED } from '../../domain/problems/problem.js';
import { clusterFinding, type Primaryless } from '../../domain/problems/switchover/cluster.js';
import { nodeFinding } from '../../domain/problems/switchover/nodes.js';

/** The problems that the cluster manager reports, such as a lost quorum, no primary, or two primaries. */
export function managerFindings(facts: Facts): readonly Finding[] {
  return [...quorum(facts), ...primary(facts), ...obstaclesOf(facts)];
}

function quorum({ nodes }: Facts): readonly Finding[] {
  const cut = nodes.filter(({ inspection }) => {
    const found = valueOf(inspection)?.manager;
    // `obstacles` lists the problems that the cluster manager reports, and managerFindings() turns each into a finding.
    // Skip a node whose list already has `no-quorum`, so that the lost quorum is not reported twice.
    return found?.topology.quorum === false && !found.obstacles.some(({ kind }) => kind === 'no-quorum');
  });
  return cut.map((node) => clusterFinding('node-without-quorum', labelOf(node)));
}

function primary(facts: Facts): readonly Finding[] {
  const primaries = primariesOf(facts);
  if (primaries.length > 1) return [clusterFinding('manager-sees-two-primaries', [], { members: primaries })];
  const found = topologyOf(facts)?.primary;
  if (primaries.length === 1 || found?.kind !== 'none') return [];
  return [clusterFinding('manager-sees-no-primary', [], { why: foreign(found.why), ...primaryless(facts) })];
}

function primaryless(facts: Facts): Primaryless {
  return { isNative: isNative(facts), mayServeUnseen: mayServeUnseen(membersOf(facts)) };
}

/**
 * Returns the conditions in the cluster manager that can get in the way of a switchover, such as maintenance mode.
 * Merges the reports of all nodes, and removes duplicates.
 */
export function obstaclesOf(facts: Facts): readonly Finding[] {
  const reported = facts.nodes.flatMap(({ inspection }) => valueOf(inspection)?.manager?.obstacles ?? []);
  const all = withOneEtcdOutage(reported, facts);
  // 0.6.0 sends the same obstacles without their codes.
  const isTwin = (one: Finding, other: Finding): boolean =>
    [one.code, other.code].includes(UNCODED)
      ? one.kind === other.kind && one.text === other.text
      : isDeepStrictEqual(identityOf(one), identityOf(other));
  return all.filter((one, index) => all.findIndex((other) => isTwin(one, other)) === index);
}

const identityOf = ({ code, hosts, values, text }: Finding): unknown => [
  code,
  hosts,
  plainValues(values),
  text,
];

/**
 * Reports a problem if the failover API (`pgcm supervise`) on the primary's node is unreachable. pgcm needs this API to
 * move the primary.
 */
export function primaryApiFindings(facts: Facts): readonly Finding[] {
  const [one, another] = primariesOf(facts);
  if (one === undefined || another !== undefined || primaryNode(facts) !== undefined) return [];
  return [nodeFinding('primary-without-api', one, { silent: silentEndpoints(facts) })];
}

/**
 * A switchover asks the cluster manager to move the primary, and removes this request when it finishes. This function
 * reports leftover requests, which would influence the choice of the next primary.
 * @param isLeftover returns true if the switchover with the given id is no longer running
 */
export function leftoverMoves(facts: Facts, isLeftover: (run: string) => boolean): readonly Finding[] {
  return (movesOf(facts) ?? []).filter(isLeftover).map((run) => clusterFinding('leftover-move', [], { run }));
}

/**
 * Returns a finding if there is no primary and every member that may be promoted is down. Reports nothing for a cluster
 * without an entitlement record, because only that record lists the promotable members.
 */
export function entitlementFindings(facts: Facts): readonly Finding[] {
  const topology = topologyOf(facts);
  const reading = valueOf(facts.entitlement);
  if (topology?.primary.kind !== 'none' || reading?.kind !== 'record') return [];
  const names = [...reading.record.entitled.keys()].sort();
  const up = topology.members.filter(({ online, role }) => online && role !== 'stopped');
  if (up.some(({ name }) => names.includes(name))) return [];
  return [clusterFinding('entitled-members-down', [], { members: names, ...primaryless(facts) })];
}
