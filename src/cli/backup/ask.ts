import { randomBytes } from 'node:crypto';
import type { BackupNews, BackupRequest } from '../../domain/backup/backup.js';
import { mustYield, newsOf, openRequest } from '../../domain/backup/backup-schedule.js';
import type { Coordination, MemberReport } from '../../domain/cluster/coordination.js';
import type { Milliseconds } from '../../domain/time.js';
import { EtcdBackupStore } from '../../adapters/etcd/stores/operations/backup-store.js';
import { monotonic } from '../../util/time/clock.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Context, Opened } from '../operations/request.js';
import { requester } from '../../util/requester.js';
import { progressLine } from '../../util/tasks/progress.js';
import { oneLine } from '../../domain/one-line.js';

const answered: Readonly<Record<BackupRequest['kind'], (news: BackupNews) => string | undefined>> = {
  backup: ({ state }) => state?.last?.request,
  verify: ({ verified }) => verified?.last.request,
  archive: ({ state }) => state?.flushed,
};

/**
 * Asks the cluster for a backup or the like, and shows the progress. The work goes on without this command.
 * @param followsBacklog for the kind `archive`: shows the archiver's progress, and so waits while that advances
 * @returns the news with the answer, or undefined after `limit` without progress
 */
export async function ask(
  context: Context,
  { etcd, coordination, known }: Opened,
  { kind, isFull, followsBacklog }: Pick<BackupRequest, 'kind' | 'isFull'> & { followsBacklog?: boolean },
  limit: Milliseconds = Infinity,
): Promise<BackupNews | undefined> {
  const pending = (news: BackupNews): BackupRequest | undefined =>
    openRequest(news, kind, answered[kind](news));
  const id = randomBytes(4).toString('hex');
  const wantsFull = isFull || pending(newsOf(known))?.isFull === true;
  await new EtcdBackupStore(etcd).request({ kind, id, isFull: wantsFull, by: requester() }, context.signal);
  const found = await watchJobs(context, coordination, kind !== 'archive', limit, (latest) => {
    const news = newsOf(latest);
    const open = pending(news);
    // A later request may have replaced this one. Its answer serves both.
    if (open === undefined && answered[kind](news) !== answered[kind](newsOf(known))) return undefined;
    return kind === 'archive'
      ? [(followsBacklog === true && news.state?.flushing) || '']
      : [open ? queueLine(latest, kind, [id, open.id]) : '', lineOf(latest, kind)];
  });
  return found && newsOf(found);
}

/**
 * Prints each of the lines whenever it changes.
 * @param linesOf returns undefined when the wait is over
 * @returns the state at that time, or undefined if no line has changed for `limit`
 */
export async function watchJobs(
  { config, signal, stdout, stderr }: Context,
  coordination: Opened['coordination'],
  isLong: boolean,
  limit: Milliseconds,
  linesOf: (known: Coordination) => readonly string[] | undefined,
): Promise<Coordination | undefined> {
  const [latest, ended] = [new Latest<Coordination | undefined>(undefined), new AbortController()];
  const following = coordination.follow((found) => latest.set(found), ended.signal);
  try {
    let end = monotonic() + limit;
    for (const shown: string[] = []; !signal.aborted; await latest.changed(1_000, signal)) {
      if (monotonic() > end) return undefined;
      if (latest.value === undefined) continue;
      const lines = linesOf(latest.value);
      if (lines === undefined) return latest.value;
      for (const [at, line] of lines.entries())
        if (line !== '' && line !== shown[at]) {
          (config.json ? stderr : stdout).write(`  ${oneLine((shown[at] = line))}\n`);
          end = monotonic() + limit;
        }
    }
    if (isLong) stderr.write('The work goes on. For its result, run: pgcm backup list\n');
    throw signal.reason;
  } finally {
    ended.abort();
    await following;
  }
}

const NOUNS = { backup: 'backup', verify: 'verification' } as const;

/** The job of this kind. Otherwise one that occupies the member which would run it: a member runs one at a time. */
function jobFor(known: Coordination, kind: keyof typeof NOUNS): MemberReport | undefined {
  const primary = known.reports.find(({ primaryOf }) => primaryOf > 0)?.name ?? '';
  const runs = (one: MemberReport): boolean => one.job?.kind === 'backup' || one.job?.kind === 'verify';
  // Only in a cluster without a standby does one member do both.
  const isAlone = known.reports.every(({ state }) => state !== 'standby');
  return (
    known.reports.find(({ job }) => job?.kind === kind) ??
    known.reports.find((one) => runs(one) && one.name === primary && (kind === 'backup' || isAlone))
  );
}

/**
 * A job that began before the request may lack the newest commits, so it does not answer it.
 * @param own the ids of this command's request, and of one that has replaced it
 */
export function queueLine(known: Coordination, kind: keyof typeof NOUNS, own: readonly string[]): string {
  const { name = '', job } = jobFor(known, kind) ?? {};
  if (job === undefined) return '';
  if (job.kind === kind && (job.request === undefined || own.includes(job.request))) return '';
  const running = NOUNS[job.kind === 'backup' ? 'backup' : 'verify'];
  return `waiting for the ${running} that already runs on ${name}. Your ${NOUNS[kind]} begins after it`;
}

export function lineOf(known: Coordination, kind: keyof typeof NOUNS): string {
  const { name = '', job } = jobFor(known, kind) ?? {};
  // A backup waits long for its WAL, so say what holds that up.
  const problem = newsOf(known).state?.problem ?? '';
  if (job !== undefined)
    return `${name}: ${progressLine(job)}${problem && `. The repository has a problem: ${problem}`}`;
  if (mustYield(known)) return 'waiting until an operation, a switchover or maintenance has ended';
  if (!known.reports.some(({ primaryOf }) => primaryOf > 0)) return 'waiting until the cluster has a primary';
  return problem && `The repository has a problem: ${problem}`;
}
