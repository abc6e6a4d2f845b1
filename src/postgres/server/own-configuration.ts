import { readdir, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { ifExists } from '../../util/if-exists.js';
import { LARGE_FILE, readUserBytes } from '../../util/user-file.js';
import { makeFolder, replaceDurably } from './files.js';
import type { ServerOptions } from './options.js';
import { quoteSetting } from './settings.js';

/**
 * Copies this member's configuration files to pgcm's state directory, before pg_rewind or pg_basebackup replaces them
 * with the primary's. Without this copy, the member would lose its own settings, such as its port and memory limits,
 * and all that it has set with ALTER SYSTEM.
 */
export async function saveConfiguration(options: ServerOptions): Promise<void> {
  const files = await configurationIn(options.dataDirectory);
  await makeFolder(savedIn(options));
  for (const [name, content] of files) await replaceDurably(join(savedIn(options), name), content);
}

/**
 * Writes the saved files into the new data directory. A new member has no saved files. In that case, pgcm keeps the
 * files that were copied from the primary, and changes only the port and the socket directory.
 */
export async function restoreConfiguration(options: ServerOptions, data: string): Promise<void> {
  const saved = await configurationIn(savedIn(options));
  for (const [name, content] of saved) await replaceDurably(join(data, name), content);
  if (options.configFile !== '' || saved.has(MAIN_CONFIG)) return;
  const copied = (await configurationIn(data)).get(MAIN_CONFIG) ?? Buffer.alloc(0);
  const own = Buffer.from(`\n# Settings of this member:\n${placeSettings(options)}`);
  await replaceDurably(join(data, MAIN_CONFIG), Buffer.concat([copied, own]));
}

/** The postgresql.conf lines that set this member's port and socket directory. */
export function placeSettings({ local }: ServerOptions): string {
  return `port = ${local.port}\nunix_socket_directories = ${quoteSetting(local.socketDir)}\n`;
}

const MAIN_CONFIG = 'postgresql.conf';

function savedIn({ stateDirectory }: ServerOptions): string {
  return join(stateDirectory, 'configuration');
}

/** Returns the name and content of each .conf file in `folder`. A folder or a dead link may have such a name, too. */
async function configurationIn(folder: string): Promise<ReadonlyMap<string, Buffer>> {
  const files = new Map<string, Buffer>();
  for (const name of (await readdir(folder).catch(() => [])).filter((one) => one.endsWith('.conf'))) {
    const path = join(folder, name);
    if ((await ifExists(stat(path)))?.isFile() === true)
      files.set(name, await readUserBytes(path, { limit: LARGE_FILE }));
  }
  return files;
}
