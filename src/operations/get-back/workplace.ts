import { mkdir, readdir } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { pid } from 'node:process';
import { resolved } from '../../adapters/postgres/disk/layout.js';
import { sideFolder, sideFolders } from '../../adapters/postgres/disk/side-folders.js';
import { requireMounted } from '../../adapters/postgres/disk/volume.js';
import { makeFolder } from '../../adapters/postgres/files.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { findProcess } from '../../adapters/postgres/process/processes.js';
import { describeError, PgcmError } from '../../domain/errors.js';
import { removeTree } from '../../util/files/folders.js';
import { requireApart } from '../restore/copies.js';
import { killRestored } from '../restore/separate-server.js';

/**
 * Runs `work` in a private folder, and deletes that afterwards, with the server in it. The folder's name has the id of this
 * process. So the next command recognises what a killed one has left, and deletes that too.
 * @param scratch the directory for it, or '' for that of the data directory
 */
export async function inWorkplace<T>(
  options: ServerOptions,
  scratch: string,
  work: (folder: string) => Promise<T>,
): Promise<T> {
  const [above, prefix] = [scratch && (await resolved(scratch)), `pgcm-${options.member}-part-`];
  const folder = above === '' ? await sideFolder(options, `part-${pid}`) : join(above, prefix + String(pid));
  if (above !== '') await requireApart(options, folder);
  await requireMounted(options.member, folder);
  const elsewhere = (await readdir(above).catch(() => [])).filter(
    (name) => name.startsWith(prefix) && /^\d+$/.test(name.slice(prefix.length)),
  );
  for (const left of [
    ...(await sideFolders(options, /^part-\d+$/)),
    ...elsewhere.map((name) => join(above, name)),
  ]) {
    const maker = Number(/\d+$/.exec(left)?.[0] ?? 1);
    if (maker === pid || findProcess(maker) === undefined) await clear(left);
  }
  // In a shared directory, somebody else could have made the folder, or a link of its name.
  await makeFolder(dirname(folder))
    .then(() => mkdir(folder, { mode: 0o700 }))
    .catch((error: unknown) => {
      throw new PgcmError(
        'refused',
        `cannot create ${folder} on ${options.member}: ${describeError(error)}. With --scratch-dir, name a directory in which PostgreSQL's user may write`,
      );
    });
  try {
    return await work(folder);
  } finally {
    await clear(folder);
  }
}

async function clear(folder: string): Promise<void> {
  // A link could lead to a live server.
  if ((await resolved(folder)) === folder) await killRestored(join(folder, 'data'));
  await removeTree(folder);
}
