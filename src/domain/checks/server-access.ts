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

/**
 * - `serves`: the server runs, and open sessions work. Unless `mayBeOwnFault`, a failover cannot help.
 * - `hangs`: the fault is in this server or its host.
 * - `unknown`: only other evidence can tell.
 */
type AccessVerdict = 'serves' | 'hangs' | 'unknown';

/** `lost-memory` and `damaged` are the kinds of `faulty` whose cure is known. */
const VERDICTS = {
  serves: [
    'lock',
    'lock-table',
    'full',
    'overload',
    'refused',
    'exhausted',
    'no-ids',
    'faulty',
    'lost-memory',
    'damaged',
  ],
  unknown: ['not-accepting', 'closed', 'silent'],
  hangs: ['stuck', 'frozen'],
} as const;

export type AccessCause = (typeof VERDICTS)[AccessVerdict][number];

export interface AccessFailure {
  readonly cause: AccessCause;
  /** The error, or the session that is to blame. */
  readonly detail?: string | undefined;
}

export function verdictOf(failure: AccessFailure | undefined): AccessVerdict | undefined {
  const verdicts = Object.keys(VERDICTS) as AccessVerdict[];
  return verdicts.find((verdict) => VERDICTS[verdict].some((cause) => cause === failure?.cause));
}

/** Whether PostgreSQL owes an answer, and neither a lock nor the load explains that. */
export function isUnexplainedWait(failure: AccessFailure | undefined): boolean {
  return failure?.cause === 'silent' || verdictOf(failure) === 'hangs';
}

/** Whether another member may be free of this failure. Only a comparison can tell: see `LoginComparison`. */
export function mayBeOwnFault({ cause }: AccessFailure): boolean {
  return ['faulty', 'lost-memory', 'damaged', 'exhausted'].includes(cause);
}
