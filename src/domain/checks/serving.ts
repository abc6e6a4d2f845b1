import type { Upstream } from '../server.js';
import type { Milliseconds } from '../time.js';
import type { Problem } from '../problems/problem.js';

/**
 * A primary can run without being able to serve: no other host gets in, or its commits wait for a standby that pgcm
 * cannot replace. See "A primary that cannot serve" in docs/developers/architecture.md. test/model/serving.ts checks these rules.
 */

/** What a member found when it opened a new connection to the primary's PostgreSQL. */
export interface Admission {
  /** The timeline of that primary. */
  readonly timeline: number;
  /** The primary's `recheck` when the attempt began. */
  readonly recheck: number;
  /** Why the member did not get in. Undefined if it did. */
  readonly refusal: Problem | undefined;
  /** Set if the cause is that the network loses large packets, but no small ones. */
  readonly losesLargePackets?: boolean | undefined;
  /** After a refusal: the other entitled standbys at which the member could log in. */
  readonly reaches: readonly string[];
}

export const MOST_REFUSAL_LENGTH = 200;

export interface Witness extends Pick<Admission, 'refusal' | 'losesLargePackets' | 'reaches'> {
  readonly name: string;
}

export function isShutOut(witnesses: readonly Witness[]): boolean {
  return witnesses.length > 0 && witnesses.every(({ refusal }) => refusal !== undefined);
}

/** A login may fit into small packets. So if the primary's link loses large ones, clients that log in prove nothing. */
export function hasLossyLink(witnesses: readonly Witness[]): boolean {
  return witnesses.every(({ losesLargePackets }) => losesLargePackets === true);
}

export type PrimaryRefusal = Pick<Admission, 'losesLargePackets'> & { readonly refusal: Problem };

/**
 * Whether `successor` admits a host that the primary shuts out. If it does not, the fault is on the witnesses' side or
 * on all members, and a move would help nobody.
 * @returns undefined if there is no witness but the successor. The primary must then try the login itself.
 */
export function isOpen(successor: string, witnesses: readonly Witness[]): boolean | undefined {
  const others = witnesses.filter(({ name }) => name !== successor);
  return others.length === 0 ? undefined : others.some(({ reaches }) => reaches.includes(successor));
}

/** `fails`: the server has answered with an error, or has hung up. `unknown`: the network, a rule or a wait was in the way. */
export type LoginOutcome = 'works' | 'fails' | 'unknown';

/** The methods throw only if the signal is aborted. */
export interface AdmissionProbes {
  /**
   * Why this member's PostgreSQL is closed to new connections from this host. Undefined if it is not. A server that
   * is slow, full or starting, or that rejects only the password, is not closed.
   * @param logsIn without this, only the port is tried, which costs less
   */
  whyClosed(member: Upstream, logsIn: boolean, signal: AbortSignal): Promise<PrimaryRefusal | undefined>;

  /** Whether a login and a large query at this member succeed. */
  admits(member: Upstream, signal: AbortSignal): Promise<boolean>;

  /** The same login. If this host cannot start a process for it, it only tries whether the member can. */
  tryLogin(member: Upstream, signal: AbortSignal): Promise<LoginOutcome>;
}

/** The clients of the local PostgreSQL. The methods throw a PgcmError if it does not answer. */
export interface LocalClients {
  /** Whether a session from another host has begun within this time, and still exists. */
  hasNewLogin(within: Milliseconds, signal: AbortSignal): Promise<boolean>;

  /** Ends the idle probe connections of some proxies. Each of them then logs in again, if it can. */
  endProbes(signal: AbortSignal): Promise<void>;

  /** An id for each commit that is waiting for a standby. */
  waitingCommits(signal: AbortSignal): Promise<readonly string[]>;
}

/** What the replication manager tells and asks the part that decides whether the primary gives its role away. */
export interface ServingWatch {
  /** While this is true, the record must stay as it is. Another standby might be no better than this primary. */
  readonly cannotServe: boolean;

  /** Whether the last entitled standbys must stay in the record for now. Call this again and again until it is false. */
  keepsLastStandby(): boolean;

  /** All entitled standbys stream. */
  noteSteady(): void;

  /** Why the last attempt could not write synchronous_standby_names, or undefined after a success. */
  noteUnwritable(why: string | undefined): void;
}
