import { createHash } from 'node:crypto';
import { stat } from 'node:fs/promises';
import { hasCode, PgcmError } from '../domain/errors.js';
import { readPemFile, warningsOf } from '../util/crypto/pem.js';
import { DeniedFile, readUserText, SMALL_FILE } from '../util/files/user-file.js';
import { doubtAboutText } from './doubts.js';
import { declaration, isOptionName, optionNames, type OptionName } from './options.js';
import type { CommandName } from './options/commands.js';
import { origins, type Origin } from './sources.js';
import type { TomlFile } from './toml-file.js';

export { readTomlFile } from './toml-file.js';

/** A configuration while it is being loaded. */
export interface Draft {
  readonly values: Record<string, unknown>;
  readonly origins: ReadonlyMap<OptionName, Origin>;
}

export interface FileFindings {
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
  readonly isDenied: boolean;
}

/**
 * Loads password files and token files into `draft`, and checks the PEM files that the command uses. This way,
 * unreadable files are reported at startup, together with other configuration errors.
 */
export async function useFiles(
  draft: Draft,
  command: CommandName,
  signal: AbortSignal,
): Promise<FileFindings> {
  const problems: string[] = [];
  const warnings: string[] = [];
  let isDenied = false;
  for (const name of optionNames.filter((candidate) => declaration(candidate).commands.includes(command))) {
    const file = draft.values[name];
    if (typeof file !== 'string' || file === '') continue;
    const { secretFor, isWholeText, pem } = declaration(name);
    const warn = (text: string): void => void warnings.push(`${name}: ${text}`);
    try {
      if (pem !== undefined) warningsOf(await readPemFile(file, pem, signal)).forEach(warn);
      if (pem !== undefined && pem !== 'certificate' && (await isWorldReadable(file)))
        warnings.push(worldReadableWarning(name, file));
      if (secretFor !== undefined && isOptionName(secretFor) && winsOver(draft, name, secretFor)) {
        draft.values[secretFor] = isWholeText
          ? await readUserText(file, { limit: SMALL_FILE, signal })
          : await readSecret(file, secretFor, warn, signal);
        if (await isWorldReadable(file)) warnings.push(worldReadableWarning(name, file));
      }
    } catch (error) {
      if (!hasCode(error, 'usage')) throw error;
      problems.push(`${name}: ${error.message}`);
      isDenied ||= error instanceof DeniedFile;
    }
  }
  return { problems, warnings, isDenied };
}

/**
 * Two options can provide the same password: `file` names a password file, and `direct` contains the password. Returns
 * true if pgcm uses `file`. If both are set, pgcm uses the option whose source has the higher priority. From highest to
 * lowest, the sources are: flag, environment variable, configuration file.
 */
function winsOver({ values, origins: from }: Draft, file: OptionName, direct: OptionName): boolean {
  return values[direct] === '' || rank(from.get(file)) > rank(from.get(direct));
}

export function rank(origin: Origin | undefined): number {
  return origins.indexOf(origin ?? 'default');
}

export function worldReadableWarning(what: string, file: string): string {
  return `${what}: every user of this machine can read ${file}. Run: chmod o-r ${file}`;
}

/** @param warn receives each doubt about a usable secret */
async function readSecret(
  path: string,
  of: OptionName,
  warn: (text: string) => void,
  signal: AbortSignal,
): Promise<string> {
  const [line = '', next = ''] = (await readUserText(path, { limit: SMALL_FILE, signal })).split('\n', 2);
  if (line === '') throw new PgcmError('usage', `${path}: its first line is empty`);
  const reading = declaration(of).kind.read(line);
  if (!reading.ok) throw new PgcmError('usage', `${path}: its first line ${reading.why}`);
  const isComment = line.startsWith('#') && next !== '';
  const doubt = isComment ? 'looks like a comment, but pgcm uses it as the value' : doubtAboutText(line);
  if (doubt !== undefined) warn(`${path}: its first line ${doubt}`);
  return line;
}

/**
 * Hashes the settings in a configuration file. Comments and the order of the options do not affect the hash. Secrets
 * are left out: the hash appears in the log, and an attacker could use it to brute-force them.
 */
export function hashOf({ table }: TomlFile): string {
  const plain = Object.entries(table)
    .filter(([key]) => !(isOptionName(key) && declaration(key).kind.secret))
    .sort(([a], [b]) => (a < b ? -1 : 1));
  return createHash('sha256').update(JSON.stringify(plain)).digest('hex').slice(0, 16);
}

/** Whether all users of this machine may read the file. */
export async function isWorldReadable(path: string): Promise<boolean> {
  return stat(path).then(
    ({ mode }) => (mode & 0o004) !== 0,
    () => false,
  );
}
