import type { PostgresInspection, WalSender } from './checks/inspection.js';
import type { Probe, SessionsOrder, Terminated } from './cluster/node-api.js';
import type { TimelineSwitch } from './replication/wal-position.js';
import type { Milliseconds } from './time.js';

export interface PostgresState {
  readonly inRecovery: boolean;
}

/** The replication state of a standby, according to the standby. */
export interface Replication {
  /** Whether the WAL receiver of the standby is streaming. */
  readonly receiving: boolean;
  /** Bytes of WAL that the standby has not replayed yet, or undefined if the lag is unknown. */
  readonly lag: number | undefined;
}

/** The local PostgreSQL server. Its methods can fail with the error codes `unavailable`, `timed-out` and `aborted`. */
export interface Postgres {
  /** Fast enough to be called many times a second. */
  state(signal: AbortSignal): Promise<PostgresState>;
  probe(signal: AbortSignal): Promise<Probe>;
  /**
   * Call this only on a standby. It is fast enough to be called every second. Fails with `refused` if the database user
   * lacks the privilege to read pg_stat_wal_receiver.
   */
  replication(signal: AbortSignal): Promise<Replication>;
  /**
   * Returns the connected standbys. `inspect` returns them too, but is slower because it also looks for dead
   * connections.
   */
  senders(signal: AbortSignal): Promise<readonly WalSender[]>;
  inspect(signal: AbortSignal): Promise<PostgresInspection>;
  /** Runs CHECKPOINT. This can take long, so there is no timeout. */
  checkpoint(signal: AbortSignal): Promise<void>;
  /** Terminates backends whose transactions have been open for at least `olderThan`. */
  terminate(olderThan: Milliseconds, signal: AbortSignal): Promise<readonly Terminated[]>;
  /** Terminates backends as soon as they are idle. @returns those that are left */
  endSessions(order: SessionsOrder, signal: AbortSignal): Promise<readonly number[]>;
  /** SHOW data_directory. */
  dataDirectory(signal: AbortSignal): Promise<string>;
}

/** The control file of PostgreSQL. It can be read while PostgreSQL is stopped. */
export interface ControlFile {
  /** The system identifier as a decimal string. */
  readonly systemIdentifier: string;
  /** The cluster state that pg_controldata prints, such as `shut down` or `in production`. */
  readonly state: string;
  /** The timeline of the latest checkpoint. */
  readonly timeline: number;
  /** The WAL position of the latest checkpoint. */
  readonly checkpoint: bigint;
}

export type { TimelineSwitch };
