import { describeToolOptions, type ToolOptions } from './backup-options.js';
import type { Milliseconds } from '../time.js';
import { spanText } from '../spans.js';

export const DAY: Milliseconds = 86_400_000;

/** The part of the spec about backups. Application hosts can read it, so it has no secret. */
export interface BackupPolicy {
  /** The id of the `Repository`. */
  readonly repository: string;
  /** The folder, or a URL such as s3://BUCKET/PATH. */
  readonly location: string;
  /** False after `pgcm backup off`. The old backups can then still be restored. */
  readonly isOn: boolean;
  /** A backup is due at `offset` after midnight (UTC), and at each multiple of `every` from there. */
  readonly every: Milliseconds;
  readonly offset: Milliseconds;
  readonly fullEvery: Milliseconds;
  /** 0 means never. */
  readonly verifyEvery: Milliseconds;
  /** A number of full backups, or of days, such as `14d`. */
  readonly keep: string;
  /** The folder in which a verification restores. Empty means beside the data directory. */
  readonly scratch: string;
  /** The time of the last restore of the cluster. A full backup is due until one has begun after it. */
  readonly fullAfter: string | undefined;
  /** When backups to this repository were last turned on. A backup is due until one has begun after it. */
  readonly onSince?: string | undefined;
  /** True while `keep` comes from a recovery kit, which may be outdated. Nothing expires then. */
  readonly isKeepUnconfirmed?: boolean | undefined;
  /** True from the setup of an encrypted repository until the administrator confirms that its kit is safe. */
  readonly isKitUnconfirmed?: boolean | undefined;
  /** The administrator's options for pgBackRest. They replace pgcm's defaults. */
  readonly toolOptions?: ToolOptions | undefined;
}

/** Among the options of a `Repository`: the text of the key file for Google. pgBackRest takes only its path. */
export const KEY_FILE = 'gcs-key-text';

/** How to reach the backups. Only database hosts may read this. */
export interface Repository {
  readonly id: string;
  /** pgBackRest's options, without their prefix `repo1-`. */
  readonly options: Readonly<Record<string, string>>;
  /** The certificate of the storage's CA, or ''. */
  readonly authority: string;
}

export interface Backup {
  readonly label: string;
  readonly isFull: boolean;
  readonly startedAt: string;
  readonly endedAt: string;
  /** The size of the database, and what this backup adds to the repository. */
  readonly size: number;
  readonly storedSize: number;
  /** Set if pgBackRest has copied a page with a wrong checksum. */
  readonly hasBadPages?: boolean | undefined;
}

/** How a backup or a verification has ended. */
export interface Attempt {
  /** The id of the request that it answers, or ''. */
  readonly request: string;
  readonly member: string;
  readonly at: string;
  readonly elapsed: Milliseconds;
  /** The backup that was made or restored. Empty after a failure. */
  readonly label: string;
  readonly problem: string;
}

/** Every time in such a range can be restored. */
export interface TimeRange {
  readonly from: string;
  readonly to: string;
}

/** The policy's times when the last good backup began. They are only compared as texts, so no clock matters. */
export interface Served {
  readonly fullAfter: string | undefined;
  readonly onSince: string | undefined;
}

/** What the primary has last seen of the repository. */
export interface BackupState {
  readonly repository: string;
  /** The oldest comes first. */
  readonly backups: readonly Backup[];
  readonly archivedAt: string | undefined;
  /** Why the repository cannot be used, or will soon be full. Otherwise ''. */
  readonly problem: string;
  readonly last: Attempt | undefined;
  /** The last request of the kind `archive` that was carried out. */
  readonly flushed: string;
  /** The bytes of WAL that it has left unarchived, because the archiver had stalled. */
  readonly unflushed?: number | undefined;
  /** How far an open request of that kind is. */
  readonly flushing?: string | undefined;
  /** The oldest comes first. */
  readonly ranges?: readonly TimeRange[] | undefined;
  /** The first file that the archive lacks between the newest backup and the present. */
  readonly gap?: string | undefined;
  /** The label of the last backup that the schedule or an administrator has asked for, and not only a gap. */
  readonly regular?: string | undefined;
  readonly served?: Served | undefined;
  /** The end of the first backup, even if it has expired. */
  readonly firstBackupAt?: string | undefined;
  /** The time on the primary's clock. */
  readonly writtenAt?: string | undefined;
  /** See `sparedBackup`. `backups` may lack it. */
  readonly spared?: string | undefined;
  /** Since when a hold has kept backups that the retention does not need. */
  readonly heldSince?: string | undefined;
}

