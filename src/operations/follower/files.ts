import { basename, join } from 'node:path';
import { z } from 'zod';
import { makeFolder, removeDurably, replaceDurably } from '../../adapters/postgres/files.js';
import { formatPosition, parsePosition } from '../../domain/replication/wal-position.js';
import { removeTree } from '../../util/files/folders.js';
import type { FollowerFile } from '../../util/files/state-damage.js';
import { statePath } from '../../util/files/state-paths.js';
import { asJson, asText, readState, type StateReading } from '../../util/files/state-reader.js';

const FORMAT = 1;

const followerRecord = z.object({
  pgcm_follower: z.literal(FORMAT),
  /** Where a takeover puts the data. Until then, it is in a side folder. */
  dataDirectory: z.string(),
  location: z.string(),
  /** The source's system identifier. */
  system: z.string(),
  delay: z.number(),
});

export type FollowerRecord = Omit<z.infer<typeof followerRecord>, 'pgcm_follower'>;

/** What the service has last seen. */
const followerReport = z.object({
  at: z.number(),
  position: z.string().optional(),
  lastCommitAt: z.string().optional(),
  /** How long the oldest WAL that is not replayed has been in the archive. */
  behind: z.number().optional(),
  /** The bytes of WAL that the source had written at its last heartbeat, and that the archive lacks. */
  unarchived: z.number().optional(),
  /** The end of complete segments that have not reached the archive since that time. */
  awaited: z.object({ timeline: z.number(), position: z.string(), since: z.number() }).optional(),
  silence: z.object({ signs: z.string(), span: z.number() }).optional(),
  problems: z.array(z.string()),
});

export type FollowerReport = z.infer<typeof followerReport>;

const pauseRecord = z
  .object({ position: z.string() })
  .transform(({ position }) => parsePosition(position) ?? 0n);

const segments = asText(/^[\dA-F]{24}( [\dA-F]{24})*$/, 'names of WAL segments');

/** A follower has no etcd. Its state is in one folder, with its server's socket and log, and the repository's keys. */
export class FollowerFiles {
  readonly folder: string;
  /** Names the last WAL segment that PostgreSQL may replay. It is missing until the copy of the backup is complete. */
  readonly releasedFile: string;
  readonly pauseFile: string;

  constructor(stateDirectory: string) {
    this.folder = statePath(stateDirectory, 'follower');
    this.releasedFile = join(this.folder, 'released');
    this.pauseFile = join(this.folder, 'pause.json');
  }

  /** Undefined on a host that is no follower. */
  record(): Promise<FollowerRecord | undefined> {
    return this.#read('follower/record.json', asJson(followerRecord));
  }

  saveRecord(record: FollowerRecord): Promise<void> {
    return this.#write('record.json', JSON.stringify({ ...record, pgcm_follower: FORMAT }));
  }

  async released(): Promise<string | undefined> {
    return (await this.#read('follower/released', segments))?.slice(0, 24);
  }

  /** @param forks earlier segments that PostgreSQL must not get */
  saveReleased(segment: string | undefined, forks: readonly string[] = []): Promise<void> {
    return segment === undefined
      ? removeDurably(this.releasedFile)
      : this.#write('released', `${[segment, ...forks].join(' ')}\n`);
  }

  /** Where the replay is paused, if it is. */
  pause(): Promise<bigint | undefined> {
    return this.#read('follower/pause.json', asJson(pauseRecord), 0n);
  }

  savePause(position: bigint | undefined): Promise<void> {
    return position === undefined
      ? removeDurably(this.pauseFile)
      : this.#write('pause.json', JSON.stringify({ position: formatPosition(position) }));
  }

  /** Zero if it is unknown. */
  async reportedPosition(): Promise<bigint> {
    return parsePosition((await this.report())?.position ?? '') ?? 0n;
  }

  report(): Promise<FollowerReport | undefined> {
    return this.#read('follower/report.json', asJson(followerReport));
  }

  saveReport(report: Omit<FollowerReport, 'at'>): Promise<void> {
    return this.#write('report.json', JSON.stringify({ ...report, at: Date.now() }));
  }

  /** A copy of the source's access rules and settings, in case the repository is lost with it. */
  site(): Promise<string | undefined> {
    return this.#read('follower/site.json', jsonText, '');
  }

  async saveSite(text: string | undefined): Promise<void> {
    if (text !== undefined && text !== (await this.site())) await this.#write('site.json', text);
  }

  async remove(): Promise<void> {
    await removeDurably(join(this.folder, 'record.json'));
    await removeTree(this.folder);
  }

  #read<T>(...reading: StateReading<T>): Promise<T | undefined> {
    return readState(join(this.folder, basename(reading[0])), ...reading);
  }

  async #write(name: FollowerFile, text: string): Promise<void> {
    await makeFolder(this.folder);
    await replaceDurably(join(this.folder, name), text, 0o600);
  }
}

function jsonText(text: string): string {
  JSON.parse(text);
  return text;
}
