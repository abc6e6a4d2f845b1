import { randomBytes } from 'node:crypto';
import type { BackupNews, BackupRequest, Job } from '../../domain/backup/backup.js';
import { mustYield, newsOf, openRequest } from '../../domain/backup/backup-schedule.js';
import type { Coordination } from '../../domain/cluster/coordination.js';
import type { Milliseconds } from '../../domain/time.js';
import { EtcdBackupStore } from '../../adapters/etcd/stores/operations/backup-store.js';
import { monotonic } from '../../util/time/clock.js';
import { Latest } from '../../util/tasks/latest.js';
import { requester, type Context, type Opened } from '../operations/request.js';
import { progressBar } from '../operations/watch.js';
import { coordinationStore } from '../../daemons/parts.js';

const answered: Readonly<Record<BackupRequest['kind'], (news: BackupNews) => string | undefined>> = {
  backup: ({ state }) => state?.last?.request,
  verify: ({ verified }) => verified?.last.request,
  archive: ({ state }) => state?.flushed,
};

export const jobLine = (member: string, { step, percent }: Job): string =>
  `${progressBar(percent)} ${member}: ${step}`;

/**
 * Asks the cluster for a backup or the like, and shows the progress. The work goes on without this command.
 * @returns the news with the answer, or undefined after `limit`
 */
export async function ask(
  { config, log, signal, stdout, stderr }: Context,
  { etcd, known }: Opened,
  { kind, isFull }: Pick<BackupRequest, 'kind' | 'isFull'>,
  limit: Milliseconds = Infinity,
): Promise<BackupNews | undefined> {
  const pending = (news: BackupNews): BackupRequest | undefined =>
    openRequest(news, kind, answered[kind](news));
  const id = randomBytes(4).toString('hex');
  const wantsFull = isFull || pending(newsOf(known))?.isFull === true;
  await new EtcdBackupStore(etcd).request({ kind, id, isFull: wantsFull, by: requester() }, signal);
  const [latest, ended] = [new Latest<Coordination | undefined>(undefined), new AbortController()];
  const following = coordinationStore(etcd, config, log).follow((found) => latest.set(found), ended.signal);
  try {
    const end = monotonic() + limit;
    for (let shown = ''; !signal.aborted; await latest.changed(1_000, signal)) {
      if (monotonic() > end) return undefined;
      if (latest.value === undefined) continue;
      const news = newsOf(latest.value);
      // A later request may have replaced this one. Its answer serves both.
      if (pending(news) === undefined && answered[kind](news) !== answered[kind](newsOf(known))) return news;
      const line = kind === 'archive' ? '' : lineOf(latest.value, kind);
      if (line !== shown && line !== '') (config.json ? stderr : stdout).write(`  ${line}\n`);
      shown = line || shown;
    }
    if (kind !== 'archive') stderr.write('The work goes on. For its result, run: pgcm backup list\n');
    throw signal.reason;
  } finally {
    ended.abort();
    await following;
  }
}

function lineOf(known: Coordination, kind: BackupRequest['kind']): string {
  const { name = '', job } = known.reports.find((one) => one.job?.kind === kind) ?? {};
  // A backup waits long for its WAL, so say what holds that up.
  const problem = newsOf(known).state?.problem ?? '';
  if (job !== undefined)
    return jobLine(name, job) + (problem && `. The repository has a problem: ${problem}`);
  if (mustYield(known)) return 'waiting until an operation, a switchover or maintenance has ended';
  return known.reports.some(({ primaryOf }) => primaryOf > 0)
    ? ''
    : 'waiting until the cluster has a primary';
}
