import { join } from 'node:path';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { makeFolder } from '../../adapters/postgres/files.js';
import { walFileName } from '../../adapters/postgres/wal/timeline-history.js';
import { PgcmError } from '../../domain/errors.js';
import { formatPosition } from '../../domain/replication/wal-position.js';
import { removeFile, removeTree } from '../../util/files/folders.js';
import type { SeparateServer } from './separate-server.js';
import {
  commitIn,
  dumpWal,
  isDestruction,
  isPrepare,
  type WalRecord,
} from '../../adapters/postgres/output/waldump.js';

/** A record that decides where a replay can stop. `destroy` is the end of a database or a tablespace. */
export interface ArchivedRecord {
  readonly kind: 'commit' | 'prepare' | 'destroy';
  readonly position: bigint;
  /** Of a commit, in microseconds. */
  readonly time?: number;
}

export interface RecordSource {
  readonly tool: Pick<PgBackRest, 'fetch'>;
  readonly server: Pick<SeparateServer, 'folder' | 'data' | 'program'>;
  /** Of one segment. */
  readonly size: bigint;
  /** The name of the segment that begins there. Undefined ends the reading. */
  readonly segmentAt: (begin: bigint) => Promise<string | undefined> | string | undefined;
}

/** Yields the records of each archived segment, from the position `end` backwards. */
export function recordsBackwards(
  source: RecordSource,
  end: bigint,
  signal: AbortSignal,
): AsyncGenerator<readonly ArchivedRecord[]> {
  return pickBackwards(source, end, { pick: decisive, filters: [] }, signal);
}

function decisive(record: WalRecord): ArchivedRecord | undefined {
  const { position } = record;
  const commit = commitIn(record);
  if (commit !== undefined) return { kind: 'commit', time: commit.time, position };
  if (isPrepare(record)) return { kind: 'prepare', position };
  return isDestruction(record) ? { kind: 'destroy', position } : undefined;
}

export interface RecordPicker<T> {
  readonly pick: (record: WalRecord) => T | undefined;
  /** Arguments of pg_waldump. */
  readonly filters: readonly string[];
}

/** Yields what `pick` makes of the records of each archived segment, from the position `end` backwards. */
export async function* pickBackwards<T>(
  { tool, server, size, segmentAt }: RecordSource,
  end: bigint,
  { pick, filters }: RecordPicker<T>,
  signal: AbortSignal,
): AsyncGenerator<readonly T[]> {
  const folder = join(server.folder, 'wal');
  // pg_waldump follows no change of the timeline.
  const pathOf = (begin: bigint): string => join(folder, walFileName(1, begin, size));
  await removeTree(folder);
  await makeFolder(folder);
  try {
    for (let begin = end - 1n - ((end - 1n) % size); ; begin -= size) {
      const name = await segmentAt(begin);
      if (name === undefined) return;
      await tool.fetch(name, pathOf(begin), server.data, signal);
      // The last record can continue in the next segment.
      const next = begin + size;
      const until = next + size < end ? next + size : end;
      const args = ['--path', folder, '--start', formatPosition(begin), '--end', formatPosition(until)];
      const picked: T[] = [];
      const onRecord = (record: WalRecord): void => {
        const one = record.position < next ? pick(record) : undefined;
        if (one !== undefined) picked.push(one);
      };
      const error = await dumpWal(
        await server.program('pg_waldump'),
        [...args, ...filters],
        onRecord,
        signal,
      );
      if (error !== undefined)
        throw new PgcmError('unavailable', `pg_waldump could not look for the time in the WAL: ${error}`);
      yield picked;
      await removeFile(pathOf(next));
    }
  } finally {
    await removeTree(folder);
  }
}
