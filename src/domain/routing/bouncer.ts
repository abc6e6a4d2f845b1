import type { Overrides } from './overrides.js';
import type { PoolReader } from './pool-limit.js';
import type { PoolRenewer } from './renewal.js';
import type { Milliseconds } from '../time.js';

/**
 * The value of server_login_retry (in seconds) while clients are paused. PgBouncer's logins to PostgreSQL can fail
 * during a switchover. By default, PgBouncer waits 15 s after a failed login before it retries, even if the server is
 * already back.
 */
export const LOGIN_RETRY_WHILE_PAUSED = '0.1';

export type PoolMode = 'session' | 'transaction' | 'statement';

/** The databases to pause. `all` includes databases that PgBouncer creates later from the wildcard entry `*`. */
export type PauseScope = 'all' | readonly string[];

/** One entry of PgBouncer's SHOW DATABASES. The entry `pgbouncer`, which is the admin console itself, is left out. */
export interface BouncerDatabase {
  readonly name: string;
  /** Undefined for a unix socket (no host= in the configuration). */
  readonly host: string | undefined;
  readonly port: number;
  /** True only after `PAUSE <name>`. A global PAUSE does not show up in SHOW DATABASES. */
  readonly paused: boolean;
  /** If undefined, the global pool_mode applies. */
  readonly poolMode?: PoolMode | undefined;
  /** Whether the relay has its sessions, and pauses them. */
  readonly isRelayed?: boolean;
}

/** One row of SHOW POOLS: the clients of one user on one database. */
/** `all` adds the unused pools, except those whose login was found closed. `dead-too` adds these as well. */
export type PoolChoice = 'all' | 'dead-too';

export interface BouncerPool {
  readonly database: string;
  readonly user: string;
  /** Includes those that wait. */
  readonly clients?: number;
  readonly clientsWaiting: number;
  /** The number of connections to PostgreSQL that have completed their login. */
  readonly servers: number;
  /** How long the oldest waiting client has been waiting (maxwait). */
  readonly longestWait: Milliseconds;
  readonly poolMode: PoolMode | undefined;
  /** Whether the last rehearsal has found its login closed. Its clients then wait in vain, through no fault of the cluster. */
  readonly isClosed?: boolean;
  /** Whether the relay holds its sessions. SHOW DATABASES leaves out an unused database of the line `*`. */
  readonly isRelayed?: boolean;
}

/**
 * A PgBouncer process, controlled through its admin console. Calls run in parallel, so that a command that hangs does
 * not delay the next one.
 *
 * The methods throw a PgcmError with the code `timed-out`, `aborted`, `unavailable` (the console cannot be reached) or
 * `refused` (PgBouncer rejected the command).
 */
export interface Bouncer {
  /** The socket path, which identifies this PgBouncer in messages. Example: `/var/run/postgresql/.s.PGSQL.6432`. */
  readonly name: string;

  readonly connections?: { reconnect(signal: AbortSignal): Promise<void> };

  readonly poolReader?: PoolReader;

  readonly renewer?: PoolRenewer;
  /** Whether a call of `pools` has found any, even an unused one that it has left out. */
  readonly hasHadPools?: boolean;

  /** The only way to change a setting without the file. */
  readonly overrides: Overrides;

  databases(signal: AbortSignal): Promise<readonly BouncerDatabase[]>;

  /** A pool without any client or connection may be missing. With `all`, it is missing only if its login was found closed. */
  pools(signal: AbortSignal, which?: PoolChoice): Promise<readonly BouncerPool[]>;

  /**
   * Stops the pools from growing, and waits briefly for the logins to PostgreSQL that a PAUSE would interrupt: see
   * docs/developers/architecture.md. Clients work meanwhile, so call this before the time limit for `pause` begins. If
   * either of the two fails, the caller must call `resume`, which lets the pools grow again.
   */
  untilNoLogins?(scope: PauseScope, signal: AbortSignal): Promise<void>;

  /** Why the option delay-packets has no effect. Undefined if it works, or is off. Never throws. */
  packetRuleError?(signal: AbortSignal): Promise<string | undefined>;

  /**
   * Sends PAUSE, so that new statements wait. Returns when all open transactions have ended. Also succeeds if PgBouncer
   * is already paused, or if a database does not exist. On an abort or a timeout, this method first cancels the pause
   * and then throws. So PgBouncer stays paused only if an earlier `pause` or `hold` is still in force.
   */
  pause(scope: PauseScope, signal: AbortSignal): Promise<void>;

  /**
   * After `pause`: waits until the relay holds all its sessions.
   * @param limit for their open transactions. The relay's own work takes as long as it needs
   */
  untilHeld?(limit: Milliseconds, signal: AbortSignal): Promise<void>;

  /**
   * Sends PAUSE, but does not wait for open transactions. Use this method when the primary is lost, because
   * transactions on a lost primary never end. Once this method has returned, PgBouncer makes all new statements wait.
   */
  hold(scope: PauseScope, signal: AbortSignal): Promise<void>;

  /** Resumes everything that is paused, even if an administrator has paused it. */
  resume(signal: AbortSignal): Promise<'resumed' | 'was-not-paused'>;

  /**
   * Sends RELOAD. PgBouncer reports success even if pgbouncer.ini is invalid, so verify the result with `databases()`.
   */
  reload(signal: AbortSignal): Promise<void>;

  /** The value of a setting, from SHOW CONFIG. */
  setting(name: string, signal: AbortSignal): Promise<string>;

  /** Waits for what `resume` does in the background, and leaves nothing of it behind. */
  finishResume?(signal: AbortSignal): Promise<void>;

  /** `resume` may make idle pools log in. This ends that, once they all have. */
  endWaking?(signal: AbortSignal): Promise<void>;

  /**
   * Ends the overrides of an earlier process with a RELOAD, unless this process has sent one. Does nothing before the
   * first `resume`, because a pause of the earlier process may still need them.
   */
  dropLeftovers?(signal: AbortSignal): Promise<void>;
}
