import { join } from 'node:path';
import { formatPosition, parsePosition } from '../../domain/replication/wal-position.js';
import { makeFolder } from '../../adapters/postgres/files.js';
import { walFileName } from '../../adapters/postgres/wal/timeline-history.js';
import { exec, WHILE_ADVANCING } from '../../util/exec.js';
import { removeFile, removeTree } from '../../util/files/folders.js';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import type { RestoreRoute } from './route.js';
import type { SeparateServer } from './separate-server.js';
import { timelineOfSegment } from '../../domain/replication/ancestry.js';

/**
 * A replay to a time stops at the first commit after that time. But DROP DATABASE and DROP TABLESPACE destroy their
 * object before they commit, and nothing undoes that.
 */

const HALF_DROPPED = `
  SELECT FROM pg_database WHERE datconnlimit = -2 OR pg_database_size(oid) IS NULL UNION ALL
  SELECT FROM pg_tablespace WHERE oid >= 16384 AND pg_stat_file('pg_tblspc/' || oid, true) IS NULL`;

/** In pg_waldump's output. DROP DATABASE begins by marking its row in a shared catalog as invalid. */
export const DESTROYS =
  /^rmgr: (Database|Tablespace) .* desc: DROP |^rmgr: Heap .* desc: INPLACE .* rel 1664\/0\//;
const COMMITS = /^rmgr: Transaction .* desc: (COMMIT|PREPARE)/;

export interface Replayed {
  readonly tool: PgBackRest;
  readonly route: RestoreRoute;
  readonly server: SeparateServer;
  readonly segmentSize: bigint;
  /** The first position at which the replay could have stopped, and where it did. */
  readonly range: readonly [bigint, bigint];
}

/** @returns the position before which a replay has the same commits, and no such damage; undefined if none is needed */
export async function beforeDrop(
  { tool, route, server, segmentSize: size, range: [first, end] }: Replayed,
  signal: AbortSignal,
): Promise<bigint | undefined> {
  if ((await server.query(HALF_DROPPED, signal)).length === 0) return undefined;
  const folder = join(server.folder, 'wal');
  const pathOf = (begin: bigint): string => join(folder, walFileName(route.timeline, begin, size));
  await makeFolder(folder);
  let found: bigint | undefined;
  try {
    // A record can continue in the next segment, so that one stays for one more round.
    for (let begin = end - 1n - ((end - 1n) % size); begin + size > first; begin -= size) {
      await tool.fetch(
        walFileName(timelineOfSegment(route.switches, route.timeline, begin, size), begin, size),
        pathOf(begin),
        server.data,
        signal,
      );
      const span = ['--start', formatPosition(begin), '--end', formatPosition(end)];
      const records = await dump(
        server,
        ['--path', folder, '--timeline', String(route.timeline), ...span],
        signal,
      );
      for (const { position, isCommit } of records.toReversed()) {
        if (isCommit || position < first) return found;
        found = position;
      }
      await removeFile(pathOf(begin + size));
    }
    return found;
  } finally {
    await removeTree(folder);
  }
}

interface WalRecord {
  readonly position: bigint;
  readonly isCommit: boolean;
}

/** pg_waldump ends with an error at the first missing segment, so its status says nothing. */
async function dump(
  server: SeparateServer,
  args: readonly string[],
  signal: AbortSignal,
): Promise<readonly WalRecord[]> {
  const records: WalRecord[] = [];
  const onLine = (line: string): void => {
    const isCommit = COMMITS.test(line);
    const position =
      isCommit || DESTROYS.test(line) ? parsePosition(/ lsn: (\S+),/.exec(line)?.[1] ?? '') : undefined;
    if (position !== undefined) records.push({ position, isCommit });
  };
  await exec('env', ['LC_ALL=C', await server.program('pg_waldump'), ...args], {
    signal,
    timeout: WHILE_ADVANCING,
    onLine,
    what: 'pg_waldump',
  });
  return records;
}
