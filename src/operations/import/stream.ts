import { describeError, PgcmError } from '../../domain/errors.js';
import type { ImportServer } from './servers.js';
import { OWN, type Flow, RECONNECT_LIMIT, COPY_AGAIN, literal, WORKER } from './servers.js';
import { until } from '../../util/time/until.js';
import { dropPublications, publicationsOn } from './tables/publications.js';
import { IMPORT_WAL_TIMEOUT } from '../../adapters/postgres/settings/receiver-timeout.js';
import { whileAdvancing, Stalled } from '../../util/time/advancing.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { equipWorker, handOverSubscription, isSuperuser, restrictedTables } from './confinement/worker.js';
import { RELATIONS, ofExtensions } from './schema/catalog.js';
import { resetReceiver } from './schema/adopt-settings.js';
import { type Blockage, blockageOf } from './tables/blockage.js';
import { FailureStreak, LOOK_INTERVAL, sightStream } from './tables/failures.js';

/** The logical replication of one database: publications and a slot on one side, and a subscription on the other. */

const SUBSCRIPTION = `pg_subscription WHERE subname = '${OWN}'
  AND subdbid = (SELECT oid FROM pg_database WHERE datname = $1)`;

/** The process that applies the changes. */
const APPLIER = `pg_stat_get_subscription((SELECT oid FROM ${SUBSCRIPTION})) w WHERE relid IS NULL`;

