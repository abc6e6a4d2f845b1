import type { Slot } from '../domain/checks/checkup.js';
import type { Finding } from '../domain/checks/finding.js';
import { vacuum } from '../domain/problems/findings/vacuum.js';
import { causeOn, ownerOf } from './horizon.js';
import type { NodeFacts } from './node-facts.js';
import { checkupOf, primaryNode, reportOf, valueOf, type Facts } from './observe.js';

/** In transactions. A slot in use is held back by a long query, which ends by itself. */
const OLD_XMIN = { inactive: 100_000, active: 10_000_000 };

const hasOldXmin = ({ active, xminAge }: Slot): boolean =>
  xminAge >= OLD_XMIN[active ? 'active' : 'inactive'];

const isStandby = ({ inspection }: NodeFacts): boolean => valueOf(inspection)?.postgres?.inRecovery === true;

/** Without the list of members, pgcm's own slots look like those of other programs. */
const mayBeOwn = (node: NodeFacts, { coordination }: Facts): boolean =>
  checkupOf(node)?.runsPostgres === true && coordination.kind === 'failure';

/** The slots of this member that keep much WAL, or hold back VACUUM. */
export function slotFindings(node: NodeFacts, facts: Facts): readonly Finding[] {
  return (checkupOf(node)?.server?.slots ?? []).flatMap((slot) => harmOf(slot, node, facts) ?? []);
}

function harmOf(slot: Slot, node: NodeFacts, facts: Facts): Finding | undefined {
  const { name, active, synced, oversized } = slot;
  const member = ownerOf(name, facts);
  const owner = checkupOf(node)?.runsPostgres === true ? member : undefined;
  const report = owner === undefined ? undefined : reportOf(facts, owner);
  // Nobody reads from the slots of a standby. pgcm advances them, up to a checkpoint later.
  if (!active && (report?.streams === true || report?.state === 'primary')) return undefined;
  if (!hasOldXmin(slot) && !oversized) return undefined;
  const values = { ...slot, hasOldXmin: hasOldXmin(slot), isOnStandby: isStandby(node) };
  if (active) {
    const standby = hasOldXmin(slot) ? facts.nodes.find((one) => one.name === member) : undefined;
    const cause = standby && causeOn(node, facts, OLD_XMIN.active);
    return vacuum('active-slot-lags', node.name, { ...values, cause });
  }
  if (owner !== undefined) return vacuum('member-slot-lags', node.name, { ...values, owner });
  if (synced) return vacuum('slot-copy-lags', node.name, values);
  return vacuum(mayBeOwn(node, facts) ? 'unknown-slot-lags' : 'unused-slot-lags', node.name, values);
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
        .map((slot) => vacuum('slot-left-on-standby', node.name, slot)),
    );
}
