import {
  isNative,
  labelOf,
  movesOf,
  primariesOf,
  primaryNode,
  topologyOf,
  valueOf,
  whyNoApi,
  type Facts,
} from '../observe.js';
import { mayServeUnseen, membersOf } from '../members.js';
import { finding, type Finding } from '../../domain/checks/finding.js';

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
  const wayOut = 'repair the network, or start the other nodes';
  return cut.map((node) =>
    finding(
      'no-quorum',
      labelOf(node),
      'this node has no quorum, because it does not reach enough other nodes',
      wayOut,
    ),
  );
}

function primary(facts: Facts): readonly Finding[] {
  const primaries = primariesOf(facts);
  if (primaries.length > 1) {
    const text = `more than one member is primary: ${primaries.join(', ')}`;
    const advice = 'stop all applications that write; then find out which member has the right data';
    return [finding('two-primaries', '', text, advice)];
  }
  const found = topologyOf(facts)?.primary;
  if (primaries.length === 1 || found?.kind !== 'none') return [];
  const ifNative = mayServeUnseen(membersOf(facts))
    ? 'a standby still streams, so the last primary may still take writes. Ask again after 10 s. Before you promote another member, run on the last primary: systemctl restart pgcm-supervise'
    : 'pgcm status shows what each member waits for; see "The primary is lost" in docs/troubleshooting.md';
  const wayOut = isNative(facts)
    ? ifNative
    : 'check the status of the cluster manager to see what prevents a promotion';
  return [finding('no-primary', '', `there is no primary: ${found.why}`, wayOut)];
}

/**
 * Returns the conditions in the cluster manager that can get in the way of a switchover, such as maintenance mode.
 * Merges the reports of all nodes, and removes duplicates.
 */
export function obstaclesOf({ nodes }: Facts): readonly Finding[] {
  const all = nodes.flatMap(({ inspection }) => valueOf(inspection)?.manager?.obstacles ?? []);
  return [...new Map(all.map((obstacle) => [`${obstacle.kind} ${obstacle.text}`, obstacle])).values()];
}

/**
 * Reports a problem if the failover API (`pgcm supervise`) on the primary's node is unreachable. pgcm needs this API to
 * move the primary.
 */
export function primaryApiFindings(facts: Facts): readonly Finding[] {
  const [one, another] = primariesOf(facts);
  if (one === undefined || another !== undefined || primaryNode(facts) !== undefined) return [];
  const text = `this member is the primary, but pgcm cannot reach its failover API: ${whyNoApi(facts)}`;
  return [
    finding(
      'no-endpoint',
      one,
      text,
      'start pgcm supervise on this member, or add its endpoint to failover-api-endpoints',
    ),
  ];
}

/**
 * A switchover asks the cluster manager to move the primary, and removes this request when it finishes. This function
 * reports leftover requests, which would influence the choice of the next primary.
 * @param isLeftover returns true if the switchover with the given id is no longer running
 */
export function leftoverMoves(facts: Facts, isLeftover: (run: string) => boolean): readonly Finding[] {
  const wayOut =
    'pgcm supervise removes this request, usually within 15s; to remove it now, run: pgcm cleanup';
  return (movesOf(facts) ?? [])
    .filter(isLeftover)
    .map((run) =>
      finding(
        'leftover-move',
        '',
        `the cluster manager still has a request to move the primary, left by switchover ${run}`,
        wayOut,
      ),
    );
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
  const text = `no running member can be promoted without the loss of acknowledged commits; only these members have every acknowledged commit: ${names.join(', ')}`;
  return [
    finding(
      'nobody-entitled',
      '',
      text,
      isNative(facts)
        ? 'start one of these members. If they are lost for good, run on another member: pgcm recover --dry-run'
        : 'start one of these members; if their disks are lost, see "All members that may be promoted are lost" in docs/troubleshooting.md',
    ),
  ];
}
