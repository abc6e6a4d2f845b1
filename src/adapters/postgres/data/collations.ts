import { stat } from 'node:fs/promises';
import type { Collations, SortLibrary, SortOrder, SortVersions } from '../../../domain/checks/sort-order.js';
import type { Milliseconds } from '../../../domain/time.js';
import { exec } from '../../../util/exec.js';
import { mappedFiles } from '../../../util/files/mapped-files.js';
import { textOf, withConnection, type Row } from '../client/connection.js';
import type { ServerOptions } from '../options.js';
import { findPostmaster, variableOf } from '../process/processes.js';
import { programOf } from '../process/programs.js';

const TIMEOUT: Milliseconds = 10_000;
const ICU = /libicui18n\.so\.(\d+)/;

/** Each call looks into this many databases, apart from those that it has never seen. */
const REVISITS = 3;

/** pgcm gives the postmaster this variable, because nothing else tells its version once the library is replaced. */
export const GLIBC_VARIABLE = 'PGCM_GLIBC';

async function found(command: readonly string[], pattern: RegExp, signal: AbortSignal): Promise<string> {
  return pattern.exec((await exec('env', command, { signal, timeout: TIMEOUT })).stdout)?.[1] ?? '';
}

export const installedGlibc = (signal: AbortSignal): Promise<string> =>
  found(['getconf', 'GNU_LIBC_VERSION'], /^glibc (\S+)/, signal);

/** The versions of the libraries that this program would load. They can be read before there is any data. */
export async function sortVersionsOf(program: string, signal: AbortSignal): Promise<SortVersions> {
  return { glibc: await installedGlibc(signal), icu: await found(['ldd', program], ICU, signal) };
}

/** PostgreSQL 14 has only glibc for a database, and does not note its version. */
const databases = (version: number): string => `
  SELECT datname::text AS name, datallowconn AS open, datcollate::text AS locale,
    ${version < 150_000 ? "'c'" : 'datlocprovider::text'} AS provider,
    ${version < 150_000 ? 'false' : 'datcollversion <> pg_database_collation_actual_version(oid)'} AS stale
  FROM pg_database`;

/** pg_depend leaves out built-in collations, such as `unicode`. */
const COLLATIONS = `
  SELECT collprovider::text AS provider, collcollate::text AS locale,
    collversion <> pg_collation_actual_version(oid) AS stale
  FROM pg_collation WHERE collprovider IN ('c', 'i') AND oid IN (
    SELECT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass AND deptype <> 'p'
    UNION SELECT unnest(indcollation::oid[]) FROM pg_index)`;

function libraryOf({ provider, locale }: Row): readonly SortLibrary[] {
  if (provider === 'i') return ['icu'];
  return provider === 'c' && !/^(C|POSIX|C\..*)$/i.test(textOf(locale)) ? ['glibc'] : [];
}

const isStale = (row: Row): boolean => row['stale'] === true && libraryOf(row).length > 0;

interface Remembered {
  readonly stamp: string;
  readonly versions: SortVersions;
}

export class PostgresCollations implements Collations {
  readonly #options: ServerOptions;
  #installed: Remembered | undefined;
  #running: Remembered | undefined;
  /** The collations in use in each database. The one with the oldest look comes first. */
  readonly #seen = new Map<string, readonly Row[]>();

  constructor(options: ServerOptions) {
    this.#options = options;
  }

  async installed(signal: AbortSignal): Promise<SortVersions> {
    const program = await programOf(this.#options, 'postgres');
    // Every update of a library renews the linker's cache.
    const files = await Promise.all(
      [program, '/etc/ld.so.cache'].map((one) => stat(one).catch(() => undefined)),
    );
    const stamp = [program, ...files.map((file) => file?.ctimeMs)].join(' ');
    if (this.#installed?.stamp !== stamp)
      this.#installed = { stamp, versions: await sortVersionsOf(program, signal) };
    return this.#installed.versions;
  }

  async inUse(signal: AbortSignal): Promise<Pick<SortOrder, 'used' | 'stale'>> {
    const all = await withConnection(this.#options.local, TIMEOUT, signal, async (connection) => {
      const [row] = await connection.query("SELECT current_setting('server_version_num')::int AS version");
      return connection.query(databases(Number(row?.['version'])));
    });
    await this.#visit(
      all.filter(({ open }) => open === true).map(({ name }) => textOf(name)),
      signal,
    );
    const rowsOf = (database: Row): readonly Row[] => [
      database,
      ...(this.#seen.get(textOf(database['name'])) ?? []),
    ];
    return {
      used: [...new Set(all.flatMap(rowsOf).flatMap(libraryOf))].sort(),
      stale: all
        .filter((one) => rowsOf(one).some(isStale))
        .map(({ name }) => textOf(name))
        .sort(),
    };
  }

  async #visit(names: readonly string[], signal: AbortSignal): Promise<void> {
    const seen = this.#seen;
    for (const name of seen.keys()) if (!names.includes(name)) seen.delete(name);
    const urgent = names.filter((name) => seen.get(name)?.some(isStale) ?? true);
    for (const database of new Set([...urgent, ...[...seen.keys()].slice(0, REVISITS)])) {
      const options = { ...this.#options.local, database };
      // The database may just have been dropped. What is known about it stays.
      const rows = await withConnection(options, TIMEOUT, signal, (one) => one.query(COLLATIONS)).catch(
        () => {
          signal.throwIfAborted();
          return seen.get(database);
        },
      );
      seen.delete(database);
      if (rows !== undefined) seen.set(database, rows);
    }
  }

  async running(signal: AbortSignal): Promise<SortVersions> {
    const postmaster = await findPostmaster(this.#options.dataDirectory);
    if (postmaster === undefined) return { glibc: '', icu: '' };
    const stamp = `${postmaster.pid} ${postmaster.started}`;
    if (this.#running?.stamp === stamp) return this.#running.versions;
    const files = await mappedFiles(postmaster.pid);
    // A server that pgcm has not started has the installed version, unless that was replaced since.
    const isCurrent = files.some(({ path, isReplaced }) => /\/libc[.-]/.test(path) && !isReplaced);
    const noted = await variableOf(postmaster.pid, GLIBC_VARIABLE);
    const versions = {
      glibc: noted ?? (isCurrent ? (await this.installed(signal)).glibc : ''),
      icu: ICU.exec(files.map(({ path }) => path).join('\n'))?.[1] ?? '',
    };
    this.#running = { stamp, versions };
    return versions;
  }
}
