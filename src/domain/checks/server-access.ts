/**
 * What a member knows about its running PostgreSQL. A failed login alone proves little: see "When pgcm cannot log in"
 * in docs/developers/architecture.md.
 */
export interface ServerAccess {
  readonly process: ServerProcess;
  /** Why the session that pgcm keeps open has not answered, or could not be opened. */
  readonly session: AccessFailure | undefined;
  /** Why the last new login has failed. */
  readonly login: AccessFailure | undefined;
}

/** What the files and the process table show. It needs no login. */
export interface ServerProcess {
  /** `draining`: a smart shutdown refuses logins, and waits for the sessions of clients, which still work. */
  readonly phase: 'starting' | 'ready' | 'draining' | 'stopping';
  readonly role: 'primary' | 'standby';
  /** The system identifier, as decimal text. */
  readonly system: string;
  /** Whether this standby receives WAL. */
  readonly streams: boolean;
  /** Undefined if pgcm has not looked. */
  readonly hasWalsender?: boolean;
}

interface CauseRow {
  /**
   * - `serves`: the server runs, and open sessions work. Unless `mayBeOwnFault`, a failover cannot help.
   * - `hangs`: the fault is in this server or its host.
   * - `unknown`: only other evidence can tell.
   */
  readonly verdict: 'serves' | 'hangs' | 'unknown';
  readonly text: string;
  readonly wayOut: string;
}

const SEE_LOG = "see PostgreSQL's log on this member";

export const accessCauses = {
  lock: {
    verdict: 'serves',
    text: 'new logins wait for a lock on a system catalog',
    wayOut:
      "wait until that work has ended, or end it with kill PID on the primary's host. If no PID is named, look there for VACUUM, REINDEX or LOCK in: ps -fu postgres",
  },
  'lock-table': {
    verdict: 'serves',
    text: "PostgreSQL's table of locks is full",
    wayOut: 'end the transaction that holds so many locks, or raise max_locks_per_transaction',
  },
  full: {
    verdict: 'serves',
    text: 'PostgreSQL has no free connection slot',
    wayOut: 'close connections, or raise max_connections. To list them, run on this member: ps -fu postgres',
  },
  overload: {
    verdict: 'serves',
    text: 'PostgreSQL is slow, because the processors of its host are overloaded',
    wayOut: 'to find the busy processes, run on this member: top -c',
  },
  refused: {
    verdict: 'serves',
    text: 'PostgreSQL refuses pgcm',
    wayOut: 'undo the change to pg_hba.conf, the role or the database that this error names',
  },
  exhausted: {
    verdict: 'serves',
    text: 'PostgreSQL lacks the processes, memory or files for a new session',
    wayOut:
      'check the free memory and disk space of this member, and its limits, such as TasksMax and ulimit',
  },
  faulty: {
    verdict: 'serves',
    text: 'PostgreSQL cannot begin a session',
    wayOut: `remove the cause that this error names. For details, ${SEE_LOG}`,
  },
  'no-ids': {
    verdict: 'serves',
    text: 'PostgreSQL has run out of transaction IDs, and refuses writes',
    wayOut:
      'no failover or restart helps, and single-user mode is not needed. End the oldest open or prepared transactions, also on the standbys, and drop the replication slots that nobody uses. Then run VACUUM in each database, without FULL or ANALYZE',
  },
  'not-accepting': { verdict: 'unknown', text: 'PostgreSQL is starting or shutting down', wayOut: SEE_LOG },
  closed: { verdict: 'unknown', text: 'pgcm has no connection to PostgreSQL', wayOut: SEE_LOG },
  silent: { verdict: 'unknown', text: 'PostgreSQL has not answered in time', wayOut: SEE_LOG },
  stuck: {
    verdict: 'hangs',
    text: 'a process of PostgreSQL is frozen, or waits for a disk',
    wayOut: SEE_LOG,
  },
  frozen: { verdict: 'hangs', text: 'the postmaster answers no new connection', wayOut: SEE_LOG },
} as const satisfies Record<string, CauseRow>;

export type AccessCause = keyof typeof accessCauses;

export interface AccessFailure {
  readonly cause: AccessCause;
  /** The error, or the session that is to blame. */
  readonly detail?: string | undefined;
}

