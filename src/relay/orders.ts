import type { SetKeepAliveOptions } from 'node:net';
import type { LaneDetour } from '../domain/relay/lanes.js';
import type { Milliseconds } from '../domain/time.js';
import type { ObstacleReason } from './obstacle.js';
import type { RelayTarget, RelayTls } from './wire/connect.js';

/** All that the relay must know. Each one replaces the last, so it does no harm to repeat one. */
export interface RelayOrders {
  /** Where sessions belong. Without any, they wait. */
  readonly servers: readonly RelayTarget[];
  /** Whether a session may only be carried to a server that accepts writes. */
  readonly needsPrimary: boolean;
  /** Where a move will lead. The relay logs in there, and reads the sessions, ahead of the pause. */
  readonly next?: RelayTarget | undefined;
  /** Holds each session at the end of its transaction, for at most this long. */
  readonly pauseFor?: Milliseconds | undefined;
  /** How long a session on any other server may take to end its transaction, and to be read. */
  readonly drainFor: Milliseconds;
  /** How long a session waits for a server that takes it. */
  readonly patience: Milliseconds;
  readonly tls: RelayTls;
  readonly keepAlive?: SetKeepAliveOptions;
  /** Whether a new session is refused if it would take one of the last connections of its server. */
  readonly leavesSlots?: boolean;
  /** These replace `servers` for single databases. */
  readonly detours?: readonly LaneDetour[];
  /** What PgBouncer sends on a pooled connection after each transaction, and on a session's after its client. */
  readonly reset?: string;
  /** The entries of PgBouncer's list of users, as bytes. */
  readonly secrets: ReadonlyMap<string, string>;
  /** A new session beyond this number is refused, except as `LoginDesk.hasRoom` allows. */
  readonly mostSessions?: number | undefined;
  /** Settings for the startup message of each new session, as bytes. A client's own come after them. */
  readonly startup?: Readonly<Record<string, string>> | undefined;
  /** All that PgBouncer may have in track_extra_parameters. The last name stands for exactly this list. */
  readonly tracked?: readonly string[] | undefined;
}

export interface RelaySessionSummary {
  /** Rises in the order in which PgBouncer has connected. */
  readonly id: number;
  readonly user: string;
  readonly database: string;
  readonly application: string;
  readonly server: RelayTarget | undefined;
  readonly pid: number | undefined;
  /** The local port of the connection to its backend, which is `client_port` in pg_stat_activity. */
  readonly port: number | undefined;
  /** `held` means that its state has been read, and that its backend may go. */
  readonly activity: 'idle' | 'busy' | 'held';
  readonly moves: number;
  /** Whether its last reading has found what a pooled client would lose. */
  readonly keepsState?: boolean;
  /** Why a move would close it, as far as is known, or why it has been closed. */
  readonly obstacle: { readonly reason: ObstacleReason; readonly detail: string } | undefined;
}
