import { lstat, readdir, readlink, realpath, stat } from 'node:fs/promises';
import { hostname } from 'node:os';
import { basename, dirname, join, relative, resolve } from 'node:path';
import { describeError, PgcmError } from '../../domain/errors.js';
import { holdingFile } from '../../util/files/guarded-paths.js';
import { ifExists } from '../../util/files/if-exists.js';
import { formatSize } from '../../util/text/sizes.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import type { Place } from '../certificates/cluster-secrets.js';
import type { ConfigEntry, ConfigTree } from './join-protocol.js';
import { filesNamedIn, type Syntax } from '../../adapters/postgres/settings/named-files.js';
import { places } from '../places.js';

/** The limits for the folder of postgresql.conf. */
const MOST_PATHS = 10_000;
const MOST_BYTES = 4 * LARGE_FILE;

/**
 * Reads the configuration of PostgreSQL for a new database host: each *.conf in or below the folder of postgresql.conf,
 * and each file there that the configuration names. Other files, such as private keys, stay on this host.
 *
 * Whatever is inside the data directory is left out, because the new host copies that directory anyway.
 * @throws PgcmError `refused` with the name of a file that cannot be sent
 */
export async function readConfigTree(place: Place, signal: AbortSignal): Promise<ConfigTree> {
  if (place.configFile === '') return { entries: [], elsewhere: [] };
  try {
    return await new Reader(place, signal).read();
  } catch (error) {
    if (signal.aborted) throw error;
    throw new PgcmError(
      'refused',
      `${hostname()} cannot send the configuration of PostgreSQL: ${describeError(error)}. ` +
        'The group postgres must be able to read each file. Correct this there, and join again',
    );
  }
}

export const isWithin = (folder: string, path: string): boolean =>
  !/^\.\.(\/|$)/.test(relative(folder, path));

/** Follows symbolic links. */
export const exists = (path: string): Promise<boolean> => stat(path).then(Boolean, () => false);

/**
 * The user postgres can create links here, and could read the copy on the new host. It can also replace a link at any
 * time, so the check and the read use the same descriptor.
 */
export async function readUnlessSecret(
  path: string,
  secrets: readonly string[],
  signal: AbortSignal,
): Promise<Buffer> {
  return holdingFile(path, async (held) => {
    const real = await readlink(held);
    if (secrets.some((secret) => isWithin(secret, real)))
      throw new Error(`${path} leads to ${real}, which is a secret of pgcm`);
    // By this path, a FIFO would pass for a pipe from the shell, and block.
    if (!(await stat(held)).isFile()) throw new Error(`${path}: cannot be read: this is not a regular file`);
    return readUserBytes(held, { limit: LARGE_FILE, signal }).catch((error: unknown) => {
      throw new Error(describeError(error).replace(held, path));
    });
  });
}

class Reader {
  readonly #configFile: string;
  readonly #folder: string;
  readonly #data: string;
  readonly #signal: AbortSignal;
  /** By absolute path. A folder comes before its content. */
  readonly #entries = new Map<string, ConfigEntry>();
  readonly #elsewhere = new Set<string>();
  readonly #followed = new Set<string>();
  readonly #seen = new Set<string>();
  #bytes = 0;

  constructor({ configFile, dataDirectory }: Place, signal: AbortSignal) {
    this.#configFile = resolve(configFile);
    this.#folder = dirname(this.#configFile);
    this.#data = resolve(dataDirectory);
    this.#signal = signal;
  }

  async read(): Promise<ConfigTree> {
    await this.#follow(this.#configFile, 'settings');
    for (const name of ['pg_hba.conf', 'pg_ident.conf'])
      await this.#follow(join(this.#folder, name), 'rules');
    await this.#walk(this.#folder);
    return { entries: [...this.#entries.values()], elsewhere: [...this.#elsewhere] };
  }

  async #walk(folder: string): Promise<void> {
    if (isWithin(this.#data, folder)) return;
    // A closed folder, such as one with keys, matters only if the configuration names a file in it.
    for (const entry of await readdir(folder, { withFileTypes: true }).catch(() => [])) {
      const path = join(folder, entry.name);
      this.#count(path);
      if (entry.isDirectory()) await this.#walk(path);
      else if (entry.name.endsWith('.conf')) await this.#add(path);
    }
  }

  /** Adds a file or folder that the configuration names, and whatever that names in turn. */
  async #follow(path: string, syntax: Syntax, isOptional = false): Promise<void> {
    // Each host writes its own files in /etc/pgcm.
    if (isWithin(dirname(places.config), path) || isWithin(this.#data, path)) return;
    if (!isWithin(this.#folder, path)) {
      if (!isOptional && (await exists(path))) this.#elsewhere.add(path);
      return;
    }
    const found = this.#followed.has(path) ? undefined : await ifExists(stat(path));
    if (found === undefined) return;
    this.#followed.add(path);
    this.#count(path);
    const entry = this.#entries.get(await this.#add(path));
    if (entry?.kind === 'file') {
      for (const named of filesNamedIn(Buffer.from(entry.content, 'base64').toString(), syntax)) {
        await this.#follow(resolve(dirname(path), named.path), named.syntax, named.isOptional);
      }
      return;
    }
    const names = (await readdir(path)).filter((name) => name.endsWith('.conf'));
    for (const name of names) await this.#follow(join(path, name), syntax);
  }

  /**
   * Adds the path, the folders above it, and the targets of the symbolic links on the way.
   * @returns the path of the entry to which these links lead
   */
  async #add(path: string): Promise<string> {
    if (path === this.#folder) return path;
    const parent = await this.#add(dirname(path));
    const own = join(parent, basename(path));
    const entry = this.#entries.get(own) ?? (await this.#entryOf(own));
    this.#entries.set(own, entry);
    return entry.kind === 'link' && (await exists(own)) ? this.#add(resolve(parent, entry.target)) : own;
  }

  async #entryOf(own: string): Promise<ConfigEntry> {
    const path = relative(this.#folder, own);
    const found = await ifExists(lstat(own));
    if (found === undefined) throw new Error(`${own} is gone, or its name is not UTF-8`);
    const target = found.isSymbolicLink() ? await readlink(own) : undefined;
    if (target !== undefined && (!(await exists(own)) || (await this.#staysInside(own, target))))
      return { kind: 'link', path, target };
    const real = await stat(own);
    const common = { path, mode: real.mode & 0o777, ...(target === undefined ? {} : { target }) };
    if (real.isDirectory()) return { kind: 'folder', ...common };
    return { kind: 'file', ...common, content: (await this.#content(own)).toString('base64') };
  }

  /** Whether the target of a link is among the files that the new host gets, at the same path. */
  async #staysInside(link: string, target: string): Promise<boolean> {
    const path = resolve(dirname(link), target);
    if (!isWithin(this.#folder, path) || isWithin(this.#data, path) || !(await exists(path))) return false;
    return (await realpath(path)) === (await realpath(link));
  }

  async #content(path: string): Promise<Buffer> {
    const bytes = await readUnlessSecret(path, [dirname(places.caKey), places.tokens], this.#signal);
    this.#bytes += bytes.length;
    if (this.#bytes > MOST_BYTES)
      throw new Error(`the files in ${this.#folder} exceed the limit of ${formatSize(MOST_BYTES)}`);
    return bytes;
  }

  #count(path: string): void {
    if (this.#seen.add(path).size > MOST_PATHS)
      throw new Error(`${this.#folder} exceeds the limit of ${MOST_PATHS} files`);
  }
}
