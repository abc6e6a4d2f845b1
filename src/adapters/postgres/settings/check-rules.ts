import { readFile } from 'node:fs/promises';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { quote } from '../../../domain/address.js';
import type { RemoteLogin } from '../../../domain/checks/checkup.js';
import { PgcmError } from '../../../domain/errors.js';
import { concerns, matches } from '../../../util/access-rules.js';
import { CANDIDATE, inScratch, run, writeCandidate } from './check-settings.js';
import type { Row } from '../client/connection.js';
import type { ServerOptions } from '../options.js';
import { reasonIn } from '../process/programs.js';
import { quoteText } from './settings.js';

const text = z.string().nullable().transform((value) => value ?? ''); // oxfmt-ignore
const names = z.array(z.string()).nullable().transform((value) => value ?? []); // oxfmt-ignore

const parsedRule = z.object({
  line: z.number(),
  type: text,
  databases: names,
  users: names,
  address: text,
  netmask: text,
  method: text,
  options: names,
  error: text,
});

export type ParsedRule = z.infer<typeof parsedRule>;

const RULES = `SELECT encode(convert_to(coalesce(json_agg(rules), '[]')::text, 'SQL_ASCII'), 'hex') FROM (
  SELECT line_number AS line, type, database AS databases, user_name AS users, address, netmask,
         auth_method AS method, options, error FROM pg_hba_file_rules) AS rules`.replace(/\s+/g, ' ');

/**
 * Lets PostgreSQL parse rules for pg_hba.conf. A server can only parse its own file, which a reload might pick up. So
 * this runs in a small, temporary database cluster.
 * @throws PgcmError `refused` if a rule has an error
 */
export async function parseRules(
  options: ServerOptions,
  hbaFile: string,
  rules: readonly string[],
  signal: AbortSignal,
): Promise<readonly ParsedRule[]> {
  const candidate = hbaFile + CANDIDATE;
  const parsed = await inScratch(options, candidate, async (folder) => {
    await writeCandidate(candidate, rules.map((rule) => `${rule}\n`).join(''));
    const [data, output] = [join(folder, 'data'), join(folder, 'rules')];
    const made = await run(
      options,
      ['initdb', '--no-sync', '--wal-segsize=1', '-A', 'reject', '-D', data],
      signal,
    );
    if (made.status !== 0) throw new PgcmError('unavailable', `initdb failed: ${reasonIn(made)}`);
    const single = [
      'postgres',
      '--single',
      '-D',
      data,
      '-c',
      `hba_file=${candidate}`,
      '-c',
      'exit_on_error=on',
    ];
    const asked = await run(
      options,
      [...single, 'postgres'],
      signal,
      `COPY (${RULES}) TO ${quoteText(output)}\n`,
    );
    if (asked.status !== 0) throw new PgcmError('refused', reasonIn(asked));
    const json = Buffer.from((await readFile(output, 'utf8')).trim(), 'hex').toString('utf8');
    return z.array(parsedRule).parse(JSON.parse(json));
  });
  const wrong = parsed.find(({ type }) => type === '');
  if (wrong === undefined) return parsed;
  throw new PgcmError(
    'refused',
    `the rule "${rules[wrong.line - 1] ?? ''}" has an error: ${wrong.error || 'see its parts'}`,
  );
}

export interface OwnLogins {
  readonly local: Pick<ServerOptions['local'], 'user' | 'password'>;
  readonly remote: readonly RemoteLogin[];
  /** The groups of each role. Undefined if PostgreSQL did not answer. */
  readonly groups: ReadonlyMap<string, readonly string[]> | undefined;
}

const PASSWORDS = ['scram-sha-256', 'md5', 'password'];

/** Finds the first rule that might keep one of pgcm's logins out, and describes that login. */
export function lockout(
  rules: readonly ParsedRule[],
  { local, remote, groups }: OwnLogins,
): { readonly line: number; readonly login: string } | undefined {
  const forRole = (user: string): readonly ParsedRule[] =>
    rules.map((rule) => ({ ...rule, users: rule.users.flatMap((name) => resolved(name, user, groups)) }));
  const own = { user: local.user, database: 'postgres', address: '' };
  const admitsLocally = ({ method, options }: ParsedRule): boolean =>
    method === 'trust' ||
    (method === 'peer' &&
      (options.length === 0 ? userInfo().username === local.user : options[0] === 'map=pgcm')) ||
    (PASSWORDS.includes(method) && (local.password ?? '') !== '');
  const first = forRole(own.user).find((rule) => rule.type === 'local' && concerns(rule, own) !== false);
  if (first !== undefined && !admitsLocally(first))
    return { line: first.line, login: `${own.user} on the local socket` };
  for (const login of remote) {
    for (const rule of forRole(login.user)) {
      const match = matches(rule, login);
      const admits =
        [...PASSWORDS, 'trust'].includes(rule.method) &&
        !rule.options.some((one) => one.startsWith('clientcert='));
      if (match !== false && !admits)
        return { line: rule.line, login: `${login.user} from ${login.address}` };
      if (match === true) break;
    }
  }
  return undefined;
}

function resolved(name: string, user: string, groups: OwnLogins['groups']): readonly string[] {
  if (!name.startsWith('+') || groups === undefined) return [name];
  return groups.get(user)?.includes(name.slice(1)) === true ? [user] : [];
}

/** For `unknownNames`. */
export const KNOWN_NAMES = `
  SELECT ARRAY(SELECT rolname::text FROM pg_roles) AS roles, ARRAY(SELECT datname::text FROM pg_database) AS databases`;

const DATABASE_WORDS = ['all', 'sameuser', 'samerole', 'samegroup', 'replication'];

/** A member's report has room for this many characters in each warning. */
const LONGEST_WARNING = 200;

/**
 * Names the roles and databases in the rules that do not exist. A misspelt name in a refusal refuses nobody.
 * @param known the result of KNOWN_NAMES, if PostgreSQL has answered
 */
export function unknownNames(rules: readonly ParsedRule[], known: Row | undefined): readonly string[] {
  if (known === undefined) return [];
  const { roles, databases } = z.object({ roles: names, databases: names }).parse(known);
  const missing = (kind: string, used: readonly string[], existing: readonly string[]): readonly string[] =>
    [...new Set(used)].flatMap((name) =>
      name.startsWith('/') || existing.includes(name) ? [] : `${kind} ${quote(name, 63)}`,
    );
  const users = rules.flatMap((rule) => rule.users.map((name) => name.replace(/^\+/, '')));
  const all = [
    ...missing('role', users, [...roles, 'all']),
    ...missing(
      'database',
      rules.flatMap((rule) => rule.databases),
      [...databases, ...DATABASE_WORDS],
    ),
  ];
  return all.reduce<readonly string[]>((warnings, one) => {
    const longer = `${warnings.at(-1) ?? ''}, ${one}`;
    return warnings.length > 0 && longer.length <= LONGEST_WARNING
      ? warnings.with(-1, longer)
      : [...warnings, `the rules name what does not exist: ${one}`];
  }, []);
}
