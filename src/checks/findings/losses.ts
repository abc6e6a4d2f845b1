import type { Slot, UnloggedTables } from '../../domain/checks/checkup.js';
import { ownerOf } from '../horizon.js';
import type { NodeAnswer, NodeFacts } from '../node-facts.js';
import { checkupOf, primaryInspection, primaryNode, valueOf, type Facts } from '../observe.js';
import { asNotice, isLoss, under, type Finding } from '../../domain/checks/finding.js';
import { MOST_NAMES } from '../../domain/checks/losses.js';
import { foreign } from '../../domain/problems/problem.js';
import { lossFinding } from '../../domain/problems/switchover/losses.js';
import { addition } from '../../domain/problems/switchover/additions.js';

/** Findings about what PostgreSQL does not replicate, and what a switchover therefore loses. */

export interface LossOptions {
  /** True if --accept-loss was given. */
  readonly acceptsLoss?: boolean;
}

/** Makes a loss a notice if it is accepted, and otherwise adds how to accept it. */
export function weighLoss(found: Finding, { acceptsLoss = false }: LossOptions): Finding {
  if (!isLoss(found)) return found;
  return acceptsLoss
    ? asNotice(found)
    : under(addition('loss-not-accepted', found.hosts, { loss: found }), found);
}

/** Without a login or a checkup, pgcm cannot tell what a move loses. */
export function blindFindings(primary: NodeFacts): readonly Finding[] {
  const { withoutRole, accessCause } = valueOf(primary.inspection)?.postgres ?? {};
  if (withoutRole === undefined) {
    const failure = checkupOf(primary)?.failure;
    if (failure === undefined) return [];
    return [lossFinding('slots-not-searched', primary.name, { error: foreign(failure) })];
  }
  // Without any role, pgcm works as pgsql-cluster-manager does, and could not read a lasting consent. See `no-role`.
  if (accessCause === undefined) return [];
  // A primary that admits nobody needs --force anyway, and a failover would lose the same.
  return [{ ...lossFinding('losses-need-login', primary.name), weight: 'overridable' }];
}

export function lostSlotFindings(facts: Facts, target: string): readonly Finding[] {
  return [...uncopiedSlotFindings(facts, target), ...notReady(slotsMissingOn(facts, target), target)];
}

/** The primary's slots that nobody copies to the target. */
export function uncopiedSlotFindings(facts: Facts, target: string): readonly Finding[] {
  return [
    ...inParts(slotsMissingOn(facts, target).filter(({ copied }) => !copied)).map((slots) =>
      lossFinding('loses-logical-slots', primaryNode(facts)?.name ?? [], { slots, target }),
    ),
    ...lostPhysicalSlots(facts, target),
  ];
}

/** The slots of other programs, such as a backup tool. A slot that exists on the target keeps the WAL there. */
function lostPhysicalSlots(facts: Facts, target: string): readonly Finding[] {
  const primary = primaryNode(facts);
  if (primary === undefined) return [];
  const physicalOn = (member: string): readonly Slot[] =>
    facts.nodes
      .flatMap((node) => (node.name === member ? (checkupOf(node)?.server?.slots ?? []) : []))
      .filter(({ logical }) => !logical);
  const kept = new Set(physicalOn(target).map(({ name }) => name));
  // Another cluster manager's agent makes the slots of the members itself, and may put a prefix before their names.
  const namesOf = (slot: string): readonly string[] =>
    checkupOf(primary)?.runsPostgres === true
      ? [slot]
      : [slot, ...[...slot.matchAll(/_/g)].map(({ index }) => slot.slice(index + 1))];
  const lost = physicalOn(primary.name).filter(
    ({ name }) => !kept.has(name) && namesOf(name).every((one) => ownerOf(one, facts) === undefined),
  );
  return inParts(lost).map((slots) => lossFinding('loses-physical-slots', primary.name, { slots, target }));
}

/** For `pgcm status`. A missing copy never stands in the way of a failover. */
export function unreadySlotFindings(facts: Facts): readonly Finding[] {
  return facts.nodes
    .filter((node) => node !== primaryNode(facts) && checkupOf(node)?.server !== undefined)
    .flatMap(({ name }) => notReady(slotsMissingOn(facts, name), name));
}

function notReady(missing: readonly Slot[], member: string): readonly Finding[] {
  return inParts(missing.filter(({ copied }) => copied)).map((slots) =>
    lossFinding('slot-copies-not-ready', member, { slots }),
  );
}

/** The primary's logical slots of which this member has no usable copy. */
function slotsMissingOn(facts: Facts, member: string): readonly Slot[] {
  const checkup = primaryInspection(facts)?.checkup;
  if (checkup?.server === undefined) return [];
  const node = facts.nodes.find(({ name }) => name === member);
  // Another cluster manager may keep copies that PostgreSQL does not call synced. If pgcm runs PostgreSQL, such a slot
  // on a standby is left over from that member's time as the primary.
  const kept = checkupOf(node)?.server?.slots.filter(({ synced }) => synced || !checkup.runsPostgres) ?? [];
  return checkup.server.slots.filter(
    ({ name, logical }) => logical && !kept.some((copy) => copy.logical && copy.name === name),
  );
}

/** A finding has a length limit, and every slot must be named. */
function inParts(slots: readonly Slot[]): readonly (readonly string[])[] {
  const names = slots.map(({ name }) => name);
  return Array.from({ length: Math.ceil(names.length / MOST_NAMES) }, (_, part) =>
    names.slice(part * MOST_NAMES, (part + 1) * MOST_NAMES),
  );
}

/** The shutdown of the primary ends every base backup that is taken from it, and a promotion makes one fail. */
export function lostBackupFindings(facts: Facts, target: string | undefined): readonly Finding[] {
  return facts.nodes
    .filter((node) => node === primaryNode(facts) || node.name === target)
    .flatMap((node) =>
      (valueOf(node.inspection)?.postgres?.senders ?? [])
        .filter(({ state }) => state === 'backup')
        .map(({ name, address }) => lossFinding('aborts-base-backup', node.name, { name, address })),
    );
}

export function unloggedFindings(answer: NodeAnswer<UnloggedTables>, primary: string): readonly Finding[] {
  if (answer.kind === 'not-asked') return [];
  if (answer.kind === 'failure')
    return [lossFinding('unlogged-not-searched', primary, { error: foreign(answer.error) })];
  const { names, count, skipped, sequences, unvacuumed } = answer.value;
  return [
    count > 0 && lossFinding('loses-unlogged-rows', primary, { names, count }),
    sequences !== undefined && lossFinding('resets-unlogged-sequences', primary, sequences),
    unvacuumed !== undefined && lossFinding('loses-statistics', primary, unvacuumed),
    skipped.length > 0 &&
      lossFinding('databases-not-searched', primary, { names: skipped, count: skipped.length }),
  ].filter((one) => one !== false);
}
