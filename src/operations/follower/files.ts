import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { z } from 'zod';
import { makeFolder, removeDurably, replaceDurably } from '../../adapters/postgres/files.js';
import { PgcmError } from '../../domain/errors.js';
import { removeTree } from '../../util/files/folders.js';
import { ifExists } from '../../util/files/if-exists.js';
import { statePath } from '../../util/files/state-paths.js';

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
  silence: z.object({ signs: z.string(), span: z.number() }).optional(),
  problems: z.array(z.string()),
});

export type FollowerReport = z.infer<typeof followerReport>;

/** A follower has no etcd. Its state is in one folder, with its server's socket and log, and the repository's keys. */
export class FollowerFiles {
  readonly folder: string;
  /** Names the last WAL segment that PostgreSQL may replay. It is missing until the copy of the backup is complete. */
  readonly releasedFile: string;

  constructor(stateDirectory: string) {
    this.folder = statePath(stateDirectory, 'follower');
    this.releasedFile = join(this.folder, 'released');
  }

  /** Undefined on a host that is no follower. */
  async record(): Promise<FollowerRecord | undefined> {
    const text = await this.#read('record.json');
    if (text === undefined) return undefined;
    const record = parsed(followerRecord, text);
    if (record !== undefined) return record;
    throw new PgcmError(
      'unsupported',
      `${this.folder}/record.json is damaged, or a newer pgcm has written it. Upgrade pgcm, or run: pgcm leave`,
    );
  }

  saveRecord(record: FollowerRecord): Promise<void> {
    return this.#write('record.json', JSON.stringify({ ...record, pgcm_follower: FORMAT }));
  }

  async released(): Promise<string | undefined> {
    return (await this.#read('released'))?.slice(0, 24);
  }

  /** @param forks earlier segments that PostgreSQL must not get */
  saveReleased(segment: string | undefined, forks: readonly string[] = []): Promise<void> {
    return segment === undefined
      ? removeDurably(this.releasedFile)
      : this.#write('released', `${[segment, ...forks].join(' ')}\n`);
  }

  async report(): Promise<FollowerReport | undefined> {
    return parsed(followerReport, (await this.#read('report.json')) ?? '');
  }

  saveReport(report: Omit<FollowerReport, 'at'>): Promise<void> {
    return this.#write('report.json', JSON.stringify({ ...report, at: Date.now() }));
  }

  /** A copy of the source's access rules and settings, in case the repository is lost with it. */
  site(): Promise<string | undefined> {
    return this.#read('site.json');
  }

  async saveSite(text: string | undefined): Promise<void> {
    if (text !== undefined && text !== (await this.site())) await this.#write('site.json', text);
  }

  async remove(): Promise<void> {
    await removeDurably(join(this.folder, 'record.json'));
    await removeTree(this.folder);
  }

  #read(name: string): Promise<string | undefined> {
    return ifExists(readFile(join(this.folder, name), 'utf8'));
  }

  async #write(name: string, text: string): Promise<void> {
    await makeFolder(this.folder);
    await replaceDurably(join(this.folder, name), text, 0o600);
  }
}

function parsed<T>(schema: z.ZodType<T>, text: string): T | undefined {
  try {
    return schema.parse(JSON.parse(text));
  } catch {
    return undefined;
  }
}
