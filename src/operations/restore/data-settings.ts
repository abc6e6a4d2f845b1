import { readFile } from 'node:fs/promises';
import { join } from 'node:path';
import type { PgBackRest } from '../../adapters/pgbackrest/pgbackrest.js';
import { itemsOf } from '../../adapters/postgres/checkup/next-start.js';
import type { DataControlFile } from '../../adapters/postgres/data/control-file.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { configuredValue, valueInMainFile } from '../../adapters/postgres/process/start-settings.js';
import { settingsIn } from '../../adapters/postgres/settings/settings.js';
import { storedSettings } from '../../adapters/postgres/settings/spec-files.js';
import { describeError } from '../../domain/errors.js';
import { ifExists } from '../../util/files/if-exists.js';
import { DATA_SETTINGS, parseSite, SITE_RECORD, type DataSettings } from '../backup/site-record.js';
import { libraryList } from './libraries.js';

/**
 * Finds the settings that restored data depends on. The backup alone does not tell: its WAL may come from after a change
 * of a setting, and it lacks configuration files that were outside the data directory.
 */

/** ALTER SYSTEM's values from the backup, such as an archive_command, must not apply to the separate server. */
export const SAVED_SETTINGS = 'postgresql.auto.conf.backup';

type SettingValues = Readonly<Record<string, string | undefined>>;

export interface NeededSettings {
  readonly settings: DataSettings;
  readonly warnings: readonly string[];
}

/** Combines the settings of this member, the cluster's last ones from the repository, and those of the backup in `data`. */
export async function neededSettings(
  { options, tool }: { readonly options: ServerOptions; readonly tool: Pick<PgBackRest, 'readText'> },
  data: string,
  { limits }: DataControlFile,
  signal: AbortSignal,
): Promise<NeededSettings> {
  const warnings: string[] = [];
  const record = await tool.readText(SITE_RECORD, signal).catch((error: unknown) => {
    signal.throwIfAborted();
    warnings.push(`libraries that the backup does not name may be missing, because ${describeError(error)}`);
    return undefined;
  });
  const settings = combinedSettings([
    await configuredSettings(options, signal),
    parseSite(record ?? '')?.settings ?? {},
    await settingsInBackup(options, data, signal),
    Object.fromEntries(Object.entries(limits).map(([name, limit]) => [name, String(limit)])),
  ]);
  return { settings, warnings };
}

/** Settings that satisfy every source. Earlier sources decide the order of the libraries. */
export function combinedSettings(sources: readonly SettingValues[]): DataSettings {
  const values = (name: keyof DataSettings): readonly string[] => sources.map((source) => source[name] ?? '');
  const highest = (name: keyof DataSettings): string =>
    String(Math.max(...values(name).map((value) => Number(value) || 0)));
  const tracksCommits = values('track_commit_timestamp').some((value) => /^(on|t|y|1)/i.test(value));
  return {
    max_locks_per_transaction: highest('max_locks_per_transaction'),
    max_prepared_transactions: highest('max_prepared_transactions'),
    shared_preload_libraries: libraryList(values('shared_preload_libraries').flatMap(itemsOf)),
    track_commit_timestamp: tracksCommits ? 'on' : 'off',
  };
}

/** The values in a member's configuration files. A host that is no member has none. */
export function configuredSettings(options: ServerOptions, signal: AbortSignal): Promise<SettingValues> {
  return readEach((name) => configuredValue(options, name, signal).catch(() => undefined));
}

async function settingsInBackup(
  options: ServerOptions,
  data: string,
  signal: AbortSignal,
): Promise<SettingValues> {
  const restored = { ...options, dataDirectory: data, stateDirectory: data, configFile: '' };
  const parse = async (file: string): Promise<SettingValues> =>
    settingsIn((await ifExists(readFile(join(data, file), 'utf8'))) ?? '');
  const overrides = { ...(await storedSettings(restored))?.settings, ...(await parse(SAVED_SETTINGS)) };
  const mainFile = await parse('postgresql.conf');
  // PostgreSQL follows the includes of the main file, but gives no answer if this host lacks one of them.
  return readEach(
    async (name) => overrides[name] ?? (await valueInMainFile(restored, name, signal)) ?? mainFile[name],
  );
}

async function readEach(read: (name: string) => Promise<string | undefined>): Promise<SettingValues> {
  const values: Record<string, string | undefined> = {};
  for (const name of DATA_SETTINGS) values[name] = await read(name);
  return values;
}