export function verdictOf(failure: AccessFailure | undefined): CauseRow['verdict'] | undefined {
  return failure && accessCauses[failure.cause].verdict;
}

/** Whether PostgreSQL owes an answer, and neither a lock nor the load explains that. */
export function isUnexplainedWait(failure: AccessFailure | undefined): boolean {
  return failure?.cause === 'silent' || verdictOf(failure) === 'hangs';
}

/** Whether another member may be free of this failure. Only a comparison can tell: see `LoginComparison`. */
export function mayBeOwnFault({ cause }: AccessFailure): boolean {
  return cause === 'faulty' || cause === 'exhausted';
}

export function describeAccess({ cause, detail }: AccessFailure): string {
  const { text } = accessCauses[cause];
  return detail === undefined ? text : `${text}: ${detail}`;
}

/** An error with its SQLSTATE, which `cureOf` needs because no translation changes it. */
export const withState = (message: string, sqlState: string): string => `${message} (SQLSTATE ${sqlState})`;

/** Members of earlier releases report no SQLSTATE. */
const LOST_MEMORY = /\/PostgreSQL\.\d+\b.*(SQLSTATE 58P01|No such file)/;

/** PostgreSQL calls the data corrupt, or a file of the data is gone or makes no sense. Wrong permissions are no damage. */
const DAMAGE =
  /SQLSTATE XX00[12]|(?<![\w/])(global|base)\/\w.*SQLSTATE (XX000|58P01)|could not open critical system index/;

/** Whether this error shows that PostgreSQL's files in /dev/shm are gone. Only a start creates them. */
export const isCuredByRestart = (error: string): boolean => LOST_MEMORY.test(error);

/** The cure, if this error of a member's PostgreSQL is a known sign of its cause. */
export function cureOf(error: string, member: string): string | undefined {
  if (isCuredByRestart(error))
    return (
      "PostgreSQL's files in /dev/shm were removed, and only a restart brings them back. In a native cluster, unless a failover has restarted it by now, run: pgcm restart. " +
      'The usual cause is systemd-logind: set RemoveIPC=no in /etc/systemd/logind.conf'
    );
  return DAMAGE.test(error)
    ? `a file of the data is damaged, so check the disk. Once ${member} is the standby of a primary without this error, copy it anew. In a native cluster, run: pgcm rebuild ${member}`
    : undefined;
}

/** The first match counts. */
const CAUSES_OF_STATES: readonly (readonly [RegExp, AccessCause])[] = [
  [/^57P03/, 'not-accepting'],
  // A shutdown, a crash or an administrator has ended the session.
  [/^57P0[12]/, 'closed'],
  // lock_timeout, authentication_timeout or a deadlock has ended the wait.
  [/^(55P03|57014|40P01)/, 'lock'],
  [/^53300/, 'full'],
  [/^53/, 'exhausted'],
  // pg_hba.conf, the role, the database, a privilege, or ALLOW_CONNECTIONS.
  [/^(28|3D000|42501|55000)/, 'refused'],
];

/** Classifies an error with which PostgreSQL has answered. */
export function causeOfState(sqlState: string): AccessCause {
  return CAUSES_OF_STATES.find(([states]) => states.test(sqlState))?.[1] ?? 'faulty';
}

/** The fields of PostgreSQL's error message. */
export type ErrorFields = Readonly<
  Partial<Record<'message' | 'detail' | 'hint' | 'where', string | undefined>>
>;

/** Some SQLSTATEs have two meanings. This tells them apart by words that no translation changes. */
export function causeOfError(
  sqlState: string,
  { message = '', detail = '', hint = '', where }: ErrorFields,
): AccessCause {
  const cause = causeOfState(sqlState);
  if (sqlState === '54000' && /vacuum|wraparound/i.test(`${message} ${hint}`)) return 'no-ids';
  if (cause === 'exhausted' && hint.includes('max_locks_per_transaction')) return 'lock-table';
  // An unreadable file counts as a missing privilege, and a missing folder as a missing database.
  if (cause === 'refused' && /\b(global|base|pg_tblspc)\/\w/.test(`${message} ${detail}`)) return 'faulty';
  // A login trigger is the site's own rule, and may spare the standbys only until their promotion.
  return cause === 'faulty' && where?.includes('PL/') === true ? 'refused' : cause;
}
