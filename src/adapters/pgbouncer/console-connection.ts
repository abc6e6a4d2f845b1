import { statSync } from 'node:fs';
import type { Socket } from 'node:net';
import { Client } from 'pg';
import { describeError, PgcmError, type ErrorCode, hasCode } from '../../domain/errors.js';
import { BOUNCER_GONE } from '../../domain/checks/inspection.js';
import type { Log } from '../../domain/log.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { abortError, runWithDeadline } from '../../util/time/deadline.js';
import { untilBeat } from '../../util/time/beat.js';
import { PoolFilteringSocket, type Omitted } from './unused-pools.js';

export interface ConsoleOptions {
  /** The folder of the unix socket (unix_socket_dir in pgbouncer.ini). */
  readonly socketDir: string;
  /** listen_port, which is part of the name of the socket. */
  readonly port: number;
  /** The user for the login. Must be in admin_users. */
  readonly user: string;
  /** Empty if PgBouncer requires no password. */
  readonly password: string;
  /** The database name of the admin console: `pgbouncer`. */
  readonly database: string;
  /**
   * The option pgbouncer-timeout: the time limit for logging in to the console and running one command. For PAUSE, the
   * limit applies only to the login.
   */
  readonly timeout: Limit;
  /**
   * PAUSE would interrupt PgBouncer's logins to PostgreSQL, so pgcm first waits for them to finish. This is the time
   * limit for that wait. The default is 250 ms.
   */
  readonly loginWait?: Milliseconds;
  /** For daemons: an idle connection stays open, because PgBouncer logs each login. */
  readonly staysOpen?: boolean;
  /** With false, `resume` does without `LoginGate`. The proxy passes its option delay-packets. */
  readonly delaysPackets?: boolean;
  /** Changes each row of SHOW DATABASES. */
  readonly mapDatabase?: (row: ConsoleRow) => ConsoleRow;
  readonly log?: Log;
}

export type ConsoleRow = Record<string, unknown>;

/** Builds the socket path the way libpq does, for example `/var/run/postgresql/.s.PGSQL.6432`. */
export function socketPath({ socketDir, port }: ConsoleOptions): string {
  return `${socketDir}/.s.PGSQL.${port}`;
}

/** A connection to PgBouncer's admin console. Callers send one command at a time. */
export class ConsoleConnection {
  readonly #options: ConsoleOptions;
  readonly #client: Client;
  readonly #socket: PoolFilteringSocket;
  readonly #socketFile: string | undefined;
  #isClosed = false;

