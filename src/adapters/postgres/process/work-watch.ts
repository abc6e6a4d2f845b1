import type { ServerWork } from '../../../domain/server.js';
import { effortOf, familyOf } from '../../../util/effort.js';
import { workersOf } from '../client/disk-work.js';
import { activityOf, findPostmaster, findProcesses } from './processes.js';
import { replayPlace, type ReplayPlace } from '../wal/replay-span.js';

/**
 * Watches the processes that do long work on a data directory: these workers of PostgreSQL, or a program such as
 * pg_rewind while PostgreSQL is stopped. See `Server.work`.
 */
export function watchWork(
  dataDirectory: string,
  kinds: Parameters<typeof workersOf>[1],
): () => Promise<ServerWork & { readonly replay?: ReplayPlace }> {
  let known: { readonly pid: number; readonly workers: () => readonly number[] } | undefined;
  let pids: readonly number[] = [];
  const effort = effortOf(() => pids);
  const find = async (): Promise<readonly number[]> => {
    const postmaster = await findPostmaster(dataDirectory);
    if (postmaster === undefined) return (await findProcesses(dataDirectory)).map(({ pid }) => pid);
    if (known?.pid !== postmaster.pid)
      known = { pid: postmaster.pid, workers: workersOf(postmaster.pid, kinds) };
    // The startup process runs restore_command as its child.
    return known.workers().flatMap(familyOf);
  };
  return async () => {
    pids = await find();
    const titles = pids.map((pid) => activityOf(pid)?.title).join('\n');
    const walFile = /startup +recovering ([0-9A-F]{24})/.exec(titles)?.[1];
    const mark = await effort();
    // PostgreSQL renames and deletes WAL files meanwhile.
    const replay = walFile && (await replayPlace(dataDirectory, walFile).catch(() => undefined));
    return { mark, walFile, ...(replay && { replay }) };
  };
}
