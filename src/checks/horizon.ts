import type { HorizonHolder, IdAge, Slot } from '../domain/checks/checkup.js';
import { asNotice, type Finding } from '../domain/checks/finding.js';
import { heldBy, vacuum } from '../domain/problems/findings/vacuum.js';
import type { Problem } from '../domain/problems/problem.js';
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

function wraparound(ids: IdAge, primary: NodeFacts, facts: Facts): Finding {
  const cause =
    ids.of === 'multixact' ? oldestTransaction(primary) : causeOn(primary, facts, NOTABLE_AGE / 2);
  const isStopped = ids.age >= ids.stopAge && ids.of === 'transaction';
  const code = isStopped ? 'transaction-ids-used-up' : 'ids-run-out';
  const found = vacuum(code, primary.name, { ...ids, cause });
  return isStopped || ids.age >= DANGEROUS_AGE ? found : asNotice(found);
}

export function oldestTransaction(node: NodeFacts): Problem | undefined {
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
): Problem | undefined {
  const { slots = [], horizonHolders = [] } = checkupOf(node)?.server ?? {};
  const oldest = Math.max(0, ...[...slots, ...horizonHolders].map(({ xminAge }) => xminAge));
  if (oldest < least) return undefined;
  const isOldest = ({ xminAge }: Slot | HorizonHolder): boolean => xminAge >= AS_OLD * oldest;
  const [holders, oldSlots] = [horizonHolders.filter(isOldest), slots.filter(isOldest)];
  // An open transaction also holds back every slot and snapshot, and a slot its copies. So the order matters.
  const open = holders.find(({ kind }) => kind === 'prepared' || kind === 'writer');
  if (open !== undefined) return ofHolder(open, node.name);
  const foreign = oldSlots.find(({ name }) => ownerOf(name, facts) === undefined);
  if (foreign !== undefined) return heldBy('xmin-of-slot', node.name, foreign);
  const [holder, slot] = [holders[0], oldSlots[0]];
  const standby = slot ? ownerOf(slot.name, facts) : holder?.kind === 'feedback' && holder.application;
  const next = facts.nodes.find((one) => one.name === standby && one !== node && !behind.includes(one));
  const there = next && causeOn(next, facts, AS_OLD * oldest, [...behind, node]);
  if (there !== undefined) return heldBy('xmin-of-standby', String(standby), { cause: there });
  if (slot === undefined) return holder && ofHolder(holder, node.name);
  return heldBy('xmin-of-standby-slot', node.name, { ...slot, standby: String(standby) });
}

/** The member that uses this slot as a standby. */
export function ownerOf(slot: string, facts: Facts): string | undefined {
  const { members = [], reports = [] } = valueOf(facts.coordination) ?? {};
  const all = [...members, ...reports, ...facts.nodes, ...(topologyOf(facts)?.members ?? [])];
  return all.find(({ name }) => slotOf(name) === slot)?.name;
}

function ofHolder(holder: HorizonHolder, member: string): Problem {
  const kind = holder.kind === 'writer' || holder.kind === 'reader' ? 'transaction' : holder.kind;
  return heldBy(`xmin-of-${kind}`, member, holder);
}
