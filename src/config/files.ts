import { createHash } from 'node:crypto';
import { readFile, stat } from 'node:fs/promises';
import { describeError, hasCode, PgcmError } from '../domain/errors.js';
import { runWithDeadline } from '../util/deadline.js';
import { declaration, isOptionName, optionNames, type CommandName, type OptionName } from './options.js';
import { origins, type Origin } from './sources.js';

/** A configuration while it is being loaded. */
export interface Draft {
  readonly values: Record<string, unknown>;
  readonly origins: ReadonlyMap<OptionName, Origin>;
}

export interface FileFindings {
  readonly problems: readonly string[];
  readonly warnings: readonly string[];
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
  for (const name of optionNames.filter((candidate) => declaration(candidate).commands.includes(command))) {
    const file = draft.values[name];
    if (typeof file !== 'string' || file === '') continue;
    const { secretFor, pem } = declaration(name);
    try {
      if (pem !== undefined) await checkPem(file, pem, signal);
      if (pem === 'private key' && (await isWorldReadable(file)))
        warnings.push(worldReadableWarning(name, file));
      if (secretFor !== undefined && isOptionName(secretFor) && winsOver(draft, name, secretFor)) {
        draft.values[secretFor] = await readSecret(file, secretFor, signal);
        if (await isWorldReadable(file)) warnings.push(worldReadableWarning(name, file));
      }
    } catch (error) {
      if (!hasCode(error, 'usage')) throw error;
      problems.push(`${name}: ${error.message}`);
    }
  }
  return { problems, warnings };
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

async function readSecret(path: string, of: OptionName, signal: AbortSignal): Promise<string> {
  const [line = ''] = (await readTextFile(path, signal)).split(/\r?\n/);
  if (line === '') throw new PgcmError('usage', `${path}: its first line is empty`);
  const reading = declaration(of).kind.read(line);
  if (!reading.ok) throw new PgcmError('usage', `${path}: its first line ${reading.why}`);
  return line;
}

async function checkPem(path: string, pem: string, signal: AbortSignal): Promise<void> {
  const text = await readTextFile(path, signal);
  const wanted =
    pem === 'certificate' ? /-----BEGIN (TRUSTED )?CERTIFICATE-----/ : /-----BEGIN [A-Z ]*PRIVATE KEY-----/;
  if (!wanted.test(text)) throw new PgcmError('usage', `${path}: does not contain a ${pem} in PEM format`);
}

export interface TomlFile {
  readonly path: string;
  readonly table: Readonly<Record<string, unknown>>;
  /** The line number (1-based) of a top-level key. */
  lineOf(key: string): number;
}

/** @throws PgcmError with the code `usage` if the file is unreadable or is not valid TOML */
export async function readTomlFile(path: string, signal: AbortSignal): Promise<TomlFile> {
  const text = await readTextFile(path, signal);
  // The parser is loaded only here, so that `pgcm --help` stays fast.
  const { parse, TomlError } = await import('smol-toml');
  try {
    return { path, table: parse(text), lineOf: (key) => lineOf(text, key) };
  } catch (error) {
    if (!(error instanceof TomlError)) throw error;
    // Use only the first line of the message. The rest quotes the file, and could contain a password.
    const what = (error.message.split('\n')[0] ?? '').replace('Invalid TOML document: ', '');
    throw new PgcmError('usage', `${path}:${error.line}:${error.column}: not valid TOML: ${what}`);
  }
}

/** Returns the line number of a key, or 1 if it is not found. The TOML parser does not report where a key is. */
function lineOf(text: string, key: string): number {
  const starts = [`${key}=`, `"${key}"=`, `'${key}'=`, `[${key}]`, `[[${key}]]`, `${key}.`];
  const at = text.split('\n').findIndex((line) => {
    const bare = line.replace(/\s/g, '');
    return starts.some((start) => bare.startsWith(start));
  });
  return at + 1 || 1;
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

/** The timeout for reading a file. Without it, a read from a network mount could hang forever. */
const FILE_TIMEOUT = 10_000;

/** @throws PgcmError `usage` if the file cannot be read or is not UTF-8 */
export async function readTextFile(path: string, signal: AbortSignal): Promise<string> {
  let bytes: Buffer;
  try {
    bytes = await runWithDeadline(`reading ${path}`, FILE_TIMEOUT, signal, async (inner) => {
      await refuseSpecialFile(path);
      return await readFile(path, { signal: inner });
    });
  } catch (error) {
    if (signal.aborted) throw error;
    throw new PgcmError('usage', `${path}: cannot be read: ${plainReason(error)}`, { cause: error });
  }
  try {
    return new TextDecoder('utf-8', { fatal: true }).decode(bytes);
  } catch (cause) {
    throw new PgcmError('usage', `${path}: is not UTF-8 text`, { cause });
  }
}

/**
 * Refuses files that could block pgcm or fill its memory. Opening a named pipe blocks until another program writes to
 * the pipe. Until then, not even process.exit can end pgcm. Reading /dev/zero fills the memory. A pipe from the shell's
 * process substitution, `<(command)`, is allowed, because it is already open.
 */
async function refuseSpecialFile(path: string): Promise<void> {
  const found = await stat(path);
  const fromShell = found.isFIFO() && /^\/(dev|proc)\//.test(path);
  if (found.isFile() || fromShell || path === '/dev/null') return;
  throw new PgcmError('usage', found.isDirectory() ? 'this is a folder' : 'this is not a regular file');
}

/** Whether all users of this machine may read the file. */
export async function isWorldReadable(path: string): Promise<boolean> {
  return ((await stat(path)).mode & 0o004) !== 0;
}

/**
 * Removes the error code and the path from an error such as `ENOENT: no such file or directory, open '/x'`. The caller
 * puts the path in front of the result.
 */
function plainReason(error: unknown): string {
  return describeError(error).replace(/^E[A-Z]+: (.*?), \w+( '.*')?$/, '$1');
}
