import type { HorizonHolder, IdAge, Slot } from '../../checks/checkup.js';
import { describeBackend } from '../../checks/open-transaction.js';
import { literal } from '../../checks/sql-literal.js';
import { roundedSize } from '../../sizes.js';
import { findings, problems } from '../catalogue.js';
import type { Problem } from '../problem.js';
import type { Words } from '../word.js';
import { counted } from './phrases.js';

const CHECK_RECEIVER = 'check the receiver of this slot on the primary';

const drop = (slot: string, where = 'there'): string =>
  `run ${where}: SELECT pg_drop_replication_slot('${slot}')`;

const endQueriesOn = (standby: string): string =>
  `on ${standby}, terminate the oldest transaction in pg_stat_activity, or drop the oldest slot in pg_replication_slots if nobody needs it`;

export const rollBack = (v: { gid: string; database: string }, member: string): string =>
  `unless its transaction manager will commit it, run in the database ${v.database} on ${member}: ROLLBACK PREPARED ${literal(v.gid)}`;

export const terminate = ({ pid }: { pid: number }, member: string): string =>
  `to terminate it, run on ${member}: SELECT pg_terminate_backend(${pid})`;

/** What holds back VACUUM on a member. */
// prettier-ignore
export const heldBy = problems({
  'xmin-of-prepared': (v: HorizonHolder, member) => [`the prepared transaction ${literal(v.gid)} of the user ${v.user}`, rollBack(v, member)],
  'xmin-of-transaction': (v: HorizonHolder, member) => [`the transaction of ${describeBackend({ ...v, age: 0 })} on ${member}`, terminate(v, member)],
  'xmin-of-feedback': (v: HorizonHolder, member) => [`the feedback of the standby ${v.application} at ${v.address || member}`, endQueriesOn('that standby')],
  'xmin-of-standby': (v: { cause: Problem }, standby) => [`the feedback of the standby ${standby}, because of ${v.cause.text}`, v.cause.wayOut],
  'xmin-of-standby-slot': (v: Slot & { standby: string }, member) => [`the feedback of the standby ${v.standby}, in the slot ${v.name} on ${member}`,
    v.active ? endQueriesOn(v.standby) : `start ${v.standby}, or remove it from the cluster`],
  'xmin-of-slot': ({ name, active, synced }: Slot, member) => [`the ${active ? 'replication' : synced ? 'copy of the failover' : 'unused replication'} slot ${name} on ${member}`,
    active ? `let its receiver catch up or end its old transaction; if nobody needs it, stop it and ${drop(name, `on ${member}`)}`
      : synced ? CHECK_RECEIVER : `start its receiver; if that is gone for good, ${drop(name, `on ${member}`)}`],
});

function wraparound(v: IdAge & { cause: Problem | undefined }, primary: string): Words {
  const { of, database, age, stopAge, cause } = v;
  const refuses = `PostgreSQL refuses ${of === 'multixact' ? 'to lock a row for several transactions' : 'all writes'} to prevent a wraparound`;
  const state =
    age >= stopAge
      ? `${refuses}: its ${of} IDs are used up`
      : `only ${counted(stopAge - age)} ${of} IDs are left until ${refuses}`;
  const why = cause && `VACUUM ${of === 'multixact' ? 'may be' : 'is'} held back by ${cause.text}`;
  return [
    `${state}. The oldest ID that is not frozen is in the database ${database}. ${why ?? 'pgcm sees nothing that holds back VACUUM'}. A failover cannot help`,
    `${cause ? `${cause.wayOut}. Then ` : ''}run on ${primary} as the user postgres: vacuumdb --all. If the age stays, see "Transaction IDs run out" in docs/troubleshooting.md`,
  ];
}

type HarmfulSlot = Slot & { hasOldXmin: boolean; isOnStandby: boolean };

function harms({ hasOldXmin, xminAge, isOnStandby, oversized, retained }: HarmfulSlot): string {
  const where = isOnStandby ? ' on the primary if hot_standby_feedback is on' : '';
  const xmin = `has an xmin that is ${xminAge} transactions old, which holds back VACUUM${where}`;
  return [hasOldXmin && xmin, oversized && `retains ${roundedSize(retained)} of WAL`]
    .filter(Boolean)
    .join(', and ');
}

/** Old IDs, and replication slots. */
// prettier-ignore
export const vacuum = findings({
  wraparound: { 'ids-run-out': wraparound },
  'wraparound-stop': { 'transaction-ids-used-up': wraparound },
  slot: {
    'active-slot-lags': (v: HarmfulSlot & { cause: Problem | undefined }) => [`the replication slot ${v.name} ${harms(v)}`,
      v.cause ? `the oldest cause is ${v.cause.text}; ${v.cause.wayOut}` : 'check its receiver: SELECT * FROM pg_stat_replication'],
    'member-slot-lags': (v: HarmfulSlot & { owner: string }) => [`pgcm's replication slot for ${v.owner} ${harms(v)}`,
      `see why ${v.owner} is behind; pgcm limits this slot, and deletes it when that member is removed`],
    'slot-copy-lags': (v: HarmfulSlot) => [`the copy of the failover slot ${v.name} ${harms(v)}`, CHECK_RECEIVER],
    'unknown-slot-lags': (v: HarmfulSlot) => [`the replication slot ${v.name} ${harms(v)}`,
      'repair etcd first: a member may need this slot'],
    'unused-slot-lags': (v: HarmfulSlot) => [`the unused replication slot ${v.name} ${harms(v)}`,
      `${v.isOnStandby ? 'if its receiver uses the primary now or' : 'start its receiver; if that'} is gone for good, ${drop(v.name)}`],
  },
  'left-slot': { 'slot-left-on-standby': ({ name, logical, xminAge, retained }: Slot) => [`nothing reads the ${logical ? 'logical' : 'physical'} replication slot ${name} on this standby. So far, it retains ${roundedSize(retained)} of WAL${xminAge > 0 ? `, and can hold back VACUUM on the primary by ${xminAge} transactions` : ''}`,
    `unless a receiver will use it on this member, ${drop(name)}`] },
});
