import { hasCode } from '../../../domain/errors.js';
import type { Milliseconds } from '../../../domain/time.js';
import { runWithDeadline, sleep } from '../../../util/time/deadline.js';
import type { ConsoleClient, ConsoleRow } from '../console-connection.js';

const CHECK_INTERVAL: Milliseconds = 2;
const USUAL_LIMIT: Milliseconds = 250;

export const isLogin = (server: ConsoleRow): boolean => server['state'] === 'new';

/** Waits briefly for PgBouncer's logins to PostgreSQL, before a command that would interrupt them. */
export class LoginWait {
  readonly #console: ConsoleClient;
  readonly #limit: Milliseconds;

  constructor(console: ConsoleClient, limit: Milliseconds = USUAL_LIMIT) {
    this.#console = console;
    this.#limit = limit;
  }

  untilNone(matches: (server: ConsoleRow) => boolean, signal: AbortSignal): Promise<void> {
    return this.untilServers((servers) => !servers.some(matches), signal);
  }

  untilServers(areReady: (servers: readonly ConsoleRow[]) => boolean, signal: AbortSignal): Promise<void> {
    return this.briefly(async (on) => {
      while (!areReady(await this.#console.ask('SHOW SERVERS', on))) await sleep(CHECK_INTERVAL, on);
    }, signal);
  }

  async briefly(work: (signal: AbortSignal) => Promise<void>, signal: AbortSignal): Promise<void> {
    try {
      await runWithDeadline('waiting for logins', this.#limit, signal, work);
    } catch (error) {
      // A slow login must not prevent the command that follows. If the admin console is down, that command will fail
      // and report the error.
      if (!hasCode(error, 'timed-out', 'unavailable', 'refused')) throw error;
    }
  }
}
