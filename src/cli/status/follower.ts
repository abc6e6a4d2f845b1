import { hostname } from 'node:os';
import { FOR_HOST, Room } from '../../adapters/postgres/disk/room.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { oneLine } from '../../domain/one-line.js';
import { formatAge, spanText } from '../../domain/spans.js';
import type { Milliseconds } from '../../domain/time.js';
import { FollowerFiles, type FollowerReport } from '../../operations/follower/files.js';
import { roundedSize } from '../../domain/sizes.js';
import type { CommandOutput } from '../context.js';
import { paragraphs, print, type Line } from '../terminal/lines.js';
import type { LiveContent } from '../terminal/live.js';

/** A round with a repository that hangs takes most of this. */
const MAX_REPORT_AGE: Milliseconds = 2 * 60_000;

/** `pgcm status` on a follower. */
export async function followerStatus(stateDirectory: string): Promise<LiveContent & { json(): string }> {
  const files = new FollowerFiles(stateDirectory);
  const record = await files.record().catch((error: unknown) => {
    throw error instanceof PgcmError
      ? error
      : new PgcmError('refused', `${describeError(error)}. Run this as root, or as postgres`);
  });
  if (record === undefined)
    throw new PgcmError(
      'refused',
      `pgcm init has not finished on ${hostname()}. Run it again, or run: pgcm leave`,
    );
  const { location, delay, dataDirectory } = record;
  const report = await files.report();
  const { position, lastCommitAt } = report ?? {};
  const stale = whyStale(report);
  const { behind, unarchived } = (stale === undefined ? report : undefined) ?? {};
  // On a full disk, the service cannot say so.
  const lack = await new Room('the follower', hostname(), FOR_HOST).lack([
    [dataDirectory, 0],
    [stateDirectory, 0],
  ]);
  const wrong = [lack, ...(report?.problems ?? []), stale].filter((text) => text !== undefined).map(oneLine);
  const verdict: readonly Line[] =
    wrong.length === 0
      ? [{ text: 'All is well.', tone: 'good' }]
      : wrong.map((text) => ({ text: `Problem: ${text}`, tone: 'bad' }));
  const facts = [
    `Follows      ${location}${delay > 0 ? `, with a delay of ${spanText(delay)}` : ''}`,
    `Behind       ${describeLag(behind)}`,
    `Would lose   ${describeLoss(unarchived)}`,
    `LSN          ${position ?? 'unknown'}`,
    `Last commit  ${lastCommitAt ?? 'none replayed since the backup'}`,
    `Read it      runuser -u postgres -- psql -h ${files.folder} -p 5432 DATABASE`,
  ];
  const follower = {
    location,
    delay_ms: delay,
    behind_ms: behind,
    unarchived_bytes: unarchived,
    position,
    last_commit_at: lastCommitAt,
  };
  return {
    exitStatus: wrong.length === 0 ? 0 : 1,
    lines: paragraphs(
      verdict,
      facts.map((text) => ({ text })),
    ),
    json: () => JSON.stringify({ well: wrong.length === 0, wrong, follower }),
  };
}

/** @returns the exit status */
export async function showFollower(stateDirectory: string, output: CommandOutput): Promise<number> {
  const { lines, exitStatus } = await followerStatus(stateDirectory);
  print(lines, output);
  return exitStatus;
}

function whyStale(report: FollowerReport | undefined): string | undefined {
  if (report !== undefined && Math.abs(Date.now() - report.at) <= MAX_REPORT_AGE) return undefined;
  const since = report === undefined ? 'yet' : `since ${new Date(report.at).toISOString()}`;
  return `the follower has not reported ${since}. See: journalctl --unit pgcm-follow`;
}

function describeLoss(bytes: number | undefined): string {
  if (bytes === undefined) return 'unknown, without an LSN from the source';
  return `${bytes === 0 ? 'nothing' : `${roundedSize(bytes)} of WAL that is not archived`}, as of the source's last heartbeat`;
}

function describeLag(behind: Milliseconds | undefined): string {
  if (behind === undefined) return 'unknown';
  return behind === 0 ? '0s, all archived WAL is replayed' : formatAge(behind);
}
