import type { Slot, UnloggedTables } from '../../domain/checks/checkup.js';
import { ownerOf } from '../horizon.js';
import type { NodeAnswer, NodeFacts } from '../node-facts.js';
import { checkupOf, primaryNode, valueOf, type Facts } from '../observe.js';
import { asNotice, finding, isLoss, notice, type Finding } from '../../domain/checks/finding.js';
import { ACCEPT_LOSS_SETTING, MOST_NAMES, some } from '../../domain/checks/losses.js';

/** Findings about what PostgreSQL does not replicate, and what a switchover therefore loses. */

export interface LossOptions {
  /** True if --accept-loss was given. */
  readonly acceptsLoss?: boolean;
}

/** Makes a loss a notice if it is accepted, and otherwise adds how to accept it. */
export function weighLoss(found: Finding, { acceptsLoss = false }: LossOptions): Finding {
  if (!isLoss(found)) return found;
  if (acceptsLoss) return asNotice(found);
  return { ...found, wayOut: `${found.wayOut}. To accept the loss this time, add --accept-loss` };
}

/** Without a login or a checkup, pgcm cannot tell what a move loses. */
export function blindFindings(primary: NodeFacts): readonly Finding[] {
  const { withoutRole, accessCause } = valueOf(primary.inspection)?.postgres ?? {};
  if (withoutRole === undefined) {
    const failure = checkupOf(primary)?.failure;
    if (failure === undefined) return [];
    const text = `a switchover loses the replication slots of other programs, and pgcm could not look for any: ${failure}`;
    return [finding('loss-unknown', primary.name, text, 'to look yourself, run: TABLE pg_replication_slots')];
  }
  // Without any role, pgcm works as pgsql-cluster-manager does, and could not read a lasting consent. See `no-role`.
  if (accessCause === undefined) return [];
  const text =
    'a switchover loses the rows of unlogged tables and the replication slots of other programs, and pgcm cannot log in to look for any';
  // A primary that admits nobody needs --force anyway, and a failover would lose the same.
  return [
    { ...finding('loss-unknown', primary.name, text, 'restore the logins first'), weight: 'overridable' },
  ];
}

