import { chmod, lstat, stat } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { z } from 'zod';
import { PgcmError } from '../../../domain/errors.js';
import { isWithin, mountsIn, moveTree, removeTree } from '../../../util/files/folders.js';
import { makeFolder, removeDurably, replaceDurably, syncFolder } from '../files.js';
import type { ServerOptions } from '../options.js';
import { exchangeFile, markFinished, markUnfinished } from '../data/state-files.js';
import {
  baseOf,
  canBuildBeside,
  exists,
  isEmpty,
  namesIn,
  OF_WAL,
  outerFoldersOf,
  resolved,
  stays,
  WAL,
  type OuterFolders,
} from './layout.js';
import { knownLayout, MAIN, oweLayout } from './known-layout.js';
import { requireMovable } from './limits.js';
import { returnFiles, shelterFiles } from './own-files.js';
import { dropData, isFolder, relink, retire, untilDropped } from './places.js';
import { statePath } from '../../../util/files/state-paths.js';
import { asJson, readState } from '../../../util/files/state-reader.js';
import { requireVolume } from './volume.js';

/**
 * Replaces the content of the data directory, for a rebuild, a restore or an upgrade. The directory itself stays, and so
 * does a disk on it or on pg_wal. That takes many renames. So the plan is stored first, PostgreSQL is not started while
 * it exists, and `finishExchange` continues it after a crash.
 */

const planShape = z.object({
  /** The side folder that gets the present data. It is left out once that has moved. */
  aside: z.string().optional(),
  /** The side folder with the new data. Without one, the member is left without data. */
  next: z.string().optional(),
});

type Plan = z.infer<typeof planShape>;

/**
 * PostgreSQL must be stopped.
 * @throws PgcmError `refused`, before any change, if the disks do not allow it
 */
export async function exchangeData(
  options: ServerOptions,
  plan: Plan & { readonly aside: string },
): Promise<void> {
  await untilDropped(options);
  await finishExchange(options);
  const data = await resolved(options.dataDirectory);
  await (plan.next === undefined ? requireMovable(options) : requireExchangeable(options, plan.next));
  await makeFolder(options.stateDirectory);
  await replaceDurably(layoutFile(options), JSON.stringify([...(await wantedLayout(options))]));
  await oweLayout(options);
  await shelterFiles(options);
  await store(options, (await isEmpty(data)) ? { next: plan.next } : plan);
  await finishExchange(options);
}

export async function finishExchange(options: ServerOptions): Promise<void> {
  const plan = await readState(exchangeFile(options), 'exchange.json', asJson(planShape));
  if (plan === undefined) return;
  await requireVolume(options);
  const { aside, next } = plan;
  const data = await resolved(options.dataDirectory);
  if (aside !== undefined) {
    await moveOut(data, aside);
    await retire(options, aside, next === undefined ? [] : [...(await outerFoldersOf(next)).values()]);
    await store(options, { next });
  }
  if (next === undefined) await markUnfinished(options, 'copy');
  else {
    await moveIn(next, data);
    await returnFiles(options, 'replace');
    await markFinished(options);
  }
  await removeDurably(exchangeFile(options));
  if (next !== undefined) await dropData(options, next);
}

const store = (options: ServerOptions, plan: Plan): Promise<void> =>
  replaceDurably(exchangeFile(options), JSON.stringify(plan));

const hasWalDisk = async (data: string): Promise<boolean> => (await mountsIn(data)).includes(join(data, WAL));

async function moveOut(data: string, aside: string): Promise<void> {
  await makeFolder(aside);
  await chmod(aside, (await stat(data)).mode);
  await syncFolder(dirname(aside));
  const isMounted = await hasWalDisk(data);
  // A relative link would lead elsewhere from a side folder.
  for (const [part, folder] of await outerFoldersOf(data))
    if ((await lstat(join(data, part))).isSymbolicLink()) await relink(data, part, folder);
  await moveEntries(data, aside, (name) => !stays(name) && !(isMounted && name === WAL));
  if (isMounted && !(await exists(join(aside, WAL)))) await relink(aside, WAL, join(data, WAL));
}

async function moveIn(next: string, data: string): Promise<void> {
  await makeFolder(data);
  await chmod(data, (await stat(next)).mode);
  await syncFolder(dirname(data));
  const isMounted = await hasWalDisk(data);
  if (await isFolder(join(next, WAL))) {
    if (isMounted) await moveEntries(join(next, WAL), join(data, WAL), (name) => OF_WAL.test(name));
    // An empty data directory may have an empty folder there.
    else await removeTree(join(data, WAL));
  }
  await moveEntries(next, data, (name) => !stays(name) && !(isMounted && name === WAL));
}

async function moveEntries(from: string, to: string, moves: (name: string) => boolean): Promise<void> {
  for (const name of (await namesIn(from)).filter(moves)) await moveTree(join(from, name), join(to, name));
  for (const folder of [to, from]) await syncFolder(folder);
}

const layout = asJson(z.array(z.tuple([z.string(), z.string()])));

const layoutFile = ({ stateDirectory }: ServerOptions): string => statePath(stateDirectory, 'layout.json');

/** The folders that the administrator has chosen for this member's WAL and tablespaces, even while it has no data. */
export async function wantedLayout(options: ServerOptions): Promise<OuterFolders> {
  const data = await resolved(options.dataDirectory);
  const [hasNone, known] = [await isEmpty(data), await knownLayout(options)];
  const isOwed = known?.isOwed === true;
  const wanted = new Map<string, string>();
  const recall = async (part: string, base: string): Promise<void> => {
    if (part !== MAIN && !isWithin(base, data) && (await isFolder(base))) wanted.set(part, base);
  };
  for (const { part, folder } of known !== undefined && (hasNone || isOwed) ? known.parts : [])
    await recall(part, baseOf(folder));
  // The last exchange knows better, unless the member has run with a layout of its own since then.
  const last =
    hasNone && known?.isOwed !== false ? await readState(layoutFile(options), 'layout.json', layout) : [];
  for (const [part, base] of last ?? []) await recall(part, base);
  // New data has its WAL elsewhere only by choice. But a tablespace may have got the folder that it has on the primary.
  for (const [part, folder] of await outerFoldersOf(data))
    if (part === WAL || !wanted.has(part)) wanted.set(part, baseOf(folder));
  return wanted;
}

/**
 * An exchange only renames. So it needs data whose parts are where they were when it was built or set aside.
 * @throws PgcmError `refused`
 */
export async function requireExchangeable(options: ServerOptions, next: string): Promise<void> {
  await requireMovable(options);
  const [data, outer] = [await resolved(options.dataDirectory), await outerFoldersOf(next)];
  const refusal = (why: string): PgcmError =>
    new PgcmError('refused', `the data in ${next} on ${options.member} ${why}. Mount the disks as they were`);
  for (const folder of outer.values())
    if (!(await isFolder(folder))) throw refusal(`needs ${folder}, which is missing`);
  if ((await hasWalDisk(data)) !== isWithin(outer.get(WAL) ?? next, join(data, WAL)))
    throw refusal(`has its WAL on another disk than ${join(data, WAL)}`);
  if (!isWithin(next, data) && !(await canBuildBeside(data))) throw refusal(`cannot be moved to ${data}`);
}
