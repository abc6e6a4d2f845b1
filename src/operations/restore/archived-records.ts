import { join } from 'node:path';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { makeFolder } from '../../adapters/postgres/files.js';
import { walFileName } from '../../adapters/postgres/wal/timeline-history.js';
import { PgcmError } from '../../domain/errors.js';
import { formatPosition, parsePosition } from '../../domain/replication/wal-position.js';
import { exec, WHILE_ADVANCING } from '../../util/exec.js';
import { removeFile, removeTree } from '../../util/files/folders.js';
import type { SeparateServer } from './separate-server.js';

/** A record that decides where a replay can stop. `destroy` is the end of a database or a tablespace. */
export interface ArchivedRecord {
  readonly kind: 'commit' | 'prepare' | 'destroy';
  readonly position: bigint;
  /** Of a commit, in microseconds. */
  readonly time?: number;
}

export interface RecordSource {
  readonly tool: Pick<PgBackRest, 'fetch'>;
  readonly server: SeparateServer;
  /** Of one segment. */
  readonly size: bigint;
  /** The name of the segment that begins there. Undefined ends the reading. */
  readonly segmentAt: (begin: bigint) => Promise<string | undefined> | string | undefined;
}

/** Yields the records of each archived segment, from the position `end` backwards. */
export async function* recordsBackwards(
  { tool, server, size, segmentAt }: RecordSource,
  end: bigint,
  signal: AbortSignal,
): AsyncGenerator<readonly ArchivedRecord[]> {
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
      yield (await dump(server, args, signal)).filter(({ position }) => position < next);
      await removeFile(pathOf(next));
    }
  } finally {
    await removeTree(folder);
  }
}

const COMMIT = /^rmgr: Transaction .*? desc: COMMIT(?:_PREPARED \d+:)? (\S+) ([\d:]+)\.(\d{6}) /;
const PREPARE = /^rmgr: Transaction .* desc: PREPARE/;
/** DROP DATABASE begins by marking its row in a shared catalog as invalid. */
const DESTROY = /^rmgr: (Database|Tablespace) .* desc: DROP |^rmgr: Heap .* desc: INPLACE .* rel 1664\/0\//;

function meaningOf(line: string): Omit<ArchivedRecord, 'position'> | undefined {
  const [commit, day, clock, micros] = COMMIT.exec(line) ?? [];
  if (commit !== undefined)
    return { kind: 'commit', time: Date.parse(`${day}T${clock}Z`) * 1_000 + Number(micros) };
  if (PREPARE.test(line)) return { kind: 'prepare' };
  return DESTROY.test(line) ? { kind: 'destroy' } : undefined;
}

async function dump(
  server: SeparateServer,
  args: readonly string[],
  signal: AbortSignal,
): Promise<readonly ArchivedRecord[]> {
  const records: ArchivedRecord[] = [];
  const onLine = (line: string): void => {
    const meaning = meaningOf(line);
    if (meaning !== undefined)
      records.push({ ...meaning, position: parsePosition(/ lsn: (\S+),/.exec(line)?.[1] ?? '') ?? 0n });
  };
  const words = ['LC_ALL=C', 'TZ=UTC', await server.program('pg_waldump'), ...args];
  const { status, stderr } = await exec('env', words, {
    signal,
    timeout: WHILE_ADVANCING,
    onLine,
    what: 'pg_waldump',
  });
  // No replay gets beyond a damaged record either. And one record can fill a whole segment.
  if (status === 0 || /error in WAL record|could not find a valid record/.test(stderr)) return records;
  throw new PgcmError('unavailable', `pg_waldump could not look for the time in the WAL: ${stderr.trim()}`);
}
