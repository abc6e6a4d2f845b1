import { symlink } from 'node:fs/promises';
import { join } from 'node:path';
import { hasCode, PgcmError } from '../../domain/errors.js';
import type { Lineage } from '../../domain/replication/recovery.js';
import { formatPosition, parsePosition } from '../../domain/replication/wal-position.js';
import { readControlFile, type DataControlFile } from '../../adapters/postgres/data/control-file.js';
import { exists } from '../../adapters/postgres/disk/layout.js';
import { LocalWal } from '../../adapters/postgres/wal/local-wal.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { programOf } from '../../adapters/postgres/process/programs.js';
import { readLocalHistory, walFileName } from '../../adapters/postgres/wal/timeline-history.js';
import { exec, WHILE_ADVANCING } from '../../util/exec.js';
import { removeTree } from '../../util/files/folders.js';
import { makeScratchFolder } from '../../util/files/new-folders.js';

export interface WalRecord {
  readonly manager: string;
  /** 0 if the record belongs to no transaction. */
  readonly xid: number;
  readonly position: bigint;
  /** As pg_waldump prints it. */
  readonly text: string;
}

/** The position of a timeline that has not ended. */
export const OPEN_END = 2n ** 64n - 1n;

const LINE = /^rmgr: (\w+) .*? tx: +(\d+), lsn: ([\dA-F/]+), prev [\dA-F/]+, desc: (.*)/;

/** The timelines that can have a file for this segment, newest first. */
export function timelinesAt(lineage: Lineage, segment: bigint, size: bigint): readonly number[] {
  return lineage
    .filter(({ position }, i) => segment < position && (lineage[i - 1]?.position ?? 0n) < segment + size)
    .map(({ timeline }) => timeline)
    .reverse();
}

/** Reads this member's WAL with pg_waldump, along its timelines. A segment is named by its first position. */
export class WalFiles {
  readonly control: DataControlFile;
  /** The last entry has OPEN_END. */
  readonly lineage: Lineage;
  readonly size: bigint;
  readonly #options: ServerOptions;
  readonly #wal: LocalWal;

  private constructor(options: ServerOptions, control: DataControlFile, lineage: Lineage) {
    [this.#options, this.control, this.lineage] = [options, control, lineage];
    this.size = BigInt(control.segmentSize);
    this.#wal = new LocalWal(options.dataDirectory, control.segmentSize);
  }

  static async open(options: ServerOptions, signal: AbortSignal): Promise<WalFiles> {
    const { dataDirectory, binDir, local } = options;
    const control = await readControlFile(dataDirectory, { binDir, timeout: local.timeout }, signal);
    return new WalFiles(options, control, await lineageOf(options, control, signal));
  }

  get timeline(): number {
    return this.lineage.at(-1)?.timeline ?? 1;
  }

  segmentOf(position: bigint): bigint {
    return position - (position % this.size);
  }

  /** Undefined if pg_wal no longer has this segment, or not yet. */
  async fileOf(segment: bigint): Promise<string | undefined> {
    for (const timeline of timelinesAt(this.lineage, segment, this.size)) {
      if (!(await this.#wal.hasPage(timeline, segment))) continue;
      const path = join(this.#options.dataDirectory, 'pg_wal', walFileName(timeline, segment, this.size));
      return (await exists(path)) ? path : `${path}.partial`;
    }
    return undefined;
  }

  /** The segments before and after the last checkpoint, as far as they have no gap. */
  async span(): Promise<{ readonly first: bigint; readonly last: bigint }> {
    const start = this.segmentOf(this.control.checkpoint);
    if ((await this.fileOf(start)) === undefined) {
      const { member, dataDirectory } = this.#options;
      throw new PgcmError('refused', `${dataDirectory} on ${member} lacks the WAL of its last checkpoint`);
    }
    let [first, last] = [start, start];
    while (first > 0n && (await this.fileOf(first - this.size)) !== undefined) first -= this.size;
    while ((await this.fileOf(last + this.size)) !== undefined) last += this.size;
    return { first, last };
  }

  /**
   * Reads the records that begin in the segment `first` or later, and end in `last` or earlier.
   * @param manager skips the records of other resource managers
   */
  async read(
    { first, last, manager }: { readonly first: bigint; readonly last: bigint; readonly manager?: string },
    onRecord: (record: WalRecord) => void,
    signal: AbortSignal,
  ): Promise<void> {
    // pg_waldump follows no change of the timeline, so it gets links whose names all have the same one.
    const folder = await makeScratchFolder('pgcm-wal-');
    try {
      for (let segment = first; segment <= last; segment += this.size) {
        const file = await this.fileOf(segment);
        if (file !== undefined) await symlink(file, join(folder, walFileName(1, segment, this.size)));
      }
      const range = ['--start', formatPosition(first), '--end', formatPosition(last + this.size)];
      const only = manager === undefined ? [] : ['--rmgr', manager];
      const program = await programOf(this.#options, 'pg_waldump');
      const onLine = (line: string): void => {
        const [, found, xid, at = '', text = ''] = LINE.exec(line) ?? [];
        if (found !== undefined)
          onRecord({ manager: found, xid: Number(xid), position: parsePosition(at) ?? 0n, text });
      };
      const args = ['LC_ALL=C', 'TZ=UTC', program, '--path', folder, ...range, ...only];
      const { status, stderr } = await exec('env', args, { signal, timeout: WHILE_ADVANCING, onLine });
      // For pg_waldump, the end of the WAL is an error too.
      if (status !== 0 && !/error in WAL record|could not find a valid record/.test(stderr))
        throw new PgcmError('unavailable', `pg_waldump on ${this.#options.member}: ${stderr.trim()}`);
    } finally {
      await removeTree(folder);
    }
  }

  /** The last complete record for which `matches` is true. */
  async findLast(
    matches: (record: WalRecord) => boolean,
    signal: AbortSignal,
    manager?: string,
  ): Promise<WalRecord | undefined> {
    const { first, last } = await this.span();
    let found: WalRecord | undefined;
    // Each attempt reads twice as far back, and includes the records that cross into a later segment.
    for (let back = this.size; ; back *= 2n) {
      const from = last + this.size - back > first ? last + this.size - back : first;
      const onRecord = (record: WalRecord): void => {
        if (matches(record)) found = record;
      };
      await this.read({ first: from, last, ...(manager && { manager }) }, onRecord, signal);
      if (found !== undefined || from === first) return found;
    }
  }
}

/** The control file names the timeline of the last checkpoint. A standby may have followed further promotions. */
async function lineageOf(
  { dataDirectory, local }: ServerOptions,
  { timeline, checkpoint, recovered, segmentSize }: DataControlFile,
  signal: AbortSignal,
): Promise<Lineage> {
  const wal = new LocalWal(dataDirectory, segmentSize);
  const reached = Math.max(timeline, recovered.timeline);
  const historyOf = (one: number): Promise<Lineage | undefined> =>
    readLocalHistory(dataDirectory, one, local.timeout, signal).catch((error: unknown) => {
      if (hasCode(error, 'invalid-answer')) return undefined;
      throw error;
    });
  for (const later of (await wal.timelines()).filter((one) => one > reached).sort((a, b) => b - a)) {
    const history = (await historyOf(later)) ?? [];
    const left = history.find((one) => one.timeline === reached)?.position;
    if (left === undefined || checkpoint >= left || recovered.position > left) continue;
    if (await wal.hasPage(later, history.at(-1)?.position ?? 0n))
      return [...history, { timeline: later, position: OPEN_END }];
  }
  return [...((await historyOf(reached)) ?? []), { timeline: reached, position: OPEN_END }];
}
