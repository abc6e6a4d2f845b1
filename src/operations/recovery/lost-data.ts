import { join } from 'node:path';
import { SeparateServer } from '../restore/separate-server.js';
import { launchAsStandby } from '../restore/trial-start.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { isHarmless, type LostCommits, type LostHost } from '../../domain/replication/recovery.js';
import { lostCommits } from '../../adapters/etcd/stores/cluster/recovery-records.js';
import { readControlFile } from '../../adapters/postgres/data/control-file.js';
import { isEmpty } from '../../adapters/postgres/disk/layout.js';
import { requireSandbox } from '../../adapters/postgres/disk/sandbox.js';
import { makeFolder, replaceDurably } from '../../adapters/postgres/files.js';
import { removeUnfitHistories } from '../../adapters/postgres/wal/histories.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { findPostmaster } from '../../adapters/postgres/process/processes.js';
import { unfinishedWork } from '../../adapters/postgres/data/state-files.js';
import { stop } from '../../adapters/postgres/process/stop.js';
import { until } from '../../util/time/until.js';
import { pastOfData } from '../../adapters/postgres/data/known-past-file.js';
import { unsureSince } from '../../domain/replication/known-past.js';
import { leftAt } from '../../domain/replication/ancestry.js';
import { countFromTwin } from './twins.js';
import { storedLostCommits } from './installed.js';
import { recoveryFiles } from './places.js';
import { WalFiles } from './wal-files.js';
import { keptCommitsFile } from './own-wal.js';

/** The data of a host that was declared lost, and has returned. */

/** Counts only once, and stores the result: a server that reads the data may remove its older WAL. */
export async function accountFor(
  options: ServerOptions,
  lost: LostHost,
  signal: AbortSignal,
): Promise<LostCommits> {
  const stored = await storedLostCommits(options.stateDirectory, lost.name);
  if (stored !== undefined) return stored;
  await stop(options, 'immediate', signal);
  const unknown = (doubt: string): LostCommits => ({
    name: lost.name,
    count: 0,
    first: undefined,
    last: undefined,
    doubt,
  });
  // These results are not stored, because a disk may only be unmounted.
  if (await isEmpty(options.dataDirectory)) return unknown(`${options.dataDirectory} is empty`);
  try {
    const wal = await WalFiles.open(options, signal);
    const since = unsureSince(await pastOfData(options, lost.system, wal.timeline), lost);
    // A lost host may no longer log in to the primary, so it cannot compare WAL.
    const twin = lost.kept.find(
      ({ timeline }) => timeline >= since && leftAt(wal.lineage, timeline) !== undefined,
    )?.timeline;
    const counted = await countFromTwin(wal, lost, twin, false, signal);
    // The timelines do not show every commit that the member was keeping before the recovery.
    const isKept = isHarmless(counted) && (await keptCommitsFile(options).read())?.isGivenUp === false;
    const found = isKept ? unknown('it was keeping such commits before the recovery') : counted;
    await replaceDurably(recoveryFiles(options.stateDirectory).lostCommits, lostCommits.stored(found));
    return found;
  } catch (error) {
    if (!hasCode(error, 'refused', 'unavailable', 'invalid-answer', 'timed-out')) throw error;
    return unknown(describeError(error));
  }
}

/** Starts the data as a standby that only this host can reach, unless it runs already. */
export async function openReadOnly(options: ServerOptions, signal: AbortSignal): Promise<SeparateServer> {
  const { member, dataDirectory: data, stateDirectory, binDir, local } = options;
  const folder = recoveryFiles(stateDirectory).salvage;
  // The sandbox protects the data of a member, and this host is none.
  const server = new SeparateServer({ ...options, dataDirectory: '/nonexistent' }, data, folder);
  if ((await findPostmaster(data)) !== undefined && (await answers(server, signal))) return server;
  if ((await isEmpty(data)) || (await unfinishedWork(options)) !== undefined)
    throw new PgcmError(
      'refused',
      `${data} on ${member} has no complete data. If a disk is missing, mount it`,
    );
  await requireSandbox(options, signal);
  await stop(options, 'immediate', signal);
  await makeFolder(folder);
  await replaceDurably(join(data, 'standby.signal'), '');
  const control = await readControlFile(data, { binDir, timeout: local.timeout }, signal);
  await removeUnfitHistories(data, control);
  const settings = {
    hot_standby: 'on',
    recovery_min_apply_delay: '0',
    recovery_target_timeline: 'latest',
    // Nothing may cancel a long pg_dump.
    max_standby_archive_delay: '-1',
  };
  const { lastRecord = 0n } = await (await WalFiles.open(options, signal)).endOfReplay(signal);
  await launchAsStandby(options, server, control, { settings }, signal);
  const hasReplayed = async (): Promise<boolean> => {
    const [row] = await server.query(`SELECT (pg_last_wal_replay_lsn() - '0/0')::text AS at`, signal);
    return BigInt(String(row?.['at'])) > lastRecord;
  };
  // A standby accepts connections before it has replayed its last commits.
  if (await server.untilReady(signal))
    await until(hasReplayed, { what: 'replaying the WAL', every: 100 }, signal);
  else
    throw new PgcmError(
      'unavailable',
      `PostgreSQL does not start on ${data}: ${await server.failure()}. Its log is in ${folder}`,
    );
  return server;
}

const answers = (server: SeparateServer, signal: AbortSignal): Promise<boolean> =>
  server.query('SELECT', signal).then(() => true, () => false); // oxfmt-ignore
