import { appendFile } from 'node:fs/promises';
import { textOf } from '../../adapters/postgres/client/connection.js';
import { parsePosition } from '../../domain/replication/wal-position.js';
import { ifExists } from '../../util/files/if-exists.js';
import type { SeparateServer } from '../restore/separate-server.js';
import type { FollowerFiles } from './files.js';

const STATE = 'SELECT pg_last_wal_replay_lsn()::text AS position, pg_is_wal_replay_paused() AS is_paused';

const PAUSED = 'HINT:  Execute pg_wal_replay_resume() to continue';
/** PostgreSQL does not log the end of a pause, so pgcm does. */
const RESUMED = 'pgcm: the replay was resumed';
/** PostgreSQL pauses by itself if the source has raised a limit. It then only needs a restart. */
const NEEDS_LIMITS = 'WARNING:  hot standby is not possible';

/**
 * Makes pg_wal_replay_pause() outlast the postmaster. While a pause is stored, the standby has no WAL beyond it. A
 * recovery target would stop the replay too, but pg_wal_replay_resume() would then promote the follower.
 */
export class ReplayPause {
  readonly #server: Pick<SeparateServer, 'query' | 'log' | 'logFile'>;
  readonly #files: FollowerFiles;
  /** Whether the present postmaster was seen paused. Only then can it have been resumed. */
  #wasPaused = false;

  constructor(server: Pick<SeparateServer, 'query' | 'log' | 'logFile'>, files: FollowerFiles) {
    this.#server = server;
    this.#files = files;
  }

  /** Stores what the administrator has told PostgreSQL, or tells a new postmaster what is stored. */
  async reconcile(signal: AbortSignal): Promise<void> {
    const [server, files] = [this.#server, this.#files];
    const [stored, isLogged] = [await files.pause(), endsPaused(await this.#log())];
    const [row] = await server.query(STATE, signal).catch(() => []);
    const position = parsePosition(textOf(row?.['position']));
    if (position === undefined) {
      // Only the log knows of a pause just before a crash, or under release 0.4.0.
      if (isLogged && stored === undefined) await files.savePause(await files.reportedPosition());
    } else if (row?.['is_paused'] === true) {
      if ((await this.#log()).includes(NEEDS_LIMITS)) return;
      if (position !== stored) await files.savePause(position);
      this.#wasPaused = true;
    } else if (this.#wasPaused || isLogged) {
      await appendFile(server.logFile, `${RESUMED}\n`);
      await files.savePause(undefined);
      this.#wasPaused = false;
    } else if (stored !== undefined && position >= stored) {
      await server.query('SELECT pg_wal_replay_pause()', signal);
      this.#wasPaused = true;
    }
  }

  /** Pauses the replay as an administrator would. @returns false if no standby runs */
  request(signal: AbortSignal): Promise<boolean> {
    return this.#server.query('SELECT pg_wal_replay_pause()', signal).then(
      () => true,
      () => false,
    );
  }

  forgetPostmaster(): void {
    this.#wasPaused = false;
  }

  async #log(): Promise<string> {
    return (await ifExists(this.#server.log())) ?? '';
  }
}

const endsPaused = (log: string): boolean =>
  log.lastIndexOf(PAUSED) > Math.max(log.lastIndexOf(RESUMED), log.lastIndexOf('restored log file'));
