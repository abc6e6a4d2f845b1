import type { Address } from '../address.js';
import type { MemberReport } from '../cluster/coordination.js';
import { isPromotable, type Spec } from '../operations/spec.js';
import type { WaitLimit } from '../routing/wait-limits.js';
import type { Milliseconds } from '../time.js';
import type { UnloggedTables } from './checkup.js';

/*
 * A rehearsal does what a failover would need, as far as that is harmless. Each proxy and each member does its own
 * share. These are plain results: src/checks/findings/rehearsal.ts decides what they mean for the cluster.
 */

/**
 * - `clients`: a proxy logs in to a member, by the way that its clients would take.
 * - `route`: a proxy writes and loads the configuration of its PgBouncer.
 * - `pool`: the database of a pool would accept its connections again.
 * - `database`: a member logs in to one of its own databases.
 * - `library`: a member has the libraries, locales and dictionary files that a database needs.
 * - `replication`: a member opens a replication connection to another one.
 * - `promotion`: a standby has the files and settings that a primary needs.
 * - `etcd`: a host reaches etcd without the host of the primary.
 * - `etcd-link`: one member of etcd reaches another one.
 */
export const rehearsalParts = [
  'clients',
  'route',
  'pool',
  'database',
  'library',
  'replication',
  'promotion',
  'etcd',
  'etcd-link',
] as const;

/** What decides the advice for a failed login. `closed`: by pg_hba.conf, NOLOGIN or ALLOW_CONNECTIONS. `role`: it may not replicate. */
export const failureCauses = ['password', 'no-connect', 'closed', 'role', 'lost-memory', 'damaged'] as const;

export type FailureCause = (typeof failureCauses)[number] | 'unknown';

export interface Failure {
  readonly part: (typeof rehearsalParts)[number] | 'unknown';
  /** The member that would not work as the primary. Empty if it makes no difference which member is promoted. */
  readonly member: string;
  /** What was tried, such as the name of a database. May be empty. */
  readonly about: string;
  /** The error. It is only shown. */
  readonly why: string;
  readonly cause?: FailureCause | undefined;
  /** The name of a missing library, collation or file. */
  readonly lacks?: string | undefined;
}

/** For a follower, which looks for the name. One of 0.6.0 looks for the error instead. */
export const missingFilesIn = (failures: readonly Failure[]): readonly string[] =>
  failures.flatMap(({ part, lacks, why }) => (part === 'library' ? [lacks ?? why, why] : []));

/** @param missing of the source. One of 0.6.0 lists only the errors. */
export const isAmong = (failure: Failure, missing: readonly string[]): boolean =>
  missingFilesIn([failure]).some((one) => missing.includes(one));

/** Whether the same thing has failed, perhaps on another member. */
export function isSameFailure(one: Failure, other: Failure): boolean {
  // A host lacks a file for all its databases, also for those that it has not tried yet.
  const isSamePlace = one.part === 'library' || one.about === other.about;
  return one.part === other.part && isSamePlace && one.lacks === other.lacks;
}

/** The most failures that one host reports. */
export const MOST_FAILURES = 50;

export interface MemberRehearsal {
  readonly failures: readonly Failure[];
  /** How many databases have not been tried yet. */
  readonly untried: number;
  /** What a failover would empty. Only the primary looks. */
  readonly unlogged?: UnloggedTables | undefined;
}

export const MOST_CLOSED_LOGINS = 6;

export interface ProxyRehearsal {
  readonly failures: readonly Omit<Failure, 'lacks'>[];
  /** Some logins that were closed on purpose, and whose pools still have connections. They are no failures. */
  readonly closedLogins?: readonly Pick<Failure, 'about' | 'why'>[] | undefined;
  /** The limits with which this host's PgBouncers would end a waiting client. */
  readonly waitLimits?: readonly WaitLimit[] | undefined;
  /** The present value of hold-timeout. Set together with `waitLimits`. */
  readonly holdTimeout?: Milliseconds | undefined;
  /** The last `PauseRequest.rehearsal` that this proxy has carried out. */
  readonly answers?: string | undefined;
}

/** The outcome of one attempt. `busy` proves nothing: the server is slow, full, starting or stopping. */
export type Trial =
  | {
      readonly kind: 'passed';
      /** How the server wants the client to authenticate. Absent if it asks for nothing. */
      readonly method?: string | undefined;
    }
  /** `refused`: the server has turned this role or database down. `failed`: it cannot be used at all. */
  | {
      readonly kind: 'refused' | 'failed' | 'busy';
      readonly why: string;
      readonly cause?: FailureCause | undefined;
    };

/** How a PgBouncer connects to PostgreSQL. The paths are empty if they are not set. */
export interface ServerTls {
  readonly mode: string;
  readonly ca: string;
  readonly cert: string;
  readonly key: string;
}

/** One way by which a PgBouncer reaches the primary. It would take the same way to the next one. */
export interface ClientWay {
  readonly port: number;
  readonly tls: ServerTls;
  /** Absent if no client has come yet. */
  readonly client?: { readonly user: string; readonly database: string } | undefined;
  /** Whether PgBouncer has a connection to the primary for this client now. */
  readonly isServed?: boolean;
  /** Set if the primary would turn this client away after its password. Every member has the same catalog. */
  readonly whyClosed?: LoginClosure | undefined;
}

export const describeClient = ({ user, database }: NonNullable<ClientWay['client']>): string =>
  `${user} to the database ${database}`;

