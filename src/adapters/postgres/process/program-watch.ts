import { readlink, stat } from 'node:fs/promises';
import { join } from 'node:path';
import { describeError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Log } from '../../../domain/log.js';
import type { ProgramState } from '../../../domain/server.js';
import { removeTree } from '../../../util/files/folders.js';
import { CodeWatch, runsReplacedCode } from '../../../util/files/mapped-files.js';
import type { ServerOptions } from '../options.js';
import { findPostmaster, variableOf } from './processes.js';
import {
  completeCopy,
  copyFor,
  isOutdated,
  makeCopy,
  programIn,
  renewCopy,
  type ProgramCopy,
} from './program-copy.js';
import { programOf } from './programs.js';
import { GLIBC_VARIABLE, installedGlibc } from '../data/collations.js';

/** Marks a postmaster for which pgcm could make no copy. Unlike a file, this works on a full disk. */
const NO_COPY = 'PGCM_WITHOUT_COPY';

export interface Launch {
  readonly program: string;
  readonly environment: Readonly<Record<string, string>>;
}

/** How to start PostgreSQL: from a copy of its files if possible, and otherwise as it would run without pgcm. */
export async function launchOf(options: ServerOptions, log: Log, signal: AbortSignal): Promise<Launch> {
  const program = await programOf(options, 'postgres');
  const copy = await copyFor(program, options.stateDirectory);
  const environment = { [GLIBC_VARIABLE]: await installedGlibc(signal) };
  if (copy === undefined) return { program, environment };
  try {
    const stamp = await stampOf(copy);
    await renewCopy(copy, signal);
    known = { stamp, isOld: false };
    return { program: programIn(copy), environment };
  } catch (error) {
    if (signal.aborted) throw error;
    const text = `pgcm cannot run PostgreSQL from ${copy.folder}, so an update of its package can break it`;
    log.warn(events.nativeError, { error: describeError(error) }, text);
    return { program, environment: { ...environment, [NO_COPY]: 'true' } };
  }
}

/** Saves the first start of a later major version the time for its copy. If this fails, that start tries again, and warns. */
export async function copyAhead(options: ServerOptions, version: number, signal: AbortSignal): Promise<void> {
  const [running, next] = [
    await programOf(options, 'postgres'),
    await programOf(options, 'postgres', version),
  ];
  const copy = next === running ? undefined : await copyFor(next, options.stateDirectory);
  if (copy === undefined) return;
  await makeCopy(copy, signal).catch(() => removeTree(copy.folder).catch(() => undefined));
}

/** Whether the running PostgreSQL still has the installed code, and whether an update can harm it. */
export async function programState(
  options: ServerOptions,
  compare: Comparison,
  isReplaced = runsReplacedCode,
): Promise<ProgramState> {
  const pid = (await findPostmaster(options.dataDirectory))?.pid;
  const running = pid && (await readlink(`/proc/${pid}/exe`).catch(() => undefined));
  if (pid === undefined || typeof running !== 'string') return {};
  const program = await programOf(options, 'postgres').catch(() => undefined);
  const copy = program === undefined ? undefined : await copyFor(program, options.stateDirectory);
  const isCopy = copy !== undefined && running === programIn(copy);
  const isOld = (isCopy && (await compare(copy))) || (await isReplaced(pid));
  const old = isOld ? ({ isOldProgram: true } as const) : {};
  if (running.endsWith(' (deleted)')) return { ...old, exposure: 'mixed' };
  if (isCopy || copy === undefined) return old;
  return { ...old, exposure: (await variableOf(pid, NO_COPY)) === undefined ? 'exposed' : 'uncopied' };
}

type Comparison = (copy: ProgramCopy) => Promise<boolean>;

/** The last comparison of a copy with its original. One takes thousands of system calls. */
let known = { stamp: '', isOld: false };

/** An installation changes one of these folders, so a member need not look at each file. */
async function stampOf({ original, folder }: ProgramCopy): Promise<string> {
  const folders = await Promise.all(['bin', 'lib'].map((name) => stat(join(original, name))));
  return [folder, ...folders.map(({ ctimeMs }) => ctimeMs)].join(' ');
}

/** Like `isOutdated`, but takes the watch's result if nothing has been installed since. */
export const isOutdatedNow: Comparison = async (copy) =>
  (await stampOf(copy)) === known.stamp ? known.isOld : isOutdated(copy);

/** Looks regularly, and gives the running server the extensions that were installed since its start. */
export function programWatch(options: ServerOptions): (signal: AbortSignal) => Promise<ProgramState> {
  const code = new CodeWatch();
  return (signal) => {
    const compare: Comparison = async (copy) => {
      const stamp = await stampOf(copy);
      if (stamp !== known.stamp) known = { stamp, isOld: await completeCopy(copy, signal) };
      return known.isOld;
    };
    return programState(options, compare, (pid) => code.isReplaced(pid));
  };
}
