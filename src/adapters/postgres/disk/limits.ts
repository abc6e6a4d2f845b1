import { access, constants } from 'node:fs/promises';
import { join } from 'node:path';
import { PgcmError } from '../../../domain/errors.js';
import type { LayoutLimit } from '../../../domain/checks/layout.js';
import { isWithin, mountsIn } from '../../../util/files/folders.js';
import { shellWord } from '../../../util/text/shell-word.js';
import type { ServerOptions } from '../options.js';
import { exists, LOST_AND_FOUND, outerFoldersOf, resolved, WAL } from './layout.js';
import { whyNoSandbox } from './sandbox.js';

/** The test starts a program, so it is not repeated once it has passed. Each use of the sandbox tests it again. */
let hasSandbox = false;

/** What this member's disks and host rule out. `pgcm status --verbose` and the refusals of commands both come from here. */
export async function allLimits(
  options: ServerOptions,
  signal: AbortSignal,
): Promise<readonly LayoutLimit[]> {
  const why = hasSandbox ? undefined : await whyNoSandbox(signal);
  hasSandbox = why === undefined;
  const text = `no restore, verification or upgrade can run, because ${why ?? ''}`;
  return [
    ...(hasSandbox ? [] : [{ prevents: ['upgrade'], text } as const]),
    ...(await layoutLimits(options)),
  ];
}

async function layoutLimits({ dataDirectory }: ServerOptions): Promise<readonly LayoutLimit[]> {
  const data = await resolved(dataDirectory);
  const outer = await outerFoldersOf(data);
  const limits: LayoutLimit[] = [];
  const obstacle = await whyImmovable(data);
  if (obstacle !== undefined)
    limits.push({
      prevents: ['rebuild', 'restore', 'upgrade'],
      text: `a rebuild, a restore of the cluster and an upgrade cannot replace the data, because ${obstacle}`,
    });
  const closed = await closedFolders([data, ...outer.values()]);
  if (closed.length > 0) {
    const isInData = closed.includes(join(data, LOST_AND_FOUND));
    const effect = isInData
      ? 'no base backup can be taken from this member'
      : 'a repair takes a base backup instead of using pg_rewind';
    limits.push({
      prevents: isInData ? ['copy-source'] : [],
      text: `${effect}, because PostgreSQL cannot read ${LOST_AND_FOUND}. Run there: chown postgres ${closed.map(shellWord).join(' ')}`,
    });
  }
  return limits;
}

/** @throws PgcmError `refused` unless the data can be replaced */
export async function requireMovable({ dataDirectory, member }: ServerOptions): Promise<void> {
  const obstacle = await whyImmovable(await resolved(dataDirectory));
  if (obstacle !== undefined)
    throw new PgcmError('refused', `pgcm cannot replace the data of ${member}, because ${obstacle}`);
}

async function whyImmovable(data: string): Promise<string | undefined> {
  const mount = (await mountsIn(data)).find((one) => one !== data && one !== join(data, WAL));
  if (mount !== undefined) return `${mount} is a mount point. Mount that disk outside the data directory`;
  for (const path of [join(data, 'base'), join(data, 'global')])
    if ((await resolved(path)) !== path) return `${path} is a link. Move its content into the data directory`;
  for (const [part, folder] of await outerFoldersOf(data))
    if (isWithin(folder, data) && folder !== join(data, WAL))
      return `${part} leads to ${folder}. Move that directory out of the data directory`;
  return undefined;
}

/** Each lost+found in these folders that PostgreSQL's user cannot read. mkfs gives it to root. */
export async function closedFolders(folders: readonly string[]): Promise<readonly string[]> {
  const closed: string[] = [];
  for (const path of folders.map((folder) => join(folder, LOST_AND_FOUND)))
    if (await exists(path))
      await access(path, constants.R_OK | constants.X_OK).catch(() => closed.push(path));
  return closed;
}
