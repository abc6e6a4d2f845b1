import { readFile, writeFile } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { PgcmError } from '../../../domain/errors.js';
import { ifExists } from '../../../util/files/if-exists.js';
import type { ServerOptions } from '../options.js';

/**
 * Writes `disabled` to start.conf (beside postgresql.conf), so that only pgcm starts PostgreSQL. By default, Debian's
 * own service would start PostgreSQL at every boot. This function does not stop a running server.
 * @returns the path of start.conf, or undefined if there was nothing to change
 * @throws PgcmError with the code `unavailable` if the file cannot be changed
 */
export async function disableDebianService({
  configFile,
}: Pick<ServerOptions, 'configFile'>): Promise<string | undefined> {
  if (configFile === '') return undefined;
  const file = join(dirname(configFile), 'start.conf');
  try {
    const text = await ifExists(readFile(file, 'latin1'));
    const changed = text?.replace(/^([ \t]*)(auto|manual)\b/m, '$1disabled');
    if (changed === undefined || changed === text) return undefined;
    await writeFile(file, changed, 'latin1');
    return file;
  } catch (cause) {
    const problem =
      `the cluster was created, but pgcm could not change ${file}. So Debian's own service can still start PostgreSQL. ` +
      `Run as root: echo disabled >${file}`;
    throw new PgcmError('unavailable', problem, { cause });
  }
}
