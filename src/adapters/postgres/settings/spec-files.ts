import { dirname, join } from 'node:path';
import { END_OF_OWN_RULES, type Configuration, type Values } from '../../../domain/operations/spec.js';
import { editable } from '../../../util/files/editable-text.js';
import { ifExists } from '../../../util/files/if-exists.js';
import { LARGE_FILE, readUserBytes } from '../../../util/files/user-file.js';
import { replaceDurably, rewrite } from '../files.js';
import type { ServerOptions } from '../options.js';
import { quoteSetting, settingsIn } from './settings.js';

/** The parts of PostgreSQL's files that come from the spec. */

/** In the data directory, the file survives a rewind and `pgcm leave`, and is part of each base backup. */
const SETTINGS_FILE = 'pgcm.conf';

export const mainFileOf = ({ configFile, dataDirectory }: ServerOptions): string =>
  configFile || join(dataDirectory, 'postgresql.conf');

export const read = (path: string): Promise<Buffer> => readUserBytes(path, { limit: LARGE_FILE });

export function settingLines(settings: Values): string {
  return Object.entries(settings)
    .map(([name, value]) => `${name} = ${quoteSetting(value)}\n`)
    .sort()
    .join('');
}

/** What the member's file says. Undefined if it has none. */
export async function storedSettings(
  options: ServerOptions,
): Promise<Omit<Configuration, 'hba'> | undefined> {
  const text = (await ifExists(read(join(options.dataDirectory, SETTINGS_FILE))))?.toString('utf8');
  if (text === undefined) return undefined;
  return { revision: Number(/^# Revision (\d+)$/m.exec(text)?.[1] ?? 0), settings: settingsIn(text) };
}

/** @returns whether a setting has changed */
export async function writeSettingsFile(options: ServerOptions, wanted: Configuration): Promise<boolean> {
  const path = join(options.dataDirectory, SETTINGS_FILE);
  const header = `# Written by pgcm. To change a setting, run: pgcm config set NAME=VALUE\n# Revision ${wanted.revision}\n`;
  const [before, lines] = [
    (await ifExists(read(path)))?.toString('utf8') ?? '',
    settingLines(wanted.settings),
  ];
  if (before !== header + lines) await replaceDurably(path, header + lines);
  const line = includeLine(options);
  const isAdded = await edit(mainFileOf(options), (text, newline) => withLastLine(text, line, newline));
  return isAdded || before.replace(/^#.*\n/gm, '') !== lines;
}

function includeLine(options: ServerOptions): string {
  const { dataDirectory } = options;
  const isBeside = dirname(mainFileOf(options)) === dataDirectory;
  const path = isBeside ? SETTINGS_FILE : join(dataDirectory, SETTINGS_FILE);
  return `include_if_exists ${quoteSetting(path)} ${INCLUDE_MARK}`;
}

const INCLUDE_MARK = '# The settings of `pgcm config`. pgcm keeps this line last.';

const linesIn = (text: string): readonly string[] => text.split(/(?<=\n)/);

export const withoutInclude = (text: string): string =>
  linesIn(text)
    .filter((line) => !line.trimEnd().endsWith(INCLUDE_MARK))
    .join('');

function withLastLine(text: string, line: string, newline: string): string {
  const rest = withoutInclude(text);
  return rest + (/[^\n]$/.test(rest) ? newline : '') + line + newline;
}

const FIRST = '# The rules of `pgcm config` begin here. pgcm overwrites changes up to their end.';
const LAST = '# The rules of `pgcm config` end here.';

/** Splits pg_hba.conf at the place of the rules, and leaves those out. */
export function aroundRules(text: string): readonly [before: string, after: string] {
  const lines = linesIn(text);
  const at = (mark: string): number => lines.findIndex((line) => line.trim() === mark);
  const [first, last] = [at(FIRST), at(LAST)];
  // If somebody has deleted one of the two marks, it is not clear which lines are ours. All of them stay.
  const kept = lines.filter((_, i) => i !== first && i !== last && !(first >= 0 && i > first && i < last));
  const place = kept.findIndex((line) => line.trim() === END_OF_OWN_RULES) + 1;
  return [kept.slice(0, place).join(''), kept.slice(place).join('')];
}

export function rulesIn(text: string): readonly string[] {
  const lines = linesIn(text).map((line) => line.trim());
  const [first, last] = [lines.indexOf(FIRST), lines.indexOf(LAST)];
  return first < 0 ? [] : lines.slice(first + 1, Math.max(0, last));
}

export function withRules(text: string, rules: readonly string[], newline: string): string {
  const [before, after] = aroundRules(text);
  if (rules.length === 0) return before + after;
  const gap = /[^\n]$/.test(before) ? newline : '';
  return before + gap + [FIRST, ...rules, LAST, after].join(newline);
}

/** Changes a file of the site, and keeps all other bytes. @returns whether it has changed */
export async function edit(
  path: string,
  change: (text: string, newline: string) => string,
): Promise<boolean> {
  const file = editable(await read(path));
  const changed = change(file.text, file.newline);
  if (changed === file.text) return false;
  await rewrite(path, file.toBytes(changed));
  return true;
}
