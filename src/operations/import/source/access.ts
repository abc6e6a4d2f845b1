import { describeError, PgcmError } from '../../../domain/errors.js';
import { type ImportAccess, sourceNameOf, parseDatabase } from '../../../domain/operations/import.js';
import { parseSource } from './uri.js';
import { readUserText, SMALL_FILE } from '../../../util/files/user-file.js';
import { verifiedSource } from './verification.js';
import { acceptedPassword, hashOnSource } from './passwords.js';

interface Given {
  readonly uri: string;
  /** Each is NAME, or NAME=NEW_NAME. */
  readonly databases: readonly string[];
  readonly passwordsFile: string;
  readonly warn: (text: string) => void;
}

/** Runs in the command, so that the passwords of the applications are never stored. */
export async function readAccess(given: Given, signal: AbortSignal): Promise<ImportAccess> {
  const uri = parseSource(given.uri);
  const { user } = uri;
  if (uri.ignored.length > 0)
    given.warn(`the import ignores these parameters of the URI: ${uri.ignored.join(', ')}`);
  if (uri.password !== '')
    given.warn('other users of this host can see a password in the URI. --passwords-file keeps it from them');
  const passwords = parsePasswords(
    given.passwordsFile === '' ? '' : await readUserText(given.passwordsFile, { limit: SMALL_FILE, signal }),
  );
  const own = passwords.get(user) ?? (uri.password === '' ? [] : [uri.password]);
  if (own[0] === undefined)
    throw new PgcmError('usage', `--passwords-file must name a file with the line ${user}:PASSWORD`);
  passwords.delete(user);

  const named = given.databases.map((word) => sourceNameOf(parseDatabase(word)));
  const databases = [
    ...new Set(
      ['', 'postgres', ...named].includes(uri.database)
        ? given.databases
        : [uri.database, ...given.databases],
    ),
  ];
  const [first = 'postgres'] = databases.map((word) => sourceNameOf(parseDatabase(word)));
  const source = await verifiedSource(uri, given.warn, signal);
  const password = await acceptedPassword(source, first, user, own);
  const hashes: [string, string][] = [];
  const obstacles: string[] = [];
  for (const [role, readings] of passwords) {
    signal.throwIfAborted();
    await hashOnSource(source, first, role, await acceptedPassword(source, first, role, readings)).then(
      (hash) => hashes.push([role, hash]),
      (error: unknown) => obstacles.push(describeError(error)),
    );
  }
  const rejected = [...passwords.keys()].filter((role) => !hashes.some(([name]) => name === role));
  return { source, password, databases, hashes, obstacles, rejected };
}

/**
 * Blanks, quotes and a comment around a password may be a part of it. No message quotes the file.
 * @returns for each role, the ways to read its password. The source decides among them.
 */
export function parsePasswords(text: string): Map<string, readonly string[]> {
  const entries = text.split(/\r?\n/).flatMap((line, at) => {
    if (/^\s*(#|$)/.test(line)) return [];
    const [, role, exact = ''] = /^([^:]+):(.*)$/.exec(line) ?? [];
    if (role === undefined)
      throw new PgcmError('usage', `line ${at + 1} of --passwords-file is not ROLE:PASSWORD`);
    const bare = exact.replace(/\s+#.*/, '').trim();
    const readings = [exact.trim(), exact, bare, bare.replace(/^(['"])(.*)\1$/, '$2')];
    return [[role.trim(), [...new Set(readings)]] as const];
  });
  return new Map(entries);
}
