import { createHash } from 'node:crypto';
import { join } from 'node:path';
import { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { namesIn } from '../../adapters/postgres/disk/layout.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { removeTree } from '../../util/files/folders.js';

export interface EarlierArchive {
  readonly tool: PgBackRest;
  /** See `Contents`. */
  readonly archives: readonly string[];
}

/** The keys of the repositories that the source has left. A follower keeps them until it has replayed their WAL. */
export class EarlierRepositories {
  readonly #options: ServerOptions;
  readonly #folder: string;

  constructor(options: ServerOptions, followerFolder: string) {
    this.#options = options;
    this.#folder = join(followerFolder, 'earlier');
  }

  /** Call this before `tool` is configured for the place `next`. */
  async keep(tool: PgBackRest, next: string | undefined): Promise<void> {
    const place = await tool.place();
    if (place === undefined || place === next) return;
    await tool.copyKeys(join(this.#folder, createHash('sha256').update(place).digest('hex').slice(0, 16)));
  }

  async tools(): Promise<readonly PgBackRest[]> {
    return (await namesIn(this.#folder)).map(
      (name) => new PgBackRest(this.#options, join(this.#folder, name)),
    );
  }

  /** One that fails may have been deleted on purpose. If its WAL is needed, that shows as a gap. */
  async readable(system: string, signal: AbortSignal): Promise<readonly EarlierArchive[]> {
    const found: EarlierArchive[] = [];
    for (const tool of await this.tools()) {
      const contents = await tool.inventory(signal).catch(() => undefined);
      signal.throwIfAborted();
      if (contents?.database?.system === system) found.push({ tool, archives: contents.archives });
    }
    return found;
  }

  /** A sentence to follow the report of a gap, or ''. */
  async advice(): Promise<string> {
    return (await this.tools()).length === 0
      ? ''
      : '. If an earlier repository has that WAL, it is enough to make it readable here again';
  }

  async forget(): Promise<void> {
    await removeTree(this.#folder);
  }
}

/** Takes each file from the first repository that delivers it. */
export function anyRepository(tool: PgBackRest, earlier: readonly PgBackRest[]): Pick<PgBackRest, 'fetch'> {
  return {
    fetch: (...args) =>
      earlier.reduce((attempt, next) => attempt.catch(() => next.fetch(...args)), tool.fetch(...args)),
  };
}