export type LoginClosure =
  | `${'role' | 'database'}-${'is-missing' | 'has-limit-0'}`
  | `role-${'has-nologin' | 'lacks-connect'}`
  | 'password-has-expired'
  | typeof DATABASE_SHUT;

/** The one `whyClosed` that is a failure: the database is out of service for every role, but its pools still use it. */
export const DATABASE_SHUT = 'database-allows-nobody';

/** What PostgreSQL would do with a login after its password. */
export interface LoginRule {
  readonly user: string;
  readonly database: string;
  /** Set if it would turn the login away. */
  readonly whyClosed: LoginClosure | undefined;
  /** Whether the role or the database has a CONNECTION LIMIT, other than one that pgcm lifts for a switchover. */
  readonly isLimited: boolean;
}

/** What a proxy can try. The methods throw only if the signal is aborted, except for `ways` and `proxies`. */
export interface ProxyTrials {
  /** @throws PgcmError if a PgBouncer does not answer */
  ways(primary: Address, signal: AbortSignal): Promise<readonly ClientWay[]>;
  /** Begins a login, and leaves when the server asks for the password. Only the client knows that. */
  knock(address: Address, way: ClientWay, signal: AbortSignal): Promise<Trial>;
  /** A whole login, with the role of the proxy. Undefined if the proxy has no role. */
  readonly login: ((address: Address, signal: AbortSignal) => Promise<Trial>) | undefined;
  /** What would keep this host from following any new primary. */
  own(primary: Address, ways: readonly ClientWay[], signal: AbortSignal): Promise<readonly Failure[]>;
  /** Leaves out a PgBouncer that does not answer. */
  waitLimits?(signal: AbortSignal): Promise<readonly WaitLimit[]>;
  /** How many proxies the cluster has. @throws PgcmError if etcd does not answer */
  proxies(signal: AbortSignal): Promise<number>;
}

/** How much of its databases a member tries in one round: a regular one, one for the status, or one for a switchover. */
export type Extent = 'some' | 'more' | 'all';

/** With this `maxAge`, a member rehearses now, but quickly. With 0, it takes the time for all its databases. */
export const QUICK_REHEARSAL: Milliseconds = 1;

/** What a member can try. The methods throw only if the signal is aborted. */
export interface MemberTrials {
  /** Tries the local PostgreSQL. @param standbys how many standbys it would have as the primary */
  local(extent: Extent, standbys: number, signal: AbortSignal): Promise<MemberRehearsal>;
  replicate(from: { name: string; address: Address; port: number }, signal: AbortSignal): Promise<Trial>;
  etcd(primary: Address | undefined, signal: AbortSignal): Promise<readonly Failure[]>;
  /** What the proxies have found. Undefined if etcd does not say. */
  ofProxies(
    signal: AbortSignal,
  ): Promise<{ readonly proxies: number; readonly failures: readonly Failure[] } | undefined>;
}

/** A voting member of etcd. */
export interface Voter {
  readonly name: string;
  /** The host names and addresses in its URLs. */
  readonly hosts: readonly string[];
  /** Whether it answers, knows a leader, and stores writes. */
  readonly works: boolean;
  /** Set if it answers, but only what it can answer without its disk. */
  readonly isStalled?: boolean;
}

/**
 * The more proxies there are, the slower each one goes. So the load on a member has a limit. With 1,000, each rehearses
 * every 8 minutes, and a switchover takes up to 10 s longer before and after its pause.
 */
export function proxyPace(proxies: number): {
  /** The time between two regular rounds. */
  readonly interval: Milliseconds;
  /** After a failure or a change of the members, the next rounds of all proxies are spread over this time. */
  readonly soon: Milliseconds;
  /** The same for the round that a switchover asks for. */
  readonly asked: Milliseconds;
  /** How many of its clients a proxy imitates in that round. */
  readonly clients: number;
} {
  return {
    interval: Math.max(10_000, proxies * 500),
    soon: proxies * 50,
    asked: proxies * 10,
    clients: Math.max(1, Math.min(20, Math.floor(100 / proxies))),
  };
}

/** Whether another standby could take over, and has fewer failures than this one. */
export function isOutdone(name: string, reports: readonly MemberReport[], spec: Spec | undefined): boolean {
  const failuresOf = (report: MemberReport | undefined): number => report?.rehearsal?.failures ?? 0;
  const own = failuresOf(reports.find((report) => report.name === name));
  return reports.some(
    (other) =>
      other.streams && other.unfit === undefined && isPromotable(spec, other.name) && failuresOf(other) < own,
  );
}

/** Whether one of these hosts is the host of this member. */
export function isHostOf(
  hosts: readonly string[],
  member: { readonly name?: string; readonly address: string | undefined },
): boolean {
  // Members that share a machine tell nothing by its loopback addresses.
  return hosts.some(
    (host) =>
      !/^(127\.|::1$|localhost$)/.test(host) &&
      (host === member.address || host.split('.')[0] === member.name),
  );
}

/** The `about` of a failure of the part `promotion` whose `why` lists edits that PostgreSQL has not loaded. */
export const UNLOADED = 'unloaded edits';

/** The same for a disk that hangs or fails. */
export const BAD_DISK = 'bad disk';

/** The `about` of a failure of the part `route`, if PgBouncer still gets each new route from memory. */
export const UNSAVED = 'unsaved route';
