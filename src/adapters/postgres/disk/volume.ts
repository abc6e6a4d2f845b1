import { PgcmError } from '../../../domain/errors.js';
import { isWithin, mountsIn } from '../../../util/files/folders.js';
import { statePath } from '../../../util/files/state-paths.js';
import { readState } from '../../../util/files/state-reader.js';
import type { ServerOptions } from '../options.js';
import { isEmpty, resolved } from './layout.js';

/** The mount point of the file system on which this folder is, or would be. */
export async function volumeOf(folder: string): Promise<string> {
  const real = await resolved(folder);
  const above = (await mountsIn('/')).filter((mount) => isWithin(real, mount));
  return above.sort((a, b) => b.length - a.length)[0] ?? '/';
}

/**
 * Keeps new data off the disk that lies under the mount point of a missing volume.
 * @throws PgcmError `refused`
 */
export async function requireVolume({
  dataDirectory,
  stateDirectory,
  member,
}: Pick<ServerOptions, 'dataDirectory' | 'stateDirectory' | 'member'>): Promise<void> {
  const file = statePath(stateDirectory, 'volume');
  const volume = await readState(file, 'volume', (text) => /^(\/.*)\n$/.exec(text)?.[1]);
  if (volume === undefined || isWithin(await volumeOf(dataDirectory), volume)) return;
  // An administrator has moved the data.
  if (!isWithin(await resolved(dataDirectory), volume) || !(await isEmpty(dataDirectory))) return;
  throw new PgcmError(
    'refused',
    `${member} puts no data into ${dataDirectory}, because ${volume} is not mounted. Mount it. To do without that volume, run there: rm ${file}`,
  );
}
