import { readFile } from 'node:fs/promises';
import { dirname } from 'node:path';
import { PgcmError } from '../../../domain/errors.js';
import { isWithin, mountsIn } from '../../../util/files/folders.js';
import { statePath } from '../../../util/files/state-paths.js';
import { readState } from '../../../util/files/state-reader.js';
import { shellWord } from '../../../util/text/shell-word.js';
import type { ServerOptions } from '../options.js';
import { isEmpty, resolved } from './layout.js';

/** The mount point of the file system on which this folder is, or would be. */
export async function volumeOf(folder: string): Promise<string> {
  const real = await resolved(folder);
  const above = (await mountsIn('/')).filter((mount) => isWithin(real, mount));
  return above.sort((a, b) => b.length - a.length)[0] ?? '/';
}

/** Reads a file of the host. Undefined if there is none. */
export type ReadHostFile = (path: string) => Promise<string | undefined>;

const readHostFile: ReadHostFile = (path) => readFile(path, 'utf8').catch(() => undefined);

const FSTAB = '/etc/fstab';

const mountPointsIn = (fstab: string): readonly string[] =>
  [...fstab.matchAll(/^[ \t]*[^#\s]\S*[ \t]+(\/\S*?)\/*[ \t]/gm)].map(([, mount = '/']) =>
    mount.replaceAll('\\040', ' '),
  );

/** systemd derives the name of a mount unit from its mount point. */
function unitOf(mount: string): string {
  const escaped = mount.slice(1).replace(/^\.|[^\w:./]/g, (sign) => `\\x${sign.charCodeAt(0).toString(16)}`);
  return `/etc/systemd/system/${escaped.replaceAll('/', '-')}.mount`;
}

/** The path, and each directory above it except the root. */
const waysTo = (path: string): readonly string[] =>
  dirname(path) === path ? [] : [...waysTo(dirname(path)), path];

/**
 * Refuses a directory that belongs on a volume which the host declares, but has not mounted. Data there would fill the
 * disk below, and the next mount would hide it.
 * @throws PgcmError `refused`
 */
export async function requireMounted(member: string, folder: string, read = readHostFile): Promise<void> {
  const listed = mountPointsIn((await read(FSTAB)) ?? '');
  const real = await resolved(folder);
  const own = await volumeOf(real);
  // A mount point may be named through a link. Only those on the way are resolved, because another one may hang.
  for (const mount of new Set([...waysTo(real), ...waysTo(folder)])) {
    const target = await resolved(mount);
    if (!isWithin(real, target) || isWithin(own, target)) continue;
    const isListed = listed.includes(mount);
    // A masked unit is empty.
    if (!isListed && ((await read(unitOf(mount))) ?? '') === '') continue;
    const [source, command, drop] = isListed
      ? [FSTAB, `mount ${shellWord(mount)}`, `its line in ${FSTAB}`]
      : [unitOf(mount), `systemctl start ${shellWord(mount)}`, 'that unit'];
    throw new PgcmError(
      'refused',
      `${member} puts no data into ${folder}, because ${mount} from ${source} is not mounted. To do without that volume, remove ${drop}. Otherwise run there: ${command}`,
    );
  }
}

/**
 * Keeps new data off the disk that lies under the mount point of a missing volume.
 * @throws PgcmError `refused`
 */
export async function requireVolume(
  {
    dataDirectory,
    stateDirectory,
    member,
  }: Pick<ServerOptions, 'dataDirectory' | 'stateDirectory' | 'member'>,
  read = readHostFile,
): Promise<void> {
  const file = statePath(stateDirectory, 'volume');
  const volume = await readState(file, 'volume', (text) => /^(\/.*)\n$/.exec(text)?.[1]);
  // A member that already has its data there must stay repairable. If the directory cannot be read, the caller says why.
  if (!(await isEmpty(dataDirectory).catch(() => false))) return;
  await requireMounted(member, dataDirectory, read);
  if (volume === undefined || isWithin(await volumeOf(dataDirectory), volume)) return;
  // An administrator has moved the data.
  if (!isWithin(await resolved(dataDirectory), volume)) return;
  throw new PgcmError(
    'refused',
    `${member} puts no data into ${dataDirectory}, because ${volume} is not mounted. Mount it. To do without that volume, run there: rm ${file}`,
  );
}