/** Waits for the transactions that are open and have written. */
export async function createSlot({ database, slot, from }: Flow): Promise<void> {
  await from.rows(database, `SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, slot);
}

export async function dropSlot({ database, slot, from }: Flow, signal: AbortSignal): Promise<void> {
  const sql = `SELECT CASE WHEN active THEN pg_terminate_backend(active_pid)::text
    ELSE pg_drop_replication_slot(slot_name)::text END FROM pg_replication_slots WHERE slot_name = $1`;
  const isGone = async (): Promise<boolean> => (await from.rows(database, sql, slot)).length === 0;
  await until(isGone, { what: `dropping the slot ${slot}`, every: 20 }, signal);
}

export async function unpublish(flow: Flow, signal: AbortSignal): Promise<void> {
  await dropSlot(flow, signal);
  await dropPublications(flow);
}

/** The cluster may not have the database yet. */
export const isSubscribed = ({ database, to }: Flow): Promise<boolean> =>
  to.has(to.side === 'cluster' ? 'postgres' : database, SUBSCRIPTION, to.nameOf(database));

export const subscriptionOid = async ({ database, to }: Flow): Promise<number> =>
  Number(await to.value(database, `SELECT oid FROM ${SUBSCRIPTION}`, to.nameOf(database)));

export const subscribedPublications = ({ database, to }: Flow): Promise<readonly string[]> =>
  to.list(database, `SELECT unnest(subpublications) FROM ${SUBSCRIPTION}`, to.nameOf(database));

/**
 * One process applies all commits, so it cannot wait for a flush after each. It confirms only what is on its own disk,
 * which covers a crash. But a promoted standby may lack changes that the slot has given up: see records.ts.
 */
export async function applyOptions({ database, to }: Flow): Promise<string> {
  // Since PostgreSQL 16, changes are applied as the owner of the table, whom a forced policy or a REVOKE stops.
  const restricted = restrictedTables((await isSuperuser(to, database)) ? WORKER : to.login.user);
  const isRestricted = (await to.version(database)) >= 16 && (await to.has(database, restricted));
  return `synchronous_commit = 'off', streaming = off ${isRestricted ? ', run_as_owner = true' : ''}`;
}

/** Creates a disabled subscription to the tables that are published. They must be equal on both sides. */
export async function subscribe(flow: Flow, address: string): Promise<void> {
  const { database, slot, from, to } = flow;
  const isConfined = await isSuperuser(to, database);
  if (isConfined) await equipWorker(to, database);
  const statement = `CREATE SUBSCRIPTION ${OWN} CONNECTION ${literal(address)} PUBLICATION ${(await publicationsOn(from, database)).join()}
    WITH (slot_name = ${slot}, create_slot = false, copy_data = false, enabled = false, ${await applyOptions(flow)})`;
  // This keeps the password from a server that logs DDL, or failed statements.
  await to.rows(database, `SELECT FROM set_config('pgcm.statement', $1, false)`, statement);
  await to.rows(
    database,
    `DO $$ BEGIN EXECUTE current_setting('pgcm.statement'); EXCEPTION WHEN OTHERS THEN RAISE '%', SQLERRM; END $$`,
  );
  if (isConfined) await handOverSubscription(to, database);
}

/**
 * A source is silent for half of its wal_sender_timeout while it skips a large transaction, such as the refresh of a
 * materialized view. With a shorter limit, the subscription would begin that transaction again and again.
 */
export async function setPatience(cluster: ImportServer, isPatient: boolean): Promise<void> {
  const name = 'wal_receiver_timeout';
  // A longer timeout is the administrator's, whose own subscriptions may need it.
  const suits = isPatient ? 'setting::int NOT BETWEEN 1 AND $2::int - 1' : 'setting = $2';
  const isSet = await cluster.has(
    'postgres',
    `pg_settings WHERE CASE WHEN name = $1 THEN ${suits} END`,
    name,
    IMPORT_WAL_TIMEOUT,
  );
  if (isSet === isPatient) return;
  await cluster.rows('postgres', `ALTER SYSTEM SET ${name} = ${isPatient ? IMPORT_WAL_TIMEOUT : 'DEFAULT'}`);
  await cluster.rows('postgres', 'SELECT pg_reload_conf()');
}

/** Works without the other side. */
export async function unsubscribe(flow: Flow): Promise<void> {
  if (!(await isSubscribed(flow))) return;
  await resetReceiver(flow);
  await flow.to.rows(
    flow.database,
    `ALTER SUBSCRIPTION ${OWN} DISABLE; ALTER SUBSCRIPTION ${OWN} SET (slot_name = NONE); DROP SUBSCRIPTION ${OWN}`,
  );
}

export const hasSlot = ({ database, slot, from }: Flow): Promise<boolean> =>
  from.has(
    database,
    `pg_replication_slots WHERE slot_name = $1 AND wal_status IS DISTINCT FROM 'lost'`,
    slot,
  );

/** Leaves an enabled subscription alone, because each ALTER SUBSCRIPTION voids the proofs. */
export async function enableSubscription({ database, to }: Flow): Promise<void> {
  if (await to.has(database, `${SUBSCRIPTION} AND NOT subenabled`, to.nameOf(database)))
    await to.rows(database, `ALTER SUBSCRIPTION ${OWN} ENABLE`);
}

/** When the cluster's apply worker began. Undefined if none runs. */
export const workerStart = ({ database, to }: Flow): Promise<string | undefined> =>
  to.value(
    database,
    `SELECT (SELECT backend_start::text FROM pg_stat_get_activity(w.pid)) FROM ${APPLIER} AND w.pid IS NOT NULL`,
    database,
  );

/** Disables the cluster's subscription, and returns when its worker has ended. */
export async function stopSubscription({ database, to }: Flow, signal: AbortSignal): Promise<void> {
  await to.rows(database, `ALTER SUBSCRIPTION ${OWN} DISABLE`);
  const hasEnded = async (): Promise<boolean> =>
    (await to.rows(database, `SELECT pg_terminate_backend(pid) FROM ${APPLIER}`, database)).length === 0;
  await until(hasEnded, { what: `stopping the subscription of ${database}`, every: 10 }, signal);
}

/**
 * A position in the WAL after all earlier commits. The transaction id adds a commit record behind it, so the stream passes
 * the position even if nobody writes. A write to a table would reach the other subscribers of that server too.
 */
export const markPosition = async ({ database, from }: Flow): Promise<string> =>
  String(await from.value(database, 'SELECT pg_current_wal_insert_lsn()::text, pg_current_xact_id()'));

/** The worker handles one message after the other, and transactions arrive in the order of their commits. */
export const hasApplied = ({ database, to }: Flow, position: string): Promise<boolean> =>
  to.has(database, `${APPLIER} AND received_lsn > $2`, to.nameOf(database), position);

/** A worker that fails again and again receives messages too, but stays young. */
const HEARD = `SELECT last_msg_receipt_time::text FROM ${APPLIER}
  AND (SELECT backend_start < now() - interval '30 s' FROM pg_stat_get_activity(w.pid))`;

/** Returns when all commits before the position have arrived. By default, these are all so far. */
export async function drain(flow: Flow, signal: AbortSignal, marked?: string): Promise<void> {
  const { database, from, to } = flow;
  const position = marked ?? (await markPosition(flow));
  const what = `database ${database}: waiting for the changes of ${from.title}`;
  const arrives = async (on: AbortSignal, watchesFailures: boolean): Promise<boolean> => {
    const streak = new FailureStreak();
    while (!(await until(() => hasApplied(flow, position), { what, every: 3, limit: LOOK_INTERVAL }, on)))
      if (watchesFailures && streak.see(await sightStream(flow))) return false;
    return true;
  };
  const advancing = {
    what,
    gauge: () => to.value(database, HEARD, to.nameOf(database)),
    stall: RECONNECT_LIMIT,
  };
  try {
    if (await whileAdvancing(advancing, signal, (on) => arrives(on, true))) return;
    const blockage = await blockageOf(flow, signal);
    if (blockage !== undefined)
      throw new PgcmError('refused', `${what}: ${blockage.cause}. ${await cureFor(flow, blockage)}`);
    await whileAdvancing(advancing, signal, (on) => arrives(on, false));
  } catch (error) {
    if (!(error instanceof Stalled)) throw error;
    const next = to.side === 'cluster' ? COPY_AGAIN : GIVE_UP;
    throw new PgcmError(
      'timed-out',
      `${describeError(error)}. PostgreSQL's log on ${to.title} says why. ${next}`,
    );
  }
}

