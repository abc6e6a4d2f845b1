import type { Slot } from '../domain/checks/checkup.js';
import { finding, type Finding } from '../domain/checks/finding.js';
import { roundedSize } from '../domain/sizes.js';
import { causeOn, ownerOf } from './horizon.js';
import type { NodeFacts } from './node-facts.js';
import { checkupOf, primaryNode, reportOf, valueOf, type Facts } from './observe.js';

/** In transactions. A slot in use is held back by a long query, which ends by itself. */
const OLD_XMIN = { inactive: 100_000, active: 10_000_000 };

const hasOldXmin = ({ active, xminAge }: Slot): boolean =>
  xminAge >= OLD_XMIN[active ? 'active' : 'inactive'];

const isStandby = ({ inspection }: NodeFacts): boolean => valueOf(inspection)?.postgres?.inRecovery === true;

const dropAdvice = (name: string): string => `run there: SELECT pg_drop_replication_slot('${name}')`;

/** Without the list of members, pgcm's own slots look like those of other programs. */
const mayBeOwn = (node: NodeFacts, { coordination }: Facts): boolean =>
  checkupOf(node)?.runsPostgres === true && coordination.kind === 'failure';

/** The slots of this member that keep much WAL, or hold back VACUUM. */
export function slotFindings(node: NodeFacts, facts: Facts): readonly Finding[] {
  return (checkupOf(node)?.server?.slots ?? []).flatMap((slot) => harmOf(slot, node, facts) ?? []);
}

function harmOf(slot: Slot, node: NodeFacts, facts: Facts): Finding | undefined {
  const { name, active, synced, xminAge, retained, oversized } = slot;
  const member = ownerOf(name, facts);
  const owner = checkupOf(node)?.runsPostgres === true ? member : undefined;
  const report = owner === undefined ? undefined : reportOf(facts, owner);
  // Nobody reads from the slots of a standby. pgcm advances them, up to a checkpoint later.
  if (!active && (report?.streams === true || report?.state === 'primary')) return undefined;
  const where = isStandby(node) ? ' on the primary if hot_standby_feedback is on' : '';
  const harms = [
    ...(hasOldXmin(slot)
      ? [`has an xmin that is ${xminAge} transactions old, which holds back VACUUM${where}`]
      : []),
    ...(oversized ? [`retains ${roundedSize(retained)} of WAL`] : []),
  ].join(', and ');
  if (harms === '') return undefined;
  const found = (what: string, wayOut: string): Finding =>
    finding('slot', node.name, `${what} ${harms}`, wayOut);
  if (active) {
    const standby = hasOldXmin(slot) ? facts.nodes.find((one) => one.name === member) : undefined;
    const cause = standby && causeOn(node, facts, OLD_XMIN.active);
    return found(
      `the replication slot ${name}`,
      cause
        ? `the oldest cause is ${cause.what}; ${cause.cure}`
        : 'check its receiver: SELECT * FROM pg_stat_replication',
    );
  }
  if (owner !== undefined)
    return found(
      `pgcm's replication slot for ${owner}`,
      `see why ${owner} is behind; pgcm limits this slot, and deletes it when that member is removed`,
    );
  if (synced)
    return found(`the copy of the failover slot ${name}`, 'check the receiver of this slot on the primary');
  if (mayBeOwn(node, facts))
    return found(`the replication slot ${name}`, 'repair etcd first: a member may need this slot');
  const wayOut = isStandby(node)
    ? `if its receiver uses the primary now or is gone for good, ${dropAdvice(name)}`
    : `start its receiver; if that is gone for good, ${dropAdvice(name)}`;
  return found(`the unused replication slot ${name}`, wayOut);
}

/**
 * The unused slots of other programs on standbys, until they are old enough for `slotFindings`. A former primary keeps
 * its slots, and nothing advances them there. Another cluster manager may keep such copies on purpose.
 */
export function leftSlotFindings(facts: Facts): readonly Finding[] {
  return facts.nodes
    .filter(
      (node) => isStandby(node) && node !== primaryNode(facts) && checkupOf(node)?.runsPostgres === true,
    )
    .filter((node) => !mayBeOwn(node, facts))
    .flatMap((node) =>
      (checkupOf(node)?.server?.slots ?? [])
        .filter(({ name, active, synced }) => !active && !synced && ownerOf(name, facts) === undefined)
        .filter((slot) => !slot.copied && !slot.oversized && !hasOldXmin(slot))
        .map(({ name, logical, xminAge, retained }) => {
          const vacuum =
            xminAge > 0 ? `, and can hold back VACUUM on the primary by ${xminAge} transactions` : '';
          const text = `nothing reads the ${logical ? 'logical' : 'physical'} replication slot ${name} on this standby. So far, it retains ${roundedSize(retained)} of WAL${vacuum}`;
          return finding(
            'left-slot',
            node.name,
            text,
            `unless a receiver will use it on this member, ${dropAdvice(name)}`,
          );
        }),
    );
}
