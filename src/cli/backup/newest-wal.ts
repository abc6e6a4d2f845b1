import { newsOf } from '../../domain/backup/backup-schedule.js';
import { coverageOf, lacksWalFor } from '../../domain/backup/backup-standing.js';
import type { BackupNews } from '../../domain/backup/backup.js';
import type { Target } from '../../domain/backup/restore-target.js';
import { PgcmError } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import type { Milliseconds } from '../../domain/time.js';
import { formatSize } from '../../util/text/sizes.js';
import { STALL_LIMIT } from '../../util/time/advancing.js';
import type { CommandContext } from '../context.js';
import type { Opened } from '../operations/request.js';
import { ask } from './ask.js';

/** For a restore that does not depend on the answer. */
const BRIEF_WAIT: Milliseconds = 30_000;

/** Why the archive may lack commits that the members have. */
export interface Shortfall {
  readonly why: string;
  readonly cure: string;
}

const SEE_LIST = 'To see why, run: pgcm backup list';

/**
 * Has the primary archive its WAL before a restore, and waits while that advances.
 * @throws PgcmError `refused` if `latest` would lack commits. A replay itself fails if it does not reach any other target.
 */
export async function archiveNewestWal(
  context: CommandContext<'restore'>,
  opened: Opened,
  target: Target,
): Promise<void> {
  const { config, flags, stderr } = context;
  // In a configuration file, this option would accept every future loss.
  const isAccepted = config['accept-loss'] && flags?.has('accept-loss') === true;
  const isNeeded = lacksWalFor(target, newsOf(opened.known).state);
  const shortfall = await flush(context, opened, isNeeded && !isAccepted);
  if (shortfall === undefined || !isNeeded) return;
  const { why, cure } = shortfall;
  if (target.kind === 'end' && !isAccepted)
    throw new PgcmError(
      'refused',
      `nothing was restored, because the archive may lack the newest commits: ${why}. ${cure}. To restore without those commits, add --accept-loss`,
    );
  const result =
    target.kind === 'end'
      ? 'This restore may lack the newest commits'
      : 'The archive may end before the target';
  stderr.write(`Warning: ${oneLine(why)}. ${result}. ${cure}\n`);
}

async function flush(
  context: CommandContext<'restore'>,
  opened: Opened,
  followsBacklog: boolean,
): Promise<Shortfall | undefined> {
  const { spec, reports } = opened.known;
  if (spec?.backup?.isOn !== true)
    return {
      why: 'backups are off, so no WAL is archived',
      cure: 'To back up the present data, run: pgcm backup setup',
    };
  if (!reports.some(({ primaryOf }) => primaryOf > 0))
    return {
      why: 'the cluster has no primary to archive its last WAL',
      cure: 'To get a primary back, see: pgcm status',
    };
  const request = { kind: 'archive', isFull: false, followsBacklog } as const;
  // The primary's answer to a stall must come first, because it says how much is missing.
  const limit = followsBacklog ? STALL_LIMIT + BRIEF_WAIT : BRIEF_WAIT;
  return shortfallIn(await ask(context, opened, request, limit));
}

/** @param news the answer to a request of the kind `archive`, if one has come */
export function shortfallIn(news: BackupNews | undefined): Shortfall | undefined {
  const state = news?.state;
  if (state === undefined)
    return { why: 'the primary has not confirmed that its WAL is archived', cure: SEE_LIST };
  if (state.unflushed !== undefined)
    return {
      why: `archiving has stalled, and ${formatSize(state.unflushed)} of WAL are only on the members`,
      cure: SEE_LIST,
    };
  // PostgreSQL takes a file for archived whenever archive_command succeeds, wherever the file has gone.
  const { gap } = coverageOf(state);
  return gap === undefined
    ? undefined
    : { why: `the archive lacks the WAL file ${gap}`, cure: 'To close that gap, run: pgcm backup now' };
}