export function lostSlotFindings(facts: Facts, target: string): readonly Finding[] {
  const lost = slotsMissingOn(facts, target);
  const wayOut =
    'let the consumers read all changes first; afterwards, create the slots again with pg_create_logical_replication_slot, and drop them on the old primary. To keep a slot, see docs/logical-replication.md';
  return [
    ...inParts(lost.filter(({ copied }) => !copied)).map((names) => {
      const text = `a switchover to ${target} loses these logical replication slots, and their unread changes: ${names}`;
      return finding('logical-slots', primaryNode(facts)?.name ?? '', text, wayOut);
    }),
    ...notReady(lost, target),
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
  const wayOut = `to keep them, first run on ${target} for each: SELECT pg_create_physical_replication_slot('NAME', true). Afterwards, point the receiver to ${target}, and run on ${primary.name}: SELECT pg_drop_replication_slot('NAME')`;
  return inParts(lost).map((names) => {
    const text = `${target} lacks these physical replication slots, so it keeps no WAL for their receivers, and after a switchover they stay on ${primary.name}: ${names}`;
    return finding('physical-slots', primary.name, text, wayOut);
  });
}

/** For `pgcm status`. A missing copy never stands in the way of a failover. */
export function unreadySlotFindings(facts: Facts): readonly Finding[] {
  return facts.nodes
    .filter((node) => node !== primaryNode(facts) && checkupOf(node)?.server !== undefined)
    .flatMap(({ name }) => notReady(slotsMissingOn(facts, name), name));
}

function notReady(missing: readonly Slot[], member: string): readonly Finding[] {
  const wayOut =
    'a copy is ready soon after its consumer has confirmed new changes; if this lasts, see "A copy is not ready" in docs/logical-replication.md';
  return inParts(missing.filter(({ copied }) => copied)).map((names) => {
    const text = `this standby has no usable copy of these failover slots, so its promotion would lose them: ${names}`;
    return finding('slot-not-ready', member, text, wayOut);
  });
}

/** The primary's logical slots of which this member has no usable copy. */
function slotsMissingOn(facts: Facts, member: string): readonly Slot[] {
  const primary = primaryNode(facts);
  const checkup = primary && checkupOf(primary);
  if (checkup?.server === undefined) return [];
  const node = facts.nodes.find(({ name }) => name === member);
  // Another cluster manager may keep copies that PostgreSQL does not call synced. If pgcm runs PostgreSQL, such a slot
  // on a standby is left over from that member's time as the primary.
  const kept =
    (node && checkupOf(node)?.server?.slots.filter(({ synced }) => synced || !checkup.runsPostgres)) ?? [];
  return checkup.server.slots.filter(
    ({ name, logical }) => logical && !kept.some((copy) => copy.logical && copy.name === name),
  );
}

/** A finding has a length limit, and every slot must be named. */
function inParts(slots: readonly Slot[]): readonly string[] {
  const names = slots.map(({ name }) => name);
  return Array.from({ length: Math.ceil(names.length / MOST_NAMES) }, (_, part) =>
    names.slice(part * MOST_NAMES, (part + 1) * MOST_NAMES).join(', '),
  );
}

/** The shutdown of the primary ends every base backup that is taken from it, and a promotion makes one fail. */
export function lostBackupFindings(facts: Facts, target: string | undefined): readonly Finding[] {
  return facts.nodes
    .filter((node) => node === primaryNode(facts) || node.name === target)
    .flatMap((node) =>
      (valueOf(node.inspection)?.postgres?.senders ?? [])
        .filter(({ state }) => state === 'backup')
        .map(({ name, address = 'this host' }) => {
          const text = `a switchover aborts the base backup that ${name} is taking from ${address}`;
          return notice('base-backup', node.name, text, 'wait for the backup, or repeat it afterwards');
        }),
    );
}

export function unloggedFindings(answer: NodeAnswer<UnloggedTables>, primary: string): readonly Finding[] {
  const forGood = (patterns: string): string =>
    `ALTER DATABASE ... SET ${ACCEPT_LOSS_SETTING} = '${patterns}'`;
  if (answer.kind === 'not-asked') return [];
  if (answer.kind === 'failure') {
    const why = answer.why === 'unsupported' ? 'pgcm on this member is too old for that' : answer.error;
    const text = `a switchover empties unlogged tables, and pgcm could not look for any: ${why}`;
    const wayOut =
      "to look yourself, run in each database: SELECT relname FROM pg_class WHERE relpersistence = 'u'";
    return [finding('loss-unknown', primary, text, wayOut)];
  }
  const { names, count, skipped, sequences, unvacuumed } = answer.value;
  const findings: Finding[] = [];
  if (count > 0) {
    const text = `a switchover loses all rows of these unlogged tables: ${some(names, count)}`;
    const wayOut = `to keep the rows, first run: ALTER TABLE ... SET LOGGED. For tables that are only a cache, run once: ${forGood('SCHEMA.TABLE, ...')}`;
    findings.push(finding('unlogged-tables', primary, text, wayOut));
  }
  if (sequences !== undefined) {
    const text = `after a switchover, these unlogged sequences start again and repeat their values: ${some(sequences.names, sequences.count)}`;
    findings.push(
      finding(
        'unlogged-sequences',
        primary,
        text,
        'to keep their values, first run: ALTER SEQUENCE ... SET LOGGED',
      ),
    );
  }
  if (unvacuumed !== undefined) {
    const text = `the new primary has its own statistics counters, so autovacuum forgets the many changed rows of these tables: ${some(unvacuumed.names, unvacuumed.count)}`;
    findings.push(
      notice(
        'statistics',
        primary,
        text,
        'afterwards, run on the new primary: vacuumdb --all --analyze-only',
      ),
    );
  }
  if (skipped.length > 0) {
    const text = `a switchover empties unlogged tables, and pgcm could not look for any in these databases: ${some(skipped, skipped.length)}`;
    const wayOut = `let pgcm's role log in to them, or raise health-check-timeout if they are slow. For a database whose unlogged tables do not matter, run once: ${forGood('*')}`;
    findings.push(finding('loss-unknown', primary, text, wayOut));
  }
  return findings;
}