  private constructor(
    options: ConsoleOptions,
    client: Client,
    socket: PoolFilteringSocket,
    socketFile: string | undefined,
  ) {
    this.#socketFile = socketFile;
    this.#options = options;
    this.#client = client;
    this.#socket = socket;
    socket.once('close', () => (this.#isClosed = true));
  }

  /**
   * @param what the command that the caller is about to send. Used only in error messages.
   * @throws PgcmError with the code `unavailable`, `refused`, `timed-out` or `aborted`
   */
  static async open(options: ConsoleOptions, what: string, signal: AbortSignal): Promise<ConsoleConnection> {
    const where = `PgBouncer at ${socketPath(options)}: ${what}`;
    const socketFile = identityOf(socketPath(options));
    const socket = new PoolFilteringSocket();
    const client = clientOn(socket, options);
    const onAbort = (): void => void socket.destroy();
    signal.addEventListener('abort', onAbort, { once: true });
    try {
      await runWithDeadline(`${where}: connecting`, options.timeout, signal, () => client.connect());
      return new ConsoleConnection(options, client, socket, socketFile);
    } catch (error) {
      socket.destroy();
      throw consoleError(error, where, options, signal);
    } finally {
      signal.removeEventListener('abort', onAbort);
    }
  }

  get isOpen(): boolean {
    return !this.#isClosed && !this.#socket.destroyed && this.#socket.writable;
  }

  /** False once this PgBouncer has given up its socket, because it shuts down or has a successor. */
  get isCurrent(): boolean {
    return identityOf(socketPath(this.#options)) === this.#socketFile;
  }

  /**
   * Sends a command. Closes the connection if PgBouncer does not answer, because a late answer could be mistaken for
   * the answer to the next command.
   */
  async ask(command: string, signal: AbortSignal, omitted?: Omitted): Promise<readonly ConsoleRow[]> {
    const onAbort = (): void => this.destroy();
    signal.addEventListener('abort', onAbort, { once: true });
    try {
      signal.throwIfAborted();
      this.#socket.omitted = omitted;
      // Send no parameters, because the console does not support the extended protocol.
      const { rows } = await this.#client.query<ConsoleRow>(command);
      return rows;
    } catch (error) {
      // Keep the connection only if the severity is ERROR. After FATAL, PgBouncer closes the connection anyway.
      const isAnswer = error instanceof Error && 'severity' in error && error.severity === 'ERROR';
      if (!isAnswer) this.destroy();
      throw consoleError(
        error,
        `PgBouncer at ${socketPath(this.#options)}: ${command}`,
        this.#options,
        signal,
      );
    } finally {
      signal.removeEventListener('abort', onAbort);
    }
  }

  /** Marks the connection as idle or in use. An idle connection does not keep the Node.js process alive. */
  set idle(idle: boolean) {
    if (idle) this.#socket.unref();
    else this.#socket.ref();
  }

  /** Logs out, but does not wait until PgBouncer has closed the connection, because PgBouncer may hang. */
  close(): void {
    this.#client.end().catch(() => undefined);
    this.#socket.destroySoon();
  }

  destroy(): void {
    this.#socket.destroy();
  }
}

/** The number of a deleted file is used again, so the time is part of the identity. */
function identityOf(path: string): string | undefined {
  try {
    const { ino, mtimeMs } = statSync(path);
    return `${ino} ${mtimeMs}`;
  } catch {
    return undefined;
  }
}

function clientOn(socket: Socket, options: ConsoleOptions): Client {
  const { socketDir, port, user, password, database } = options;
  const client = new Client({
    host: socketDir,
    port,
    user,
    database,
    // The password may be empty. Given an empty string, the `pg` library would use PGPASSWORD or ~/.pgpass instead.
    // Passing a function prevents this fallback.
    password: () => password,
    // Ignore PGSSLMODE, because a unix socket has no TLS.
    ssl: false,
    application_name: 'pgcm',
    stream: () => socket,
  });
  // Without a listener, an error would crash the process. The caller gets the error from the rejected promise.
  client.on('error', () => undefined);
  return client;
}

/** Converts an error to a PgcmError that tells the administrator what to check. */
function consoleError(
  error: unknown,
  where: string,
  { user, socketDir, port }: ConsoleOptions,
  signal: AbortSignal,
): PgcmError {
  if (error instanceof PgcmError) return error;
  // Aborting closes the connection, so report the abort instead of the resulting connection error.
  if (signal.aborted) return abortError(signal, where);
  const text = describeError(error);
  const known = (code: ErrorCode, hint: string): PgcmError =>
    new PgcmError(code, `${where}: ${text}${hint}`, { cause: error });
  const systemCode = error instanceof Error && 'code' in error ? error.code : undefined;
  if (systemCode === 'ENOENT' || systemCode === 'ECONNREFUSED')
    return known(
      'unavailable',
      `; ${BOUNCER_GONE}, and that it uses unix_socket_dir = ${socketDir} and listen_port = ${port}`,
    );
  if (systemCode === 'EACCES' || systemCode === 'EPERM')
    return known(
      'unavailable',
      '; the user who runs pgcm is not allowed to use this socket: see unix_socket_mode in pgbouncer.ini',
    );
  if (text.includes('admin access needed'))
    return known('refused', `; add ${user} to admin_users in pgbouncer.ini`);
  if (/not allowed|no such user|auth|password|SASL/i.test(text)) {
    const hint = `; check pgbouncer-user (${user}), pgbouncer-password, and admin_users in pgbouncer.ini`;
    return known('refused', hint);
  }
  if (systemCode === '08P01') return known('refused', '');
  return known('unavailable', '; PgBouncer may be stopping or restarting');
}

/**
 * After this time, an idle connection is closed. With `staysOpen`, it is closed only if its PgBouncer has given up the
 * socket: since version 1.23, PgBouncer shuts down only after all clients have disconnected, including pgcm.
 */
const IDLE_TIMEOUT: Milliseconds = 1_000;

/** A PAUSE occupies one connection, and the other commands take turns on a second. A login would delay the clients. */
const MAX_FREE = 2;

/** Sends commands to the admin console of a PgBouncer. Reuses connections that are free. */
export class ConsoleClient {
  readonly #options: ConsoleOptions;
  readonly #free: ConsoleConnection[] = [];
  #idleTimer: NodeJS.Timeout | undefined;
  #lastAsk: Promise<unknown> = Promise.resolve();

  constructor(options: ConsoleOptions) {
    this.#options = options;
  }

  /**
   * Sends a command that PgBouncer answers at once, with pgbouncer-timeout as the limit. Such commands take turns on
   * one connection. A second one would be no faster, because PgBouncer has a single thread.
   * @param omitted only for SHOW POOLS
   * @throws PgcmError with the code `unavailable`, `refused`, `timed-out` or `aborted`
   */
  ask(command: string, signal: AbortSignal, omitted?: Omitted): Promise<readonly ConsoleRow[]> {
    const what = `PgBouncer at ${socketPath(this.#options)}: ${command}`;
    return runWithDeadline(what, this.#options.timeout, signal, (within) => {
      const asking = this.#lastAsk.then(() => {
        within.throwIfAborted();
        return this.askPatiently(command, within, () => undefined, omitted);
      });
      this.#lastAsk = asking.catch(() => undefined);
      return asking;
    });
  }

  /**
   * Sends a command, and waits indefinitely for the answer. Only the login has a time limit.
   * @param onSent a callback that runs right before the command is sent. From then on, PgBouncer may have received the
   * command
   */
  async askPatiently(
    command: string,
    signal: AbortSignal,
    onSent: () => void,
    omitted?: Omitted,
  ): Promise<readonly ConsoleRow[]> {
    const kept = this.#take();
    if (kept !== undefined) {
      try {
        onSent();
        return await this.#askAndKeep(kept, command, signal, omitted);
      } catch (error) {
        // If PgBouncer has just closed the connection, retry on a new one. All commands are safe to retry.
        if (kept.isOpen || !hasCode(error, 'unavailable')) throw error;
      }
    }
    const opened = await ConsoleConnection.open(this.#options, command, signal);
    onSent();
    return await this.#askAndKeep(opened, command, signal, omitted);
  }

  async #askAndKeep(
    connection: ConsoleConnection,
    command: string,
    signal: AbortSignal,
    omitted: Omitted | undefined,
  ): Promise<readonly ConsoleRow[]> {
    try {
      const [rows, { mapDatabase }] = [await connection.ask(command, signal, omitted), this.#options];
      return mapDatabase !== undefined && command === 'SHOW DATABASES' ? rows.map(mapDatabase) : rows;
    } finally {
      if (connection.isOpen) this.#keep(connection);
    }
  }

  #take(): ConsoleConnection | undefined {
    this.#dropStale();
    const free = this.#free.pop();
    if (free !== undefined) free.idle = false;
    return free;
  }

  #keep(connection: ConsoleConnection): void {
    connection.idle = true;
    if (this.#free.push(connection) > MAX_FREE) this.#free.shift()?.close();
    this.#awaitIdleness();
  }

  #awaitIdleness(): void {
    clearTimeout(this.#idleTimer);
    const pause = this.#options.staysOpen === true ? untilBeat(IDLE_TIMEOUT) : IDLE_TIMEOUT;
    this.#idleTimer = setTimeout(() => {
      if (this.#options.staysOpen === true) this.#dropStale();
      else for (const free of this.#free.splice(0)) free.close();
      if (this.#free.length > 0) this.#awaitIdleness();
    }, pause).unref();
  }

  #dropStale(): void {
    for (const free of this.#free.splice(0)) {
      if (free.isOpen && free.isCurrent) this.#free.push(free);
      else if (free.isOpen) free.close();
    }
  }
}

/** PgBouncer's answer to PAUSE if an earlier PAUSE or SUSPEND has completed or is still waiting for transactions. 1.26 has no SUSPEND. */
export const ALREADY_PAUSED = /already (suspended\/)?paused/;

/** Quotes a database name, because the names in pgbouncer.ini can contain special characters. */
export function quoted(database: string): string {
  return `"${database.replaceAll('"', '""')}"`;
}

/** Whether PgBouncer answered with this text. The SQLSTATE is of no use, because it is the same for all errors. */
export function errorContains(error: unknown, text: string | RegExp): boolean {
  const answer = describeError(error);
  return typeof text === 'string' ? answer.includes(text) : text.test(answer);
}
