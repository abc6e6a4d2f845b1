import { readFile, statfs, unlink } from 'node:fs/promises';
import { join } from 'node:path';
import type { Backup, BackupPolicy, BackupStore } from '../../domain/backup/backup.js';
import {
  type Entitlement,
  requireRecord,
  type EntitlementStore,
} from '../../domain/replication/entitlement.js';
import { PgcmError } from '../../domain/errors.js';
import type { ExpiryPermit } from '../../domain/permits/expiry.js';
import type { Milliseconds } from '../../domain/time.js';
import { parsePosition } from '../../domain/replication/wal-position.js';
import {
  textOf,
  withConnection,
  WRITTEN_TIMELINE,
  type Row,
} from '../../adapters/postgres/client/connection.js';
import { parentIn } from '../../adapters/postgres/wal/histories.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { quoteText } from '../../adapters/postgres/settings/settings.js';
import { historyName } from '../../adapters/postgres/wal/timeline-history.js';
import {
  beginOf,
  isComplete,
  lastCommitIn,
  SEGMENT_NAME,
  timelineOf,
} from '../../adapters/postgres/wal/wal-segment.js';
import { WalSpool } from '../../adapters/postgres/archive/wal-spool.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { ifExists } from '../../util/files/if-exists.js';
import { lacksInodes } from '../../util/files/inodes.js';
import { roundedSize } from '../../domain/sizes.js';
import { expire } from './expiry.js';
import { GapWatch } from './gaps.js';
import { announceDeparture } from '../../adapters/pgbackrest/heartbeats.js';
import { labelZone } from '../../adapters/pgbackrest/labels.js';
import { MemberData } from '../restore/member-data.js';
import type { Contents } from '../../adapters/pgbackrest/contents.js';
import { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { undelivered, untilLeft } from './spool-wait.js';
import { removeVerified, verify } from './verify.js';
import { statePath } from '../../util/files/state-paths.js';
import { requireNoSuccessor } from './successor.js';
import type { Amount, OnProgress } from '../../util/tasks/progress.js';
import { probeRepository } from './probe.js';
import { prepareRestore, swapRestored } from '../restore/restore-tasks.js';
import { dropKept, requireKeptPermit } from '../../adapters/postgres/data/kept-data.js';
import { PgBackRestError } from '../../adapters/pgbackrest/errors.js';
import { type Operation, type TaskKind, requireKind } from '../../domain/operations/operation.js';

const QUERY_LIMIT: Milliseconds = 20_000;
const FILE_LIMIT: Milliseconds = 20_000;
const CHECKPOINT_LIMIT: Milliseconds = 3_600_000;

const SEGMENT_SIZE = 'SELECT bytes_per_wal_segment AS size FROM pg_control_init()';

export interface TaskParts {
  readonly store: Pick<BackupStore, 'repository'>;
  readonly record: Pick<EntitlementStore, 'read' | 'write'>;
}

export interface Archiver {
  /** PostgreSQL takes all segments before this position for archived. */
  readonly position: bigint;
  /** How long the oldest file has been waiting. */
  readonly backlog: Milliseconds;
  readonly problem: string;
}

/** All that a member does with the repository. Only a cluster with backups loads this code. */
export class LocalBackups {
  readonly data: MemberData;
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
  }

  /**
   * This member's part in `pgcm backup setup` and `pgcm restore`. Each task can be repeated after a crash.
   * @returns warnings
   * @throws PgcmError with the problem for the answer
   */
  async carryOut(
    kind: TaskKind,
    operation: Operation,
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<readonly string[]> {
    const options = this.#options;
    const parts = { options, data: this.data, store: this.#store, record: this.#record };
    if (kind === 'prepare')
      return prepareRestore(parts, requireKind(operation, 'restore'), onProgress, signal);
    if (kind === 'swap') await swapRestored(parts, requireKind(operation, 'restore'), signal);
    else if (kind === 'discard') await dropKept(options, requireKeptPermit(options, 'restore', operation));
    else
      return probeRepository(parts, kind, requireKind(operation, 'backup-setup'), signal).catch(
        (error: unknown) => {
          // The outcome names the members itself, and shows an error that they share only once.
          throw error instanceof PgBackRestError ? error.withoutMember : error;
        },
      );
    return [];
  }

  async configure(policy: BackupPolicy, signal: AbortSignal): Promise<void> {
    await this.#tool.configure(await this.#store.repository(policy.repository, signal), policy);
  }

  /** Call this before `configure` names another repository. A dead repository is a reason to leave, so this has a limit. */
  depart(signal: AbortSignal): Promise<void> {
    const { member } = this.#options;
    return runWithDeadline(`writing to the repository on ${member}`, FILE_LIMIT, signal, (on) =>
      announceDeparture(this.#tool, member, on),
    );
  }

  /** After a major upgrade, or the way back from one, the repository must take the WAL of the new system. */
  async contents({ system, formerSystems, timeline }: Entitlement, signal: AbortSignal): Promise<Contents> {
    const found = await this.#tool.inventory(signal);
    await requireNoSuccessor(this.#tool, { system, timeline }, signal);
    const stored = found.database?.system ?? system;
    if (stored === system) return found;
    if (formerSystems?.includes(stored) !== true)
      throw new PgcmError(
        'conflict',
        `${this.#options.member} finds the backups of another cluster in it. Is the right disk mounted there?`,
      );
    await this.#tool.upgradeStanza(signal);
    return this.#tool.inventory(signal);
  }

  /** @returns a warning if the repository will soon be full, or cannot get pgcm's own files, or '' */
  async warning(
    { location }: BackupPolicy,
    backups: readonly Backup[],
    signal: AbortSignal,
  ): Promise<string> {
    if (!location.startsWith('/')) return this.#tool.whyNoOwnFiles(signal);
    const disk = await this.#read(location, (path) => statfs(path), signal);
    const { bavail, bsize } = disk;
    if (lacksInodes(disk))
      return `${location} has run out of inodes. Delete other files on its disk, or lower the retention (pgcm backup setup --keep-backups)`;
    if (bavail * bsize >= 2 * (backups.findLast(({ isFull }) => isFull)?.storedSize ?? 0)) return '';
    return `${location} has only ${roundedSize(bavail * bsize)} free, which is less than two full backups. It needs more disk space, or a lower retention (pgcm backup setup --keep-backups)`;
  }

  /** False for a moment after a promotion, and until the restart that turns archive_mode on. */
  async isArchiving(signal: AbortSignal): Promise<boolean> {
    const [row] = await this.#ask('SHOW archive_command', signal);
    return textOf(row?.['archive_command']).includes('pgbackrest');
  }

  async archiver(signal: AbortSignal): Promise<Archiver> {
    // In this order, because PostgreSQL marks a segment as ready before the position leaves it.
    const [wal] = await this.#ask(
      `SELECT pg_current_wal_flush_lsn()::text AS position, (${SEGMENT_SIZE})`,
      signal,
    );
    const [waiting] = await this.#ask(
      `SELECT 1000 * extract(epoch FROM now() - min(modification))::float8 AS age,
              min(name COLLATE "C") FILTER (WHERE name ~ '^[0-9A-F]{24}[.]ready$') AS first
       FROM pg_ls_archive_statusdir() WHERE name LIKE '%.ready'`,
      signal,
    );
    const [first, flushed] = [waiting?.['first'], parsePosition(textOf(wal?.['position'])) ?? 0n];
    const oldest = typeof first === 'string' ? beginOf(first, Number(wal?.['size'])) : flushed;
    const idle = `PostgreSQL on ${this.#options.member} sends it no WAL. A restart is pending (pgcm restart --pending), or another setting overrides archive_command`;
    return {
      position: oldest < flushed ? oldest : flushed,
      backlog: Number(waiting?.['age'] ?? 0),
      problem: (await this.isArchiving(signal)) ? '' : idle,
    };
  }

  /** When this primary has last archived a file. */
  async archivedAt(signal: AbortSignal): Promise<string | undefined> {
    const [row] = await this.#ask(
      'SELECT 1000 * extract(epoch FROM last_archived_time)::float8 AS at FROM pg_stat_archiver',
      signal,
    );
    return typeof row?.['at'] === 'number' ? new Date(row['at']).toISOString() : undefined;
  }

  /**
   * Ends the present WAL file. A restore to a time needs a commit after that time, so this makes one first.
   * @returns the name of that file
   */
  async switchWal(signal: AbortSignal): Promise<string> {
    await this.#ask(
      'BEGIN READ WRITE; SET LOCAL synchronous_commit = local; SELECT pg_current_xact_id(); COMMIT',
      signal,
    );
    const [row] = await this.#ask('SELECT pg_walfile_name(pg_switch_wal()) AS name', signal);
    return textOf(row?.['name']);
  }

  /** The bytes of WAL up to the file `last` that the archive still lacks. */
  async unarchived(last: string, signal: AbortSignal): Promise<number> {
    const [row] = await this.#ask(
      `SELECT count(*) AS files, (${SEGMENT_SIZE}) FROM pg_ls_archive_statusdir()
       WHERE name LIKE '%.ready' AND name <= ${quoteText(`${last}.ready`)}`,
      signal,
    );
    // Files move from pg_wal to the spool, so this order misses none.
    const spool = await WalSpool.of(this.#options);
    const spooled = spool === undefined ? [] : await undelivered(this.#options, spool, timelineOf(last));
    return (Number(row?.['files']) + spooled.length) * Number(row?.['size']);
  }

  /** @param timeline that of this primary */
  async gapWatch(timeline: number, signal: AbortSignal): Promise<GapWatch> {
    const pathOf = (name: string): string => join(this.#options.dataDirectory, 'pg_wal', name);
    const segmentSize = Number((await this.#ask(SEGMENT_SIZE, signal))[0]?.['size']);
    const text = (path: string): Promise<string> => readFile(path, 'utf8');
    const history = timeline === 1 ? '' : await this.#read(pathOf(historyName(timeline)), text, signal);
    const push = async (name: string, on: AbortSignal): Promise<boolean> => {
      const isWhole = async (path: string): Promise<boolean> =>
        SEGMENT_NAME.test(name)
          ? isComplete({ path, name, segmentSize })
          : parentIn((await ifExists(text(path))) ?? '') !== undefined;
      const spool = await WalSpool.of(this.#options);
      if (spool !== undefined && (await untilLeft(spool, name, FILE_LIMIT, on))) return true;
      if (!(await this.#read(pathOf(name), isWhole, on))) return false;
      await this.#tool.push(pathOf(name), on);
      return true;
    };
    const lastCommit = async (name: string, on: AbortSignal): Promise<number | undefined> => {
      const file = statePath(this.#options.stateDirectory, 'fetched-segment');
      try {
        await this.#tool.fetch(name, file, this.#options.dataDirectory, on);
        return await this.#read(file, (path) => lastCommitIn({ path, name, segmentSize }), on);
      } finally {
        await ifExists(unlink(file));
      }
    };
    return new GapWatch(this.#tool, { timeline, history, segmentSize, push, lastCommit });
  }

  expire(permit: ExpiryPermit, signal: AbortSignal): Promise<void> {
    return expire(this.#tool, permit, signal);
  }

  /** @returns the label of the new backup */
  async backUp(isFull: boolean, onProgress: OnProgress, signal: AbortSignal): Promise<string> {
    await requireNoSuccessor(this.#tool, requireRecord(await this.#record.read(signal)).record, signal);
    // pgBackRest refuses a new primary until its first checkpoint has ended, and PostgreSQL spreads that one.
    const outdated = `SELECT FROM pg_control_checkpoint() WHERE timeline_id <> ${WRITTEN_TIMELINE}`;
    if ((await this.#ask(outdated, signal)).length > 0)
      await this.#ask('CHECKPOINT', signal, CHECKPOINT_LIMIT);
    // pgBackRest takes the time from PostgreSQL.
    const [clock] = await this.#ask('SELECT 1000 * extract(epoch FROM now())::float8 AS now', signal);
    const file = statePath(this.#options.stateDirectory, 'pgbackrest-zone');
    const zone = await labelZone(this.#tool, file, Number(clock?.['now']), signal);
    const full = isFull
      ? undefined
      : (await this.#tool.inventory(signal)).backups.findLast((one) => one.isFull);
    const onAmount = (amount: Amount): void =>
      amount.done < (amount.total ?? Infinity)
        ? onProgress('copying the data', amount)
        : onProgress('waiting for the WAL of the backup');
    await this.#tool.backUp(isFull, zone, onAmount, signal, full && Date.parse(full.startedAt));
    return (await this.#tool.inventory(signal)).backups.at(-1)?.label ?? '';
  }

  async verify(
    policy: BackupPolicy,
    newest: string | undefined,
    onProgress: OnProgress,
    signal: AbortSignal,
  ): Promise<string> {
    return verify(
      { options: this.#options, tool: this.#tool, record: this.#record, policy, newest, onProgress },
      signal,
    );
  }

  /** Removes what a verification has left when pgcm was killed. */
  async tidy(policy: BackupPolicy): Promise<void> {
    await removeVerified(this.#options, policy.scratch);
  }

  #read<T>(path: string, read: (path: string) => Promise<T>, signal: AbortSignal): Promise<T> {
    return runWithDeadline(`reading ${path} on ${this.#options.member}`, FILE_LIMIT, signal, () =>
      read(path),
    );
  }

  #ask(sql: string, signal: AbortSignal, limit = QUERY_LIMIT): Promise<readonly Row[]> {
    const { local } = this.#options;
    return withConnection(local, limit, signal, (connection) => connection.query(sql));
  }
}
