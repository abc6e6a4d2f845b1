import { unescape } from 'node:querystring';
import { describeError, PgcmError } from '../../domain/errors.js';
import { MOST_AUTHORITY_BYTES, SOURCE_HOST, sourceTlsModes } from '../../domain/operations/import.js';
import type { ImportAccess, ImportSource } from '../../domain/operations/import.js';
import { readUserText, SMALL_FILE } from '../../util/files/user-file.js';
import { hashOnSource } from './passwords.js';

interface Given {
  readonly uri: string;
  readonly databases: readonly string[];
  readonly passwordsFile: string;
}

/** No message quotes the URI or the file, because of their passwords. */
function wrong(text: string): never {
  throw new PgcmError('usage', text);
}

/** Runs in the command, so that the passwords of the applications are never stored. */
export async function readAccess(given: Given, signal: AbortSignal): Promise<ImportAccess> {
  const read = (path: string): Promise<string> =>
    readUserText(path, { limit: SMALL_FILE, signal }).catch((error: unknown) => wrong(describeError(error)));
  const { database, caFile, ...place } = parseSource(given.uri);
  const source = { ...place, authority: caFile === '' ? '' : certificatesIn(await read(caFile), caFile) };
  const passwords = parsePasswords(given.passwordsFile === '' ? '' : await read(given.passwordsFile));
  const password =
    passwords.get(source.user) ??
    wrong(`--passwords-file must name a file with the line ${source.user}:PASSWORD`);
  passwords.delete(source.user);
  const databases = [
    ...new Set([...(['', 'postgres'].includes(database) ? [] : [database]), ...given.databases]),
  ];
  const [hashes, obstacles] = [[] as [string, string][], [] as string[]];
  for (const [role, secret] of passwords) {
    signal.throwIfAborted();
    await hashOnSource(source, databases[0] ?? 'postgres', role, secret).then(
      (hash) => hashes.push([role, hash]),
      (error: unknown) => obstacles.push(describeError(error)),
    );
  }
  const rejected = [...passwords.keys()].filter((role) => !hashes.some(([name]) => name === role));
  return { source, password, databases, hashes, obstacles, rejected };
}

export function parseSource(
  uri: string,
): Omit<ImportSource, 'authority'> & Record<'database' | 'caFile', string> {
  const form = 'the source must be a URI such as postgresql://ROLE@HOST:5432?sslrootcert=FILE';
  if (!/^postgres(ql)?:\/\//.test(uri) || !URL.canParse(uri)) wrong(form);
  const { hostname, port, username, password, pathname, searchParams } = new URL(uri);
  const { sslmode = 'verify-full', sslrootcert = '', ...others } = Object.fromEntries(searchParams);
  if (password !== '' || 'password' in others)
    wrong(
      'other users can see a password in the URI. Put it into the file of --passwords-file, as ROLE:PASSWORD',
    );
  if (Object.keys(others).length > 0) wrong('the URI can have only the parameters sslmode and sslrootcert');
  const host = hostname.replace(/^\[(.*)\]$/, '$1');
  if (!SOURCE_HOST.test(host) || username === '') wrong(form);
  const tls =
    sourceTlsModes.find((mode) => mode === sslmode) ??
    wrong(`sslmode must be one of ${sourceTlsModes.join(', ')}`);
  if (tls.startsWith('verify') !== (sslrootcert !== ''))
    wrong(
      "add either ?sslrootcert=FILE with the source's CA to the URI, or ?sslmode=require or ?sslmode=disable",
    );
  return {
    host,
    port: Number(port || 5432),
    user: unescape(username),
    tls,
    database: unescape(pathname.slice(1)),
    caFile: sslrootcert,
  };
}

/** Every host can read the result, so a key in the same file must stay behind. */
function certificatesIn(text: string, path: string): string {
  const found = text.match(/-----BEGIN CERTIFICATE-----[\w+/=\s]+-----END CERTIFICATE-----/g)?.join('\n');
  if (found === undefined) wrong(`${path} has no certificate in PEM format`);
  if (found.length >= MOST_AUTHORITY_BYTES)
    wrong(`${path} has too many certificates. Keep only the CA of the source`);
  return `${found}\n`;
}

export function parsePasswords(text: string): Map<string, string> {
  const entries = text.split(/\r?\n/).flatMap((line, at) => {
    if (line.trim() === '') return [];
    const [, role = '', password = ''] =
      /^([^:]+):(.*)$/.exec(line) ?? wrong(`line ${at + 1} of --passwords-file is not ROLE:PASSWORD`);
    return [[role, password] as const];
  });
  return new Map(entries);
}
