import { groupsOf } from '../groups.js';
import type { Milliseconds } from '../time.js';

/** The relay carries the sessions of a host's PgBouncers to other servers: see docs/developers/relay.md. */

/** Each endpoint has a lane of its own. PgBouncer puts this number into the name of the lane's socket. */
export const LANE_PORTS = { pooled: 6432, session: 6433, 'read-only': 6434 } as const;

export type LaneName = keyof typeof LANE_PORTS;

export const laneNames = Object.keys(LANE_PORTS) as readonly LaneName[];

/** Added to a lane's number, this gives its socket for transaction pools. */
export const POOLED_OFFSET = 1_000;

/** The names of the sockets, in the order of pgcm-relay.socket. */
export const CONTROL_SOCKET = 'control';
export const laneSocket = (port: number): string => `.s.PGSQL.${port}`;
export const RELAY_SOCKETS: readonly string[] = [
  CONTROL_SOCKET,
  ...[0, POOLED_OFFSET].flatMap((offset) => laneNames.map((name) => laneSocket(LANE_PORTS[name] + offset))),
];

/** How many of the connections that clients may use the relays leave to pgcm, and to transaction pools. */
export const spareSlots = (maxConnections: number): number => Math.min(20, Math.floor(maxConnections / 20));

export interface LaneServer {
  readonly host: string;
  readonly port: number;
  /** The name of the database there, if the login has another one. */
  readonly database?: string | undefined;
}

/** Sessions that log in to the database `name` go to other servers than the lane's. */
export interface LaneDetour {
  readonly name: string;
  readonly servers: readonly LaneServer[];
}

/** What the file of a PgBouncer says about its way to PostgreSQL. The relay takes the same way. */
export interface LaneRoute {
  readonly servers: readonly LaneServer[];
  readonly detours: readonly LaneDetour[];
  readonly settings: Readonly<Record<string, string>>;
  /** The settings of a connection string that PgBouncer may accept. */
  readonly tracked: readonly string[];
  /** Settings for each login. */
  readonly startup: Readonly<Record<string, string>>;
  readonly mostSessions: number;
  /** server_reset_query. */
  readonly reset: string;
}

export interface RelayedSession {
  /** Rises in the order in which PgBouncer has connected. */
  readonly id: number;
  readonly user: string;
  readonly database: string;
  readonly application: string;
  readonly pid?: number | undefined;
  /** At the relay's end of the connection to PostgreSQL. */
  readonly port?: number | undefined;
  /** `held` means that its state has been read, and that its backend may go. */
  readonly activity: 'idle' | 'busy' | 'held';
  /** Whether its last reading has found what a pooled client would lose. */
  readonly keepsState?: boolean | undefined;
  /** Why a move would close it, as far as is known, or why it has been closed. */
  readonly obstacle?: { readonly reason: string; readonly detail: string } | undefined;
}

export interface LaneReport {
  readonly sessions: readonly RelayedSession[];
  /** The connections of transaction pools. */
  readonly pooled: readonly RelayedSession[];
  /** Whether it has all the sessions that it may have. */
  readonly isFull: boolean;
  /** This and `closed` count from the start of the last pause. */
  readonly carried: number;
  readonly closed: readonly RelayedSession[];
}

/** The clients of one role and database whose statements the relay holds back. */
export interface LaneQueue {
  readonly user: string;
  readonly database: string;
  readonly clients: number;
  readonly longestWait: Milliseconds;
}

/**
 * The proxy's handle on one lane. Each order is remembered, and repeated to a relay that has restarted. While the relay
 * is down, the methods succeed, and find no session.
 */
export interface RelayLane {
  readonly name: LaneName;
  /** PgBouncer's `host` and `port` for this lane. */
  readonly socket: LaneServer;
  readonly pooledPort: number;
  /** Whether new sessions may be sent to it. */
  readonly isUsable: boolean;
  /** As the relay has confirmed them. */
  readonly servers: readonly LaneServer[];
  readonly detours: readonly LaneDetour[];
  readonly isPaused: boolean;
  /** Notes the route of a file that is about to be written. It waits for the disk only if the route names other files. */
  plan(route: LaneRoute, signal: AbortSignal): Promise<void>;
  /** Makes the relay follow the last `plan`. */
  apply(signal: AbortSignal): Promise<void>;
  /** Holds each session at the end of its transaction, and makes new ones wait. */
  pause(signal: AbortSignal): Promise<void>;
  resume(signal: AbortSignal): Promise<void>;
  untilResumed(signal: AbortSignal): Promise<void>;
  /**
   * Waits for the relay's own work, and at most `limit` for the clients' transactions.
   * @returns whether every session has reached the state that the orders ask for
   */
  settle(limit: Milliseconds, signal: AbortSignal): Promise<boolean>;
  /** Reads each session, so that `report` can tell which ones a move would close. With `next`, it also logs in there. */
  survey(next: string | undefined, signal: AbortSignal): Promise<void>;
  /** Closes the logins that `survey` has made, unless a move has used them. */
  dropNext(signal: AbortSignal): Promise<void>;
  report(signal: AbortSignal): Promise<LaneReport>;
  queues(signal: AbortSignal): Promise<readonly LaneQueue[]>;
}

/** Sessions that a move closes for the same reason. */
export interface ClosedSessions {
  readonly count: number;
  readonly user: string;
  readonly database: string;
  readonly application: string;
  readonly reason: string;
  readonly detail: string;
}

/** What a move has done to the sessions of a host, or would do. */
export interface SessionTally {
  readonly carried: number;
  readonly closed: number;
  /** The largest groups among the closed ones. */
  readonly groups: readonly ClosedSessions[];
}

/** The relay keeps names as bytes. */
export const asText = (bytes: string): string =>
  new TextDecoder().decode(Uint8Array.from(bytes, (byte) => byte.charCodeAt(0)));

export const MOST_CLOSED_GROUPS = 10;

export function tallyOf(carried: number, closed: readonly RelayedSession[]): SessionTally {
  const described = closed.map(({ user, database, application, obstacle }) => ({
    user: asText(user),
    database: asText(database),
    application: asText(application),
    reason: obstacle?.reason ?? '',
    detail: asText(obstacle?.detail ?? ''),
  }));
  const groups = groupsOf(described, (one) => one).map((all) => ({ count: all.length, ...all[0] }));
  const largest = groups.toSorted((one, other) => other.count - one.count);
  return { carried, closed: closed.length, groups: largest.slice(0, MOST_CLOSED_GROUPS) };
}

/** What a proxy publishes about its relay. */
export interface RelayState {
  /** Why PgBouncer leads to PostgreSQL directly. Empty if it does not. */
  readonly error: string;
  /** Whether it still runs the code from before an update. */
  readonly isOld?: boolean | undefined;
  readonly isSaturated?: boolean | undefined;
  /** The endpoints that refuse further sessions. */
  readonly full?: readonly { readonly endpoint: string; readonly limit: number }[] | undefined;
  /** The endpoints whose PgBouncer must restart before it accepts the settings of a connection string. */
  readonly awaitRestart?: readonly string[] | undefined;
  /** The result of the last switchover. */
  readonly move?: (SessionTally & { readonly request: string }) | undefined;
}
