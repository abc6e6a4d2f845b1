import { grant } from './grant.js';
import type { Permit } from './permit.js';

/** A WAL file that waits for the archive, in pg_wal or in the spool, may exist nowhere else. Each scope names files. */

/** Lets PostgreSQL recycle files that have waited for its archiver. */
export type ReleasePermit = Permit<'release-wal', readonly string[]>;

export type UnspoolPermit = Permit<'unspool-wal', readonly string[]>;

/** What a command or an archiver has accepted, and so has promised to keep. */
export interface WalReceipt {
  readonly accepted: string;
}

export const mayReleaseArchived = ({ accepted }: WalReceipt): ReleasePermit =>
  grant('release-wal', 'exists-elsewhere', 'archive_command has stored it', [accepted]);

export function mayReleaseSpooled(
  name: string,
  { isInWal, isInSpool }: { readonly isInWal: boolean; readonly isInSpool: boolean },
): ReleasePermit | undefined {
  if (isInWal && !isInSpool) return undefined;
  return grant('release-wal', 'exists-elsewhere', 'the spool has it, or only its status is left', [name]);
}

/** For the status files that pg_rewind has copied. With `always`, this member may have an archive of its own. */
export function mayReleaseRewound(
  names: readonly string[],
  archiveMode: string | undefined,
): ReleasePermit | undefined {
  if (archiveMode === 'always') return undefined;
  return grant('release-wal', 'exists-elsewhere', 'the source of the rewind archives them', names);
}

export const mayUnspoolDelivered = ({ accepted }: WalReceipt): UnspoolPermit =>
  grant('unspool-wal', 'exists-elsewhere', 'archive_command or PostgreSQL has taken it', [accepted]);

/** What the archive has under the name of a file in the spool. */
export type ArchivedTwin = 'none' | 'equal' | 'different';

export function mayUnspoolDuplicate(
  name: string,
  { twin, isPlaceholder }: { readonly twin: ArchivedTwin; readonly isPlaceholder: boolean },
): UnspoolPermit | undefined {
  // A placeholder has no content, and the next timeline begins with a copy of a partial segment.
  const takesAny = isPlaceholder || name.endsWith('.partial');
  if (twin !== 'equal' && !(twin === 'different' && takesAny)) return undefined;
  return grant('unspool-wal', 'exists-elsewhere', 'the archive has it', [name]);
}

/** A promotion whose history file is still in the spool. */
export interface SpooledPromotion {
  readonly timeline: number;
  /** In the order in which to remove them. */
  readonly files: readonly string[];
  /** The timeline of the confirmed primary, if it is known. */
  readonly confirmed: number | undefined;
  /** Whether `confirmed` descends from `timeline`. Undefined without its history file. */
  readonly isAncestor: boolean | undefined;
  /** Once PostgreSQL runs without the history file, nobody can continue the timeline. */
  readonly runsWithoutIt: boolean;
}

/** @param isMoving whether more files may be on their way from pg_wal. Only the history file holds them back. */
export function mayUnspoolAbandoned(
  { timeline, files, confirmed, isAncestor, runsWithoutIt }: SpooledPromotion,
  isMoving: boolean,
): UnspoolPermit | undefined {
  if (confirmed === undefined || isMoving) return undefined;
  const isAbandoned = timeline < confirmed ? isAncestor === false : timeline > confirmed && runsWithoutIt;
  if (!isAbandoned) return undefined;
  const reason = `the cluster has gone on with timeline ${confirmed}, without the promotion to timeline ${timeline}`;
  return grant('unspool-wal', 'never-acknowledged', reason, files);
}

/** For WAL whose names the cluster uses for another timeline. In the archive, it would take the place of the cluster's. */
export const mayUnspoolTwin = (files: readonly string[]): UnspoolPermit =>
  grant('unspool-wal', 'exists-elsewhere', 'the member keeps its data until its commits are given up', files);
