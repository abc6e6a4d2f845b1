import type { Bouncer } from './bouncer.js';
import type { WrittenConfig } from './bouncer-config.js';
import type { RouteView } from './route-view.js';

/** Besides the pooled PgBouncer, a host can run one PgBouncer for each of these ways to connect. */
export type EndpointName = 'session' | 'read-only';

/** The configuration file of an endpoint. It is derived from the template of the pooled PgBouncer. */
export interface EndpointConfig {
  readonly name: string;
  /** Whether the file already matches `view`. */
  isCurrent(view: RouteView, signal: AbortSignal): Promise<boolean>;
  /** @throws PgcmError with the code `unavailable`, `timed-out`, `aborted` or `bad-template` */
  write(view: RouteView, signal: AbortSignal): Promise<Pick<WrittenConfig, 'outcome' | 'leads'>>;
}

export interface Endpoint {
  readonly name: EndpointName;
  readonly bouncer: Bouncer;
  readonly config: EndpointConfig;
  readonly connections?: ServerConnections;
}

/** One connection from PgBouncer to PostgreSQL. */
export interface ServerConnection {
  /** The process id of the backend. */
  readonly pid: number;
  readonly user: string;
  readonly database: string;
  /** The application_name of the client that uses this connection, or has used it last. */
  readonly application: string;
  /** Whether a client uses this connection now. */
  readonly isLinked: boolean;
}

/** Shows and replaces the connections of a PgBouncer to PostgreSQL. The methods throw like those of `Bouncer`. */
export interface ServerConnections {
  servers(signal: AbortSignal): Promise<readonly ServerConnection[]>;
  /** Closes each connection as soon as its client releases it. */
  reconnect(signal: AbortSignal): Promise<void>;
}

/** The process ids of the backends of sessions. */
export interface SessionBackends {
  readonly direct: readonly number[];
  /** Those of the relay. In a pause, only the ones that it has not yet read. */
  readonly carried: readonly number[];
}

/** The PgBouncer of the session endpoint. The methods must not be called concurrently. */
export interface SessionControl {
  /** Makes new sessions wait, and those of the relay after their transactions. `Bouncer.resume` ends this. */
  hold(signal: AbortSignal): Promise<void>;
  sessions(signal: AbortSignal): Promise<SessionBackends>;
  /** max_client_conn, if that many clients are connected. */
  fullAt(signal: AbortSignal): Promise<number | undefined>;
  /** From now on, closes each existing session when it has no open transaction. Call `hold` first. */
  beginClosing(signal: AbortSignal): Promise<void>;
  /** Call this often after `beginClosing`. @returns whether sessions are left to be closed */
  continueClosing(signal: AbortSignal): Promise<boolean>;
  /** Call this before a RELOAD or a RESUME. It also completes the work of a process that died while closing. */
  endClosing(signal: AbortSignal): Promise<void>;
  /** Closes the sessions that a RELOAD has left on a former primary. */
  closeOutdated(signal: AbortSignal): Promise<void>;
}

/** The backends on the primary that belong to the PgBouncers of one host, by process id. */
export interface ProxyBackends {
  readonly pooled: readonly number[];
  readonly sessions: readonly number[];
  /** Those that the relay carries. In a pause, a session leaves all lists once the relay has read it. */
  readonly carried?: readonly number[] | undefined;
}

export interface EndpointState {
  /** Not an `EndpointName`, because a later release may add names. */
  readonly name: string;
  /** Empty if the endpoint works. */
  readonly error: string;
  /** The limit of clients, if the endpoint has reached it. */
  readonly fullAt?: number | undefined;
}

/** A PostgreSQL to which a PgBouncer's configuration file sends clients. */
export interface ConfiguredServer {
  readonly host: string;
  readonly port: number;
  /** Whether this may be the source of an import, which must not get pgcm's password. */
  readonly mayBeForeign: boolean;
}
