import { joined, type Run } from '../../domain/backup/backup-ranges.js';
import { beginOf, timelineOf } from '../postgres/wal/wal-segment.js';
import { inLanes } from '../../util/tasks/lanes.js';
import type { PgBackRest } from './pgbackrest.js';

/** pgBackRest keeps each 4 GB of a timeline's WAL in a folder. A .partial or unfinished file is of no use to a replay. */
export const FOLDER = /^[0-9A-F]{16}$/;
export const STORED_SEGMENT = /^[0-9A-F]{24}-[0-9a-f]{40}(\.\w+)?$/;

/** How many new folders a round reads, and how many known ones on each side of the newest backup. */
const NEW_FOLDERS = 64;
const KNOWN_FOLDERS = 8;
const LANES = 4;

interface Folder {
  readonly path: string;
  readonly name: string;
  /** The round in which it was last read, or 0. Until then it counts as complete, so that it raises no alarm. */
  round: number;
  runs: readonly Run[];
}

/** Remembers which segments the archive has. The cost of a round does not grow with the archive. */
export class ArchiveIndex {
  readonly #tool: Pick<PgBackRest, 'list'>;
  readonly #segmentSize: number;
  #folders: readonly Folder[] = [];
  #histories = new Map<number, { readonly archive: string; readonly storedAt: number }>();
  #round = 0;

  constructor(tool: Pick<PgBackRest, 'list'>, segmentSize: number) {
    this.#tool = tool;
    this.#segmentSize = segmentSize;
  }

  get runs(): readonly Run[] {
    return this.#folders.flatMap(({ runs }) => runs);
  }

  /** The history files, by their timelines. */
  get histories(): ReadonlyMap<number, { readonly archive: string; readonly storedAt: number }> {
    return this.#histories;
  }

  get isComplete(): boolean {
    return this.#folders.every(({ round }) => round > 0);
  }

  /** The next rounds read everything again, the newest folders first. */
  distrust(): void {
    for (const folder of this.#folders) folder.round = 0;
  }

  /** @param recent the first segment of the newest backup. The folders from there on matter most. */
  async nextRound(archives: readonly string[], recent: string, signal: AbortSignal): Promise<void> {
    this.#round += 1;
    await this.#findFolders(archives, signal);
    const known = this.#folders.filter(({ round }) => round > 0).sort((a, b) => a.round - b.round);
    const isRecent = ({ name }: Folder): boolean => name >= recent.slice(0, 16);
    const due = [
      ...this.#folders.filter(({ round }) => round === 0).slice(-NEW_FOLDERS),
      ...known.filter(isRecent).slice(0, KNOWN_FOLDERS),
      ...known.filter((folder) => !isRecent(folder)).slice(0, KNOWN_FOLDERS),
    ];
    await this.#read(due, signal);
  }

  /** Makes sure that what is known about these segments is from this round. @returns false if it was already */
  async refresh(segments: readonly string[], signal: AbortSignal): Promise<boolean> {
    const names = new Set(segments.map((segment) => segment.slice(0, 16)));
    const due = this.#folders.filter(({ name, round }) => names.has(name) && round < this.#round);
    await this.#read(due, signal);
    return due.length > 0;
  }

  async #findFolders(archives: readonly string[], signal: AbortSignal): Promise<void> {
    const known = new Map(this.#folders.map((folder) => [folder.path, folder]));
    const folders: Folder[] = [];
    this.#histories = new Map();
    for (const archive of archives) {
      for (const [name, time] of await this.#tool.list(archive, signal)) {
        const path = `${archive}/${name}`;
        if (FOLDER.test(name)) folders.push(known.get(path) ?? this.#unread(path, name));
        else if (name.endsWith('.history') && !this.#histories.has(timelineOf(name)))
          this.#histories.set(timelineOf(name), { archive, storedAt: time.getTime() });
      }
    }
    this.#folders = folders;
  }

  #unread(path: string, name: string): Folder {
    const run = this.#runOf(`${name}00000000`, 0);
    return { path, name, round: 0, runs: [{ ...run, last: run.first + 2 ** 32 / this.#segmentSize - 1 }] };
  }

  #read(folders: readonly Folder[], signal: AbortSignal): Promise<void> {
    return inLanes(folders, LANES, signal, async (folder, on) => {
      const files = [...(await this.#tool.list(folder.path, on))].filter(([name]) =>
        STORED_SEGMENT.test(name),
      );
      folder.runs = joined(files.map(([name, time]) => this.#runOf(name, time.getTime())));
      folder.round = this.#round;
    });
  }

  #runOf(segment: string, storedAt: number): Run {
    const number = Number(beginOf(segment, this.#segmentSize) / BigInt(this.#segmentSize));
    return { timeline: timelineOf(segment), first: number, last: number, storedAt };
  }
}
