import type { ServerConnection, ServerConnections } from '../../domain/routing/endpoints.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { runWithDeadline, sleep } from '../../util/time/deadline.js';
import { ALREADY_PAUSED, errorContains, type ConsoleClient, type ConsoleRow } from './console-connection.js';
import { leadsToRelay } from './relayed/relayed-servers.js';

const ANSWERED_WITHIN: Milliseconds = 10;

export interface ClientConnection {
  readonly id: string;
  /** Whether the client has a connection to PostgreSQL now. */
  readonly isLinked: boolean;
}

/** The commands of PgBouncer's admin console that concern single connections. */
export class PgBouncerConnections implements ServerConnections {
  readonly #console: ConsoleClient;
  readonly #adminDatabase: string;
  readonly #timeout: Limit;

  constructor(console: ConsoleClient, adminDatabase: string, timeout: Limit) {
    this.#console = console;
    this.#adminDatabase = adminDatabase;
    this.#timeout = timeout;
  }

  async servers(signal: AbortSignal): Promise<readonly ServerConnection[]> {
    const rows = await this.#console.ask('SHOW SERVERS', signal);
    return rows
      .filter((row) => !leadsToRelay(row))
      .map((row) => ({
        pid: Number(row['remote_pid']),
        user: textOf(row, 'user'),
        database: textOf(row, 'database'),
        application: textOf(row, 'application_name'),
        isLinked: textOf(row, 'link') !== '',
      }))
      .filter(({ pid }) => pid > 0);
  }

  /** Includes the clients of the admin console, as max_client_conn does. */
  async countClients(signal: AbortSignal): Promise<number> {
    const rows = await this.#console.ask('SHOW LISTS', signal);
    return Number(rows.find((row) => row['list'] === 'used_clients')?.['items']);
  }

  /** The clients that `killClient` can disconnect. Before PgBouncer 1.24 there are none, because they have no id. */
  async clients(signal: AbortSignal): Promise<readonly ClientConnection[]> {
    const rows = await this.#console.ask('SHOW CLIENTS', signal);
    return rows
      .filter((row) => /^\d+$/.test(textOf(row, 'id')) && textOf(row, 'database') !== this.#adminDatabase)
      .map((row) => ({ id: textOf(row, 'id'), isLinked: textOf(row, 'link') !== '' }));
  }

  /** Also succeeds if the client has left in the meantime. */
  async killClient(id: string, signal: AbortSignal): Promise<void> {
    try {
      await this.#console.ask(`KILL_CLIENT ${id}`, signal);
    } catch (error) {
      if (!errorContains(error, 'client not found')) throw error;
    }
  }

  async reconnect(signal: AbortSignal): Promise<void> {
    await this.#console.ask('RECONNECT', signal);
  }

  /**
   * Pauses all databases, and returns as soon as the pause is in force. PgBouncer does not answer a PAUSE while clients
   * use a server connection, but it refuses a second PAUSE at once.
   */
  async pauseAtOnce(signal: AbortSignal): Promise<void> {
    const done = new AbortController();
    const pause = async (on: AbortSignal): Promise<void> => {
      try {
        await this.#console.askPatiently('PAUSE', AbortSignal.any([on, done.signal]), () => undefined);
      } catch (error) {
        if (!errorContains(error, ALREADY_PAUSED)) throw error;
      }
    };
    const again = async (on: AbortSignal): Promise<void> => {
      if ((await sleep(ANSWERED_WITHIN, done.signal)) === 'elapsed') await pause(on);
    };
    try {
      await runWithDeadline('PAUSE', this.#timeout, signal, (on) => Promise.race([pause(on), again(on)]));
    } finally {
      done.abort();
    }
  }
}

function textOf(row: ConsoleRow, column: string): string {
  const value = row[column];
  return typeof value === 'string' || typeof value === 'number' ? String(value) : '';
}
