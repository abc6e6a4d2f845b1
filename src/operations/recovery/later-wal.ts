import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { Fetch } from '../../adapters/postgres/archive/archive.js';
import { replaceDurably } from '../../adapters/postgres/files.js';
import { parentIn } from '../../adapters/postgres/wal/histories.js';
import {
  historyName,
  parseTimelineHistory,
  walFileName,
} from '../../adapters/postgres/wal/timeline-history.js';
import type { WalFiles } from './wal-files.js';
import {
  haveSamePast,
  includesStart,
  lineageOf,
  timelinesAt,
  type Lineage,
} from '../../domain/replication/ancestry.js';

/** The WAL in the archive that follows this member's. */
export class LaterWal {
  /** Whether the archive has a later timeline that does not descend from this member's data. */
  readonly hasOtherBranch: boolean;
  readonly #wal: WalFiles;
  readonly #fetch: Fetch;
  readonly #last: bigint;
  readonly #lineage: Lineage;
  readonly #histories: ReadonlyMap<number, Buffer>;

  private constructor(wal: WalFiles, last: bigint, fetch: Fetch, histories: ReadonlyMap<number, Buffer>) {
    [this.#wal, this.#last, this.#fetch, this.#histories] = [wal, last, fetch, histories];
    const branches = [...histories]
      .filter(([, text]) => parentIn(text.toString()) !== undefined)
      .map(([timeline, text]) =>
        lineageOf(parseTimelineHistory(text.toString(), timeline, 'the archive'), timeline),
      );
    const knowsItsPast = wal.lineage.length > 1;
    const continues = (branch: Lineage): boolean =>
      includesStart(branch, wal.timeline, last) &&
      (!knowsItsPast || haveSamePast(wal.timeline, branch, wal.lineage));
    const followed = branches.findLast(continues);
    this.hasOtherBranch = followed !== branches.at(-1);
    this.#lineage = followed ?? wal.lineage;
  }

  /** @param last where this member's last record begins */
  static async find(wal: WalFiles, last: bigint, fetch: Fetch, signal: AbortSignal): Promise<LaterWal> {
    const histories = new Map<number, Buffer>();
    for (let timeline = wal.timeline + 1; ; timeline += 1) {
      const text = await fetch(historyName(timeline), signal);
      if (text === undefined) return new LaterWal(wal, last, fetch, histories);
      histories.set(timeline, text);
    }
  }

  async exists(signal: AbortSignal): Promise<boolean> {
    return (await this.#segments(signal).next()).done !== true;
  }

  /** Puts it into pg_wal, where a standby finds it. */
  async store(dataDirectory: string, signal: AbortSignal): Promise<void> {
    const put = async (name: string, content: Buffer): Promise<void> => {
      await replaceDurably(join(dataDirectory, 'pg_wal', name), content);
      await replaceDurably(join(dataDirectory, 'pg_wal', 'archive_status', `${name}.done`), '');
    };
    let reached = this.#wal.timeline;
    for await (const { timeline, name, content } of this.#segments(signal)) {
      await put(name, content);
      reached = timeline;
    }
    // These come last: a history file without its WAL would hide a divergence.
    for (const [timeline, text] of this.#histories)
      if (timeline <= reached) await put(historyName(timeline), text);
  }

  async *#segments(signal: AbortSignal): AsyncGenerator<Segment> {
    const first = this.#wal.segmentOf(this.#last);
    for (let at = first; ; at += this.#wal.size) {
      const found = await this.#segment(at, signal);
      const file = await this.#wal.fileOf(at);
      const own = file === undefined ? undefined : await readFile(file);
      if (found === undefined) return;
      // The archive must not replace a record that only this member has.
      const common = at === first ? Number(this.#last - first) + RECORD_HEADER : 0;
      if (own?.subarray(0, common).equals(found.content.subarray(0, common)) === false) return;
      if (own?.equals(found.content) !== true || found.timeline > this.#wal.timeline) yield found;
    }
  }

  async #segment(at: bigint, signal: AbortSignal): Promise<Segment | undefined> {
    for (const timeline of timelinesAt(this.#lineage, at, this.#wal.size)) {
      const name = walFileName(timeline, at, this.#wal.size);
      const content = await this.#fetch(name, signal);
      if (content !== undefined)
        return timeline < this.#wal.timeline ? undefined : { timeline, name, content };
    }
    return undefined;
  }
}

interface Segment {
  readonly timeline: number;
  readonly name: string;
  readonly content: Buffer;
}

/** It has the checksum of its record. */
const RECORD_HEADER = 24;
