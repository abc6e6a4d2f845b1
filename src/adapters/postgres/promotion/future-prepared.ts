import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { formatPosition, parsePosition } from '../../../domain/replication/wal-position.js';
import { removeFile, removeTree } from '../../../util/files/folders.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { readControl } from '../data/control-file.js';
import { WAL } from '../disk/layout.js';
import { makeFolder, syncFolder } from '../files.js';
import type { ServerOptions } from '../options.js';
import { dumpWal } from '../output/waldump.js';
import { programOf } from '../process/programs.js';
import { walFileName } from '../wal/timeline-history.js';

/** Since PostgreSQL 17, the name of a prepared transaction's file includes the epoch of its ID. */
const WITH_EPOCH = /^[\dA-F]{16}$/;

/** Copies a segment from the archive to `path`. */
type Fetch = (segment: string, path: string) => Promise<void>;

/**
 * A rewind, a backup or a crash can leave the files of transactions that began after the checkpoint at which the
 * replay starts. PostgreSQL means to remove these, and to restore them from the WAL. But 17 and 18 look for them under a
 * wrong epoch, and then skip their records, so a promotion would lose those transactions.
 * @param fetch for restored data, whose WAL is only in the archive
 */
export async function removeFuturePrepared(
  options: ServerOptions,
  signal: AbortSignal,
  fetch?: Fetch,
): Promise<void> {
  const folder = join(options.dataDirectory, 'pg_twophase');
  const names = ((await ifExists(readdir(folder))) ?? []).filter((name) => WITH_EPOCH.test(name));
  const next = names.length === 0 ? undefined : await nextXidAtStart(options, fetch, signal);
  if (next === undefined) return;
  for (const name of names) if (BigInt(`0x${name}`) >= next) await removeFile(join(folder, name));
  await syncFolder(folder);
}

/** Undefined if that checkpoint's record cannot be read. PostgreSQL's start then says why. */
async function nextXidAtStart(
  options: ServerOptions,
  fetch: Fetch | undefined,
  signal: AbortSignal,
): Promise<bigint | undefined> {
  const { dataDirectory } = options;
  const label = (await ifExists(readFile(join(dataDirectory, 'backup_label'), 'utf8'))) ?? '';
  const [, inFile, inLabel = ''] = /\(file ([\dA-F]{8})[^]*^CHECKPOINT LOCATION: (\S+)/m.exec(label) ?? [];
  const control = await readControl(options, signal);
  const timeline = inFile === undefined ? control.timeline : Number.parseInt(inFile, 16);
  const at = parsePosition(inLabel) ?? control.checkpoint;
  const read = async (wal: string): Promise<bigint | undefined> => {
    const args = ['-p', wal, '-t', String(timeline), '-s', formatPosition(at), '-n', '1'];
    let record = '';
    await dumpWal(await programOf(options, 'pg_waldump'), args, ({ text }) => (record = text), signal);
    const [, epoch, xid] = /^CHECKPOINT_.*; xid (\d+):(\d+);/.exec(record) ?? [];
    return epoch === undefined || xid === undefined ? undefined : (BigInt(epoch) << 32n) + BigInt(xid);
  };
  if (fetch === undefined) return read(join(dataDirectory, WAL));
  const [fetched, size] = [join(dataDirectory, WAL, 'pgcm_checkpoint'), BigInt(control.segmentSize)];
  const readWith = async (position: bigint): Promise<bigint | undefined> => {
    const segment = walFileName(timeline, position, size);
    await fetch(segment, join(fetched, segment));
    return read(fetched);
  };
  await makeFolder(fetched);
  try {
    // The record can continue in the next segment.
    return (await readWith(at)) ?? (await readWith(at + size));
  } finally {
    await removeTree(fetched);
  }
}
