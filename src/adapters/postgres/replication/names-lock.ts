import { sqlState, textOf, type Connection } from '../client/connection.js';

/**
 * The key of an advisory lock in the `postgres` database. Only the session that holds this lock may change
 * synchronous_standby_names. This rule also applies to pgcm's resource agent.
 */
export const NAMES_LOCK = 1_885_823_853;

const LOCK_NOT_AVAILABLE = '55P03';

/** The rows of pg_locks for this lock. A bigint key has its high 32 bits in classid, and its low 32 bits in objid. */
const LOCKS = `
  SELECT pid, granted, virtualtransaction FROM pg_locks
  WHERE locktype = 'advisory' AND classid = 0 AND objid = ${NAMES_LOCK} AND objsubid = 1
    AND database = (SELECT oid FROM pg_database WHERE datname = current_database())`;

/**
 * Terminates the sessions that hold the lock or wait for it, and then waits for the lock in the same statement.
 * PostgreSQL serves waiters in order, so sessions that reconnect find themselves behind this one. The holder is
 * terminated last, so that the lock is not free before this session waits for it.
 */
const takeFrom = (sessions: string): string => `
  SET LOCAL lock_timeout = '100ms';
  SELECT CASE WHEN count(pg_terminate_backend(pid)) > 0 THEN pg_advisory_lock(${NAMES_LOCK})::text = '' END AS locked
  FROM (SELECT pid FROM (${LOCKS}) AS locks JOIN pg_stat_activity USING (pid)
        WHERE pid <> pg_backend_pid() AND ${sessions} ORDER BY granted) AS others`;

/** Sessions that cannot belong to another pgcm process. */
const ORDINARY = `usename <> session_user AND usesysid NOT IN (SELECT oid FROM pg_roles WHERE rolsuper)`;

/** A prepared transaction keeps its locks, but has no session that could be terminated. */
const PREPARED_HOLDERS = `
  SELECT format('ROLLBACK PREPARED %L', gid) AS statement FROM pg_prepared_xacts
  WHERE transaction IN (SELECT own.transactionid FROM pg_locks AS own JOIN (${LOCKS}) AS locks USING (virtualtransaction)
                        WHERE locks.pid IS NULL AND own.pid IS NULL)`;

export async function tryLock(connection: Connection): Promise<boolean> {
  const [row] = await connection.query(`SELECT pg_try_advisory_lock(${NAMES_LOCK}) AS locked`);
  return row?.['locked'] === true;
}

/** Whether the holder of the lock is changing a setting. A termination would not make its disk any faster. */
export async function isHolderWriting(connection: Connection): Promise<boolean> {
  const rows = await connection.query(
    `SELECT FROM (${LOCKS}) AS locks JOIN pg_stat_activity USING (pid)
     WHERE granted AND NOT (${ORDINARY}) AND state = 'active' AND query LIKE 'ALTER SYSTEM %'`,
  );
  return rows.length > 0;
}

/**
 * Makes one attempt to take the lock away from other sessions. Every role may take any advisory lock, so pgcm cannot
 * keep them from asking for it.
 * @returns whether this session has the lock now
 */
export async function takeLock(connection: Connection, from: 'ordinary roles' | 'anybody'): Promise<boolean> {
  try {
    const [row] = await connection.query(takeFrom(from === 'anybody' ? 'true' : ORDINARY));
    if (row?.['locked'] === true) return true;
  } catch (error) {
    if (sqlState(error) !== LOCK_NOT_AVAILABLE) throw error;
  }
  for (const { statement } of await connection.query(PREPARED_HOLDERS)) {
    // The rollback must not wait for a standby: pgcm may need the lock because that standby is lost.
    await connection.query('SET synchronous_commit = local');
    await connection.query(textOf(statement));
    await connection.query('RESET synchronous_commit');
  }
  return false;
}