export interface VerifyState {
  readonly repository: string;
  readonly last: Attempt;
  readonly lastGood: Attempt | undefined;
  /** The label of the backup that was to be verified last. */
  readonly tried?: string | undefined;
}

export const requestKinds = ['backup', 'verify', 'archive'] as const;

/** `archive` asks the primary to archive all of its WAL now. */
export interface BackupRequest {
  readonly kind: (typeof requestKinds)[number];
  readonly id: string;
  readonly by: string;
  readonly isFull: boolean;
}

export interface BackupNews {
  readonly state?: BackupState | undefined;
  readonly verified?: VerifyState | undefined;
  readonly requests: readonly BackupRequest[];
}

export const jobKinds = ['backup', 'verify', 'restore'] as const;

/** Long work that a member does beside running PostgreSQL. */
export interface Job {
  readonly kind: (typeof jobKinds)[number] | 'unknown';
  readonly step: string;
  readonly percent: number;
  /** See `StepProgress`. */
  readonly detail?: string | undefined;
  /** The id of the request that a backup or verification answers, or '' if it was due. */
  readonly request?: string | undefined;
}

/** The last restore of the whole cluster, until its old data is discarded. */
export interface Restored {
  /** The id of the operation. */
  readonly id: string;
  readonly at: string;
  /** The primary before the restore. It keeps its data. */
  readonly keeper: string;
  /** The highest timeline before the restore. */
  readonly before: number;
}

export interface BackupStore {
  putRepository(repository: Repository, signal: AbortSignal): Promise<void>;
  /** @throws PgcmError `conflict` if there is none with this id */
  repository(id: string, signal: AbortSignal): Promise<Repository>;
  keepOnly(ids: readonly string[], signal: AbortSignal): Promise<void>;
  request(request: BackupRequest, signal: AbortSignal): Promise<void>;
  putState(state: BackupState, signal: AbortSignal): Promise<void>;
  putVerified(state: VerifyState, signal: AbortSignal): Promise<void>;
}

/** This setting in the spec marks a clone. It has the system identifier of its source, so only this tells the two apart. */
export const CLONE_SETTING = 'pgcm.clone';

/** Each member replaces STATE with its own folder. */
export const ARCHIVE_COMMAND = 'pgbackrest --config=STATE/pgbackrest.conf --stanza=pgcm archive-push %p';

/** With this command, archive_mode can be on from the start, and backups need no restart later. */
export const NO_ARCHIVE = 'true # no archive until: pgcm backup setup';

/** @param site the settings of the spec */
export function withArchiveSettings(
  site: Readonly<Record<string, string>>,
  policy: BackupPolicy | undefined,
): Readonly<Record<string, string>> {
  if (policy?.isOn === true)
    return { archive_timeout: '60s', ...site, archive_mode: 'on', archive_command: ARCHIVE_COMMAND };
  return {
    ...(policy === undefined ? {} : { archive_mode: 'on', archive_command: NO_ARCHIVE }),
    // PostgreSQL 16 and later archive nothing if both are set, and a new cluster has NO_ARCHIVE.
    ...((site['archive_library'] ?? '') === '' ? {} : { archive_command: '' }),
    ...site,
  };
}

export function describePolicy({
  isOn,
  location,
  every,
  offset,
  fullEvery,
  verifyEvery,
  keep,
  scratch,
  isKeepUnconfirmed,
  toolOptions,
}: BackupPolicy): string {
  if (!isOn) return `off, with the old ones in ${location}`;
  return [
    `to ${location}`,
    `every ${spanText(every)} from ${new Date(offset).toISOString().slice(11, offset % 60_000 === 0 ? 16 : 19)} UTC`,
    `a full one every ${spanText(fullEvery)}`,
    keep.endsWith('d') ? `kept for ${keep}` : `${keep} full ones kept`,
    ...(isKeepUnconfirmed === true ? ['which is not confirmed'] : []),
    verifyEvery === 0
      ? 'never verified'
      : `verified every ${spanText(verifyEvery)}${scratch && ` in ${scratch}`}`,
    ...(toolOptions === undefined ? [] : [`with ${describeToolOptions(toolOptions)}`]),
  ].join(', ');
}
