import type { AccessCause, AccessFailure } from '../../checks/server-access.js';

const SEE_LOG = "see PostgreSQL's log on this member";

const NO_SESSION = 'PostgreSQL cannot begin a session';

/** 0.6.0 recognises `faulty` and `exhausted` by these texts. */
const CAUSES: Readonly<Record<AccessCause, readonly [text: string, wayOut: string]>> = {
  lock: [
    'new logins wait for a lock on a system catalog',
    "wait until that work has ended, or terminate it with kill PID on the primary's host. If no PID is named, look there for VACUUM, REINDEX or LOCK in: ps -fu postgres",
  ],
  'lock-table': [
    "PostgreSQL's table of locks is full",
    'terminate the transaction that holds so many locks, or raise max_locks_per_transaction',
  ],
  full: [
    'PostgreSQL has no free connection slot',
    'close connections, or raise max_connections. To list them, run on this member: ps -fu postgres',
  ],
  overload: [
    'PostgreSQL is slow, because the processors of its host are overloaded',
    'to find the busy processes, run on this member: top -c',
  ],
  refused: [
    'PostgreSQL refuses pgcm',
    'undo the change to pg_hba.conf, the role or the database that this error names',
  ],
  exhausted: [
    'PostgreSQL lacks the processes, memory or files for a new session',
    'check the free memory and disk space of this member, and its limits, such as TasksMax and ulimit',
  ],
  faulty: [NO_SESSION, `remove the cause that this error names. For details, ${SEE_LOG}`],
  'lost-memory': [
    NO_SESSION,
    "PostgreSQL's files in /dev/shm were removed, and only a restart brings them back. In a native cluster, unless a failover has restarted it by now, run: pgcm restart. The usual cause is systemd-logind: set RemoveIPC=no in /etc/systemd/logind.conf",
  ],
  damaged: [
    NO_SESSION,
    'a file of the data is damaged, so check the disk. Once MEMBER is the standby of a primary without this error, give it a new base backup. In a native cluster, run: pgcm rebuild MEMBER',
  ],
  'no-ids': [
    'PostgreSQL has run out of transaction IDs, and refuses writes',
    'no failover or restart helps, and single-user mode is not needed. Roll back the oldest open or prepared transactions, also on the standbys, and drop the replication slots that nobody uses. Then run VACUUM in each database, without FULL or ANALYZE',
  ],
  'not-accepting': ['PostgreSQL is starting or shutting down', SEE_LOG],
  closed: ['pgcm has no connection to PostgreSQL', SEE_LOG],
  silent: ['PostgreSQL has not answered in time', SEE_LOG],
  stuck: ['a process of PostgreSQL is frozen, or waits for a disk', SEE_LOG],
  frozen: ['the postmaster answers no new connection', SEE_LOG],
};

export function describeAccess({ cause, detail }: AccessFailure): string {
  const [text] = CAUSES[cause];
  return detail === undefined ? text : `${text}: ${detail}`;
}

/** Undefined for a cause that only a later release knows. */
export const adviceForAccess = (cause: string, member: string): string | undefined =>
  Object.entries(CAUSES)
    .find(([known]) => known === cause)?.[1][1]
    .replaceAll('MEMBER', member);