const GIVE_UP = 'To do without the way back, run: pgcm import finish';

/** After a switch, only the cluster has the newest commits, and pgcm deletes no row on either side. */
async function cureFor(flow: Flow, { tables }: Blockage): Promise<string> {
  if (flow.to.side === 'cluster') return COPY_AGAIN;
  if (tables.length === 0) return GIVE_UP;
  const own = (await subscribedPublications(flow)).filter((name) =>
    tables.some((oid) => name.startsWith(`${OWN}_${oid}_`)),
  );
  const leaveOut = `, or run there ALTER SUBSCRIPTION ${OWN} DROP PUBLICATION ${own.join()}, and go on with "Repair the way back" in the manual`;
  return `Correct that on the source${own.length > 0 ? leaveOut : ''}. ${GIVE_UP}`;
}

/** A quiet server flushes the mark of `drain` only after its wal_writer_delay, which is usually 200 ms. */
const SMALL_LAG: Milliseconds = 300;

/** Returns when the lag is small, or no longer shrinks. @returns that lag */
export async function catchUp(flow: Flow, signal: AbortSignal): Promise<Milliseconds> {
  for (let last = Infinity; ;) {
    const began = monotonic();
    await drain(flow, signal);
    const lag = monotonic() - began;
    if (lag < SMALL_LAG || lag >= last) return lag;
    last = lag;
  }
}

/** After RESTART, and before the first use, only the sequence itself shows its value. */
const SEQUENCES = `
  SELECT coalesce(json_agg(json_build_array(name, value IS NOT NULL, coalesce(value::text, substring(
    query_to_xml('SELECT last_value FROM ' || name, false, true, '')::text FROM '<last_value>(.*)</last_value>')))), '[]')::text
  FROM (SELECT seqrelid::regclass::text AS name, pg_sequence_last_value(seqrelid) AS value FROM pg_sequence
        WHERE seqrelid IN (SELECT oid FROM ${RELATIONS} c WHERE relkind = 'S' UNION SELECT unnest(extconfig) FROM pg_extension)) s`;

export async function copySequences({ database, from, to }: Flow): Promise<void> {
  await to.rows(
    database,
    // On the source, the import's role may not set the sequences of an extension.
    `SELECT count(setval(c.oid, (s->>2)::int8, (s->>1)::bool)) FROM jsonb_array_elements($1) s JOIN pg_class c ON c.oid = to_regclass(s->>0)
     WHERE c.oid NOT IN ${ofExtensions('pg_class')} OR has_table_privilege(c.oid, 'UPDATE')`,
    await from.value(database, SEQUENCES),
  );
}
