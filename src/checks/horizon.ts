import type { HorizonHolder, IdAge, Slot } from '../domain/checks/checkup.js';
import { finding, notice, type Finding } from '../domain/checks/finding.js';
import { describeBackend } from '../domain/checks/open-transaction.js';
import { literal } from '../domain/checks/sql-literal.js';
import { slotOf } from '../domain/replication/entitlement.js';
import type { NodeFacts } from './node-facts.js';
import { checkupOf, primaryNode, topologyOf, valueOf, type Facts } from './observe.js';

/** What keeps VACUUM from freezing rows, and how near that has brought PostgreSQL to the end of its IDs. */

/** The rule of the alert PgcmWraparound. By default, autovacuum keeps the age below 400 million. */
const NOTABLE_AGE = 1e9;
const DANGEROUS_AGE = 1.5e9;

/** The age of a multixact's holder is unknown. Only a transaction that is this many transactions old is suspected. */
const SUSPECT_AGE = 1e6;

/** All members have the same IDs, so only the primary is judged. */
export function wraparoundFindings(facts: Facts): readonly Finding[] {
  const primary = primaryNode(facts);
  if (primary === undefined) return [];
  const ages = checkupOf(primary)?.server?.idAges ?? [];
  return ages.filter(({ age }) => age >= NOTABLE_AGE).map((one) => wraparound(one, primary, facts));
}

function wraparound({ of, database, age, stopAge }: IdAge, primary: NodeFacts, facts: Facts): Finding {
  const refused = of === 'multixact' ? 'to lock a row for several transactions' : 'all writes';
  const state =
    age >= stopAge
      ? `PostgreSQL refuses ${refused} to prevent a wraparound: its ${of} IDs are used up`
      : `only ${counted(stopAge - age)} ${of} IDs are left until PostgreSQL refuses ${refused} to prevent a wraparound`;
  const cause = of === 'multixact' ? oldestTransaction(primary) : causeOn(primary, facts, NOTABLE_AGE / 2);
  const why =
    cause === undefined
      ? 'pgcm sees nothing that holds back VACUUM'
      : `VACUUM ${of === 'multixact' ? 'may be' : 'is'} held back by ${cause.what}`;
  const text = `${state}. The oldest ID that is not frozen is in the database ${database}. ${why}. A failover cannot help`;
  const vacuum = `run on ${primary.name} as the user postgres: vacuumdb --all. If the age stays, see "Transaction IDs run out" in docs/troubleshooting.md`;
  const wayOut = cause === undefined ? vacuum : `${cause.cure}. Then ${vacuum}`;
  if (age >= stopAge && of === 'transaction') return finding('wraparound-stop', primary.name, text, wayOut);
  return (age >= DANGEROUS_AGE ? finding : notice)('wraparound', primary.name, text, wayOut);
}

const counted = (count: number): string => String(count).replace(/\B(?=(\d{3})+$)/g, ',');

export interface HorizonCause {
  readonly what: string;
  readonly cure: string;
}

function oldestTransaction(node: NodeFacts): HorizonCause | undefined {
  const oldest = checkupOf(node)?.server?.horizonHolders.find(
    ({ kind, xminAge }) => kind !== 'feedback' && xminAge >= SUSPECT_AGE,
  );
  return oldest && ofHolder(oldest, node.name);
}

/** The ages are read one after another while transactions go on. So within this share, they count as equal. */
const AS_OLD = 0.99;

/**
 * The oldest thing that holds back VACUUM on this member. The feedback of another member is followed to its cause there.
 * @param least what is younger than this many transactions does not count
 * @param behind the members that have led here
 */
export function causeOn(
  node: NodeFacts,
  facts: Facts,
  least: number,
  behind: readonly NodeFacts[] = [],
): HorizonCause | undefined {
  const { slots = [], horizonHolders = [] } = checkupOf(node)?.server ?? {};
  const oldest = Math.max(0, ...[...slots, ...horizonHolders].map(({ xminAge }) => xminAge));
  if (oldest < least) return undefined;
  const isOldest = ({ xminAge }: Slot | HorizonHolder): boolean => xminAge >= AS_OLD * oldest;
  const [holders, oldSlots] = [horizonHolders.filter(isOldest), slots.filter(isOldest)];
  // An open transaction also holds back every slot and snapshot, and a slot its copies. So the order matters.
  const open = holders.find(({ kind }) => kind === 'prepared' || kind === 'writer');
  if (open !== undefined) return ofHolder(open, node.name);
  const foreign = oldSlots.find(({ name }) => ownerOf(name, facts) === undefined);
  if (foreign !== undefined) return ofSlot(foreign, node.name);
  const [holder, slot] = [holders[0], oldSlots[0]];
  const standby = slot ? ownerOf(slot.name, facts) : holder?.kind === 'feedback' && holder.application;
  const next = facts.nodes.find((one) => one.name === standby && one !== node && !behind.includes(one));
  const there = next && causeOn(next, facts, AS_OLD * oldest, [...behind, node]);
  if (there !== undefined)
    return { ...there, what: `the feedback of the standby ${standby}, because of ${there.what}` };
  if (slot === undefined) return holder && ofHolder(holder, node.name);
  return {
    what: `the feedback of the standby ${standby}, in the slot ${slot.name} on ${node.name}`,
    cure: slot.active ? endQueriesOn(String(standby)) : `start ${standby}, or remove it from the cluster`,
  };
}

/** The member that uses this slot as a standby. */
export function ownerOf(slot: string, facts: Facts): string | undefined {
  const { members = [], reports = [] } = valueOf(facts.coordination) ?? {};
  const all = [...members, ...reports, ...facts.nodes, ...(topologyOf(facts)?.members ?? [])];
  return all.find(({ name }) => slotOf(name) === slot)?.name;
}

const endQueriesOn = (standby: string): string =>
  `on ${standby}, end the oldest transaction in pg_stat_activity, or drop the oldest slot in pg_replication_slots if nobody needs it`;

function ofSlot({ name, active, synced }: Slot, member: string): HorizonCause {
  if (synced && !active)
    return {
      what: `the copy of the failover slot ${name} on ${member}`,
      cure: 'check the receiver of this slot on the primary',
    };
  const drop = `run on ${member}: SELECT pg_drop_replication_slot('${name}')`;
  return {
    what: `the ${active ? '' : 'unused '}replication slot ${name} on ${member}`,
    cure: active
      ? `let its receiver catch up or end its old transaction; if nobody needs it, stop it and ${drop}`
      : `start its receiver; if that is gone for good, ${drop}`,
  };
}

function ofHolder(holder: HorizonHolder, member: string): HorizonCause {
  const { kind, gid, pid, user, database, application, address } = holder;
  if (kind === 'prepared')
    return {
      what: `the prepared transaction ${literal(gid)} of the user ${user}`,
      cure: `unless its transaction manager will commit it, run in the database ${database} on ${member}: ROLLBACK PREPARED ${literal(gid)}`,
    };
  if (kind === 'feedback')
    return {
      what: `the feedback of the standby ${application} at ${address || member}`,
      cure: endQueriesOn('that standby'),
    };
  return {
    what: `the transaction of ${describeBackend({ ...holder, age: 0 })} on ${member}`,
    cure: `to end it, run on ${member}: SELECT pg_terminate_backend(${pid})`,
  };
}
