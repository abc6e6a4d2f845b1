import { randomUUID } from 'node:crypto';
import { IMPORT_WAL_TIMEOUT } from '../../adapters/postgres/settings/keep-settings.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { Stalled, whileAdvancing } from '../../util/time/advancing.js';
import { monotonic } from '../../util/time/clock.js';
import { until } from '../../util/time/until.js';
import { NO_IDENTITY, RELATIONS, TABLES } from './schema.js';
import { literal, OWN, some, type Flow, type ImportServer } from './servers.js';

/** The logical replication of one database: a publication and a slot on one side, and a subscription on the other. */

const SUBSCRIPTION = `pg_subscription WHERE subname = '${OWN}'
  AND subdbid = (SELECT oid FROM pg_database WHERE datname = $1)`;

/** Only a superuser may publish all tables. The list also keeps a later table without a key writable. */
export async function publish({ database, from }: Flow): Promise<void> {
  const tables = await from.list(database, `SELECT 'ONLY ' || oid::regclass FROM ${TABLES} c`);
  // The check may be hours old.
  const keyless = await from.list(
    database,
    `SELECT oid::regclass::text FROM ${TABLES} c WHERE ${NO_IDENTITY}`,
  );
  if (keyless.length > 0)
    throw new PgcmError(
      'refused',
      `database ${database}: these tables on ${from.title} need a primary key: ${some(keyless)}`,
    );
  await from.rows(
    database,
    `CREATE SCHEMA IF NOT EXISTS ${OWN};
     CREATE TABLE IF NOT EXISTS ${OWN}.marker (id int PRIMARY KEY, token text);
     INSERT INTO ${OWN}.marker VALUES (1) ON CONFLICT DO NOTHING;
     CREATE PUBLICATION ${OWN} FOR TABLE ${[`${OWN}.marker`, ...tables].join()}`,
  );
}

export async function unpublish({ database, slot, from }: Flow, signal: AbortSignal): Promise<void> {
  const isGone = async (): Promise<boolean> => {
    const sql = `SELECT CASE WHEN active THEN pg_terminate_backend(active_pid)::text
      ELSE pg_drop_replication_slot(slot_name)::text END FROM pg_replication_slots WHERE slot_name = $1`;
    return (await from.rows(database, sql, slot)).length === 0;
  };
  await until(isGone, { what: `dropping the slot ${slot}`, every: 20 }, signal);
  if (await from.has(database, `pg_publication WHERE pubname = '${OWN}'`))
    await from.rows(database, `DROP PUBLICATION ${OWN}`);
}

/** The cluster may not have the database yet. */
export const isSubscribed = ({ database, to }: Flow): Promise<boolean> =>
  to.has(to.side === 'cluster' ? 'postgres' : database, SUBSCRIPTION, database);

/** With synchronous_commit, the slot gives up no change that a failover of the subscriber could lose. */
export async function subscribe(
  { database, slot, to }: Flow,
  address: string,
  isEnabled: boolean,
): Promise<void> {
  // Since PostgreSQL 16, changes are applied as the owner of the table, whom a forced policy stops.
  const isForced =
    (await to.version(database)) >= 16 && (await to.has(database, 'pg_class WHERE relforcerowsecurity'));
  const statement = `CREATE SUBSCRIPTION ${OWN} CONNECTION ${literal(address)} PUBLICATION ${OWN}
    WITH (slot_name = ${slot}, create_slot = false, copy_data = false, enabled = ${isEnabled}, streaming = off,
          synchronous_commit = 'on' ${isForced ? ', run_as_owner = true' : ''})`;
  // This keeps the password from a server that logs DDL, or failed statements.
  await to.rows(database, `SELECT FROM set_config('pgcm.statement', $1, false)`, statement);
  await to.rows(
    database,
    `DO $$ BEGIN EXECUTE current_setting('pgcm.statement'); EXCEPTION WHEN OTHERS THEN RAISE '%', SQLERRM; END $$`,
  );
}

/**
 * A source is silent for half of its wal_sender_timeout while it skips a large transaction, such as the refresh of a
 * materialized view. With the cluster's usual limit, the subscription would begin that transaction again and again.
 */
export async function setPatience(cluster: ImportServer, isPatient: boolean): Promise<void> {
  const name = 'wal_receiver_timeout';
  const isSet = await cluster.has(
    'postgres',
    'pg_settings WHERE name = $1 AND setting = $2',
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

/** Returns when all earlier commits have arrived. */
export async function drain({ database, from, to }: Flow, signal: AbortSignal): Promise<void> {
  const token = randomUUID();
  await from.rows(database, `UPDATE ${OWN}.marker SET token = $1`, token);
  const what = `database ${database}: waiting for the changes of ${from.title}`;
  let heard: string | undefined;
  const hasArrived = async (): Promise<boolean> => {
    const [found] = await to.rows<Worker>(database, WORKER, database);
    // A worker that fails again and again receives messages too.
    if (found?.old === true) heard = found.heard;
    return found?.token === token;
  };
  try {
    await whileAdvancing({ what, gauge: () => heard }, signal, (on) =>
      until(hasArrived, { what, every: 3 }, on),
    );
  } catch (error) {
    if (!(error instanceof Stalled)) throw error;
    throw new PgcmError('timed-out', `${describeError(error)}. PostgreSQL's log on ${to.title} says why`);
  }
}

interface Worker {
  readonly token: string;
  readonly heard: string;
  readonly old: boolean | null;
}

const WORKER = `SELECT token, last_msg_receipt_time::text AS heard,
    (SELECT backend_start < now() - interval '30 s' FROM pg_stat_get_activity(w.pid) WHERE w.pid IS NOT NULL) AS old
  FROM ${OWN}.marker LEFT JOIN pg_stat_get_subscription((SELECT oid FROM ${SUBSCRIPTION})) w ON true`;

const SMALL_LAG: Milliseconds = 200;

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
    'SELECT count(setval((s->>0)::regclass, (s->>2)::int8, (s->>1)::bool)) FROM jsonb_array_elements($1) s',
    await from.value(database, SEQUENCES),
  );
}

/** The cluster has created them in the order of their dependencies. */
export async function refreshViews({ database, from, to }: Flow): Promise<void> {
  const views = `SELECT oid::regclass::text FROM ${RELATIONS} c WHERE relkind = 'm'`;
  const populated = await from.list(database, `${views} AND relispopulated`);
  for (const name of await (to.side === 'cluster' ? to : from).list(database, `${views} ORDER BY c.oid`))
    if (populated.includes(name)) await to.rows(database, `REFRESH MATERIALIZED VIEW ${name}`);
}
