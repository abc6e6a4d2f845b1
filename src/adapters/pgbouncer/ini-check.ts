import { existsSync } from 'node:fs';
import { dirname, isAbsolute } from 'node:path';
import { quote } from '../../domain/address.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { decodeExactly } from '../../util/files/editable-text.js';
import { folderOwner } from '../../util/files/guarded-paths.js';
import { MissingFile } from '../../util/files/if-exists.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import { parameterProblem, quotesProblem, sectionProblem, settingProblem, type Dialect } from './dialect.js';
import { iniItems, parametersOf, type IniItem } from './ini-syntax.js';
import { platforms } from '../../domain/platform/platforms.js';

/**
 * Finds out beforehand whether PgBouncer can load a configuration. PgBouncer has no command for this. It answers OK to
 * RELOAD even if it stops at a faulty line, and then it does not start again.
 */

export interface Speaker {
  dialect(signal: AbortSignal): Promise<Dialect>;
}

/** Why PgBouncer would stop loading its configuration. */
export interface IniProblem {
  readonly why: string;
  /** The faulty line of the checked text, if there is one. */
  readonly item?: Pick<IniItem, 'line' | 'text'>;
}

/** Paused clients may be waiting for the check. */
const TIMEOUT: Milliseconds = 1_000;

/** PgBouncer's own limit. */
const MAX_INCLUDE_DEPTH = 10;

const PROGRAMS = [...Object.values(platforms).map(({ pgbouncer }) => pgbouncer), '/usr/local/bin/pgbouncer'];

/** In a container of its own, PgBouncer may see files that pgcm does not. */
export const hasProgram = (): boolean => PROGRAMS.some((one) => existsSync(one));

/** Never throws. The first PgBouncer that answers counts. Returns undefined if none does. */
export function dialectOf(bouncers: readonly Speaker[], signal: AbortSignal): Promise<Dialect | undefined> {
  const ask = (on: AbortSignal): Promise<Dialect> => Promise.any(bouncers.map((one) => one.dialect(on)));
  return runWithDeadline('asking PgBouncer for its settings', TIMEOUT, signal, ask).catch(() => undefined);
}

export interface IniSurroundings {
  /** Without it, only what no version of PgBouncer accepts is a problem. */
  readonly dialect: Dialect | undefined;
  /** The path of pgbouncer.ini. */
  readonly file: string;
  readonly signal: AbortSignal;
}

interface Reading extends IniSurroundings {
  /** `unknown` after an included file that pgcm cannot read. */
  section: string | undefined;
  mayHaveMain: boolean;
}

/** Returns the first problem of a whole pgbouncer.ini, and of the files that it includes. */
export async function problemOfIni(ini: string, around: IniSurroundings): Promise<IniProblem | undefined> {
  const reading: Reading = { ...around, section: undefined, mayHaveMain: false };
  const problem = await firstProblem(ini, reading, 0);
  // A host without PgBouncer runs pgcm proxy for its outputs, with a stub of a template.
  if (problem !== undefined || reading.mayHaveMain || around.dialect === undefined) return problem;
  return { why: 'the section [pgbouncer] is missing' };
}

async function firstProblem(ini: string, reading: Reading, depth: number): Promise<IniProblem | undefined> {
  for (const item of iniItems(ini)) {
    const why =
      item.kind === 'include' ? await includeProblem(item.path, reading, depth) : itemProblem(item, reading);
    if (why !== undefined) return { why, item };
  }
  return undefined;
}

function itemProblem(item: Exclude<IniItem, { kind: 'include' }>, reading: Reading): string | undefined {
  const { section, dialect } = reading;
  if (item.kind === 'junk') return junkProblem(item.text);
  if (item.kind === 'heading') {
    reading.section = item.name;
    reading.mayHaveMain ||= item.name === 'pgbouncer';
    return sectionProblem(item.name, dialect);
  }
  const { key, value, isQuoted } = item;
  const ofQuotes = isQuoted ? quotesProblem(key, item.text, dialect) : undefined;
  if (ofQuotes !== undefined) return ofQuotes;
  if (section === undefined) return `${quote(key)} comes before the first [section]`;
  if (section === 'unknown') return undefined;
  if (section === 'pgbouncer') return settingProblem(key, value, dialect);
  if (section === 'databases' && key === 'pgbouncer') return 'the database name pgbouncer is reserved';
  const parameters = parametersOf(value);
  const why =
    parameters === undefined
      ? 'write NAME=VALUE pairs, separated by spaces. No value may be empty, and a comment needs a line of its own'
      : parameters.map((one) => parameterProblem(section, one, dialect)).find((one) => one !== undefined);
  return why && `the entry ${quote(key)}: ${why}`;
}

function junkProblem(line: string): string {
  if (line.startsWith('\uFEFF')) return 'this line begins with a byte order mark';
  if (/^[^=]*([^\S \t\r]|\p{Cf})/u.test(line)) return 'this line has an invisible character: type it again';
  return 'this line is neither NAME = VALUE, nor a [section], nor a comment. A name consists of letters, digits and _ . - *';
}

async function includeProblem(path: string, reading: Reading, depth: number): Promise<string | undefined> {
  if (depth >= MAX_INCLUDE_DEPTH) return `%include is nested more than ${MAX_INCLUDE_DEPTH} levels deep`;
  if (/^["']/.test(path)) return 'the path of %include must not have quotes';
  let text: string | undefined;
  try {
    // A relative path starts in the working directory of PgBouncer, which pgcm does not know.
    const namedBy = await folderOwner(reading.file);
    const limits = { limit: LARGE_FILE, timeout: TIMEOUT, signal: reading.signal, namedBy };
    if (isAbsolute(path)) text = decodeExactly(await readUserBytes(path, limits));
  } catch (error) {
    if (reading.signal.aborted) throw error;
    const isShared = dirname(path) === dirname(reading.file) || hasProgram();
    if (error instanceof MissingFile && isShared)
      return `the included file ${quote(path, 200)} does not exist`;
  }
  if (text === undefined) {
    [reading.section, reading.mayHaveMain] = ['unknown', true];
    return undefined;
  }
  const inner = await firstProblem(text, reading, depth + 1);
  return inner && `${path}:${inner.item?.line ?? 1}: ${inner.why}`;
}
