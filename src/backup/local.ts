import { statfs } from 'node:fs/promises';
import type { Backup, BackupPolicy, BackupStore } from '../domain/backup.js';
import type { Entitlement } from '../domain/entitlement.js';
import type { Milliseconds } from '../domain/time.js';
import { textOf, withConnection, WRITTEN_TIMELINE, type Row } from '../postgres/client/connection.js';
import type { ServerOptions } from '../postgres/server/options.js';
import { quoteText } from '../postgres/server/settings.js';
import { roundedSize } from '../util/sizes.js';
import { until } from '../util/until.js';
import { fillGaps } from './gaps.js';
import { MemberData } from './member-data.js';
import { PgBackRest, type OnPercent } from './pgbackrest.js';
import type { OnProgress } from './recover.js';
import { Tasks, type TaskParts } from './tasks.js';
import { removeVerified, verify } from './verify.js';

const FLUSH_LIMIT: Milliseconds = 20_000;
const CHECKPOINT_LIMIT: Milliseconds = 3_600_000;

/** All that a member does with the repository. Only a cluster with backups loads this code. */
export class LocalBackups {
  readonly data: MemberData;
  readonly tasks: Tasks;
  readonly #options: ServerOptions;
  readonly #store: Pick<BackupStore, 'repository'>;
  readonly #record: TaskParts['record'];
  readonly #tool: PgBackRest;

  constructor(options: ServerOptions, parts: TaskParts) {
    this.#options = options;
    this.#store = parts.store;
    this.#record = parts.record;
    this.#tool = new PgBackRest(options);
    this.data = new MemberData(options, this.#tool);
    this.tasks = new Tasks(options, this.data, parts);
  }

  async configure(policy: BackupPolicy, signal: AbortSignal): Promise<void> {
    await this.#tool.configure(await this.#store.repository(policy.repository, signal), policy);
  }

  /** After a major upgrade, or the way back from one, the repository must take the WAL of the new system. */
  async followUpgrade({ system, formerSystems }: Entitlement, signal: AbortSignal): Promise<void> {
    const stored = formerSystems && (await this.#tool.inventory(signal)).database?.system;
    if (stored !== undefined && stored !== system && formerSystems?.includes(stored) === true)
      await this.#tool.upgradeStanza(signal);
  }

  /** @returns the backups, and a warning if the repository will soon be full */
  async survey(
    { location }: BackupPolicy,
    signal: AbortSignal,
  ): Promise<{ backups: readonly Backup[]; problem: string }> {
    const { backups: stored } = await this.#tool.inventory(signal);
    const backups = stored.map(({ timeline: _timeline, end: _end, ...backup }) => backup);
    if (!location.startsWith('/')) return { backups, problem: '' };
    const { bavail, bsize } = await statfs(location);
    const needed = 2 * (backups.findLast(({ isFull }) => isFull)?.storedSize ?? 0);
    const problem = `${location} has only ${roundedSize(bavail * bsize)} free, which is less than two full backups`;
    return { backups, problem: bavail * bsize < needed ? problem : '' };
  }

  /** False for a moment after a promotion, and until the restart that turns archive_mode on. */
  async isArchiving(signal: AbortSignal): Promise<boolean> {
    const [row] = await this.#ask('SHOW archive_command', signal);
    return textOf(row?.['archive_command']).includes('pgbackrest');
  }

  /** How long the oldest file has been waiting for the archiver. */
  async backlogAge(signal: AbortSignal): Promise<Milliseconds> {
    const age = '1000 * extract(epoch FROM now() - min(modification))::float8';
    const [row] = await this.#ask(
      `SELECT ${age} AS age FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'`,
      signal,
    );
    return typeof row?.['age'] === 'number' ? row['age'] : 0;
  }

  /** When this primary has last archived a file. */
  async archivedAt(signal: AbortSignal): Promise<string | undefined> {
    const [row] = await this.#ask(
      'SELECT 1000 * extract(epoch FROM last_archived_time)::float8 AS at FROM pg_stat_archiver',
      signal,
    );
    return typeof row?.['at'] === 'number' ? new Date(row['at']).toISOString() : undefined;
  }

  /** Archives all WAL so far. A restore to a time needs a commit after that time, so this makes one. */
  async flush(signal: AbortSignal): Promise<void> {
    await this.#ask(
      'BEGIN READ WRITE; SET LOCAL synchronous_commit = local; SELECT pg_current_xact_id(); COMMIT',
      signal,
    );
    const [row] = await this.#ask('SELECT pg_walfile_name(pg_switch_wal()) AS name', signal);
    const waiting = `SELECT FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready' AND name <= ${quoteText(`${textOf(row?.['name'])}.ready`)}`;
    const polling = { what: 'waiting for the archiver', every: 100, limit: FLUSH_LIMIT };
    await until(async () => (await this.#ask(waiting, signal)).length === 0, polling, signal);
  }

  fillGaps(timeline: number, signal: AbortSignal): Promise<readonly string[]> {
    return fillGaps(this.#options, this.#tool, timeline, signal);
  }

  /** @returns the label of the new backup */
  async backUp(isFull: boolean, onPercent: OnPercent, signal: AbortSignal): Promise<string> {
    // pgBackRest refuses a new primary until its first checkpoint has ended, and PostgreSQL spreads that one.
    const outdated = `SELECT FROM pg_control_checkpoint() WHERE timeline_id <> ${WRITTEN_TIMELINE}`;
    if ((await this.#ask(outdated, signal)).length > 0)
      await this.#ask('CHECKPOINT', signal, CHECKPOINT_LIMIT);
    await this.#tool.backUp(isFull, onPercent, signal);
    return (await this.#tool.inventory(signal)).backups.at(-1)?.label ?? '';
  }

  async verify(policy: BackupPolicy, onProgress: OnProgress, signal: AbortSignal): Promise<string> {
    return verify(
      { options: this.#options, tool: this.#tool, record: this.#record, policy, onProgress },
      signal,
    );
  }

  /** Removes what a verification has left when pgcm was killed. */
  async tidy(policy: BackupPolicy): Promise<void> {
    await removeVerified(this.#options, policy.scratch);
  }

  #ask(sql: string, signal: AbortSignal, limit = FLUSH_LIMIT): Promise<readonly Row[]> {
    const { local } = this.#options;
    return withConnection(local, limit, signal, (connection) => connection.query(sql));
  }
}
