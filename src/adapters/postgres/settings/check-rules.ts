import { readFile } from 'node:fs/promises';
import { userInfo } from 'node:os';
import { join } from 'node:path';
import { z } from 'zod';
import { quote } from '../../../domain/address.js';
import { PgcmError } from '../../../domain/errors.js';
import { acceptsPassword, deciders, type RuleLogin } from '../../../util/rules/evaluate.js';
import { methodOf, nameOf, withQuotes } from '../../../util/rules/parse.js';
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
  if (wrong === undefined)
    return parsed.map((rule) =>
      withQuotes({ ...rule, method: methodOf(rule.method, rule.options) }, rules[rule.line - 1] ?? ''),
    );
  throw new PgcmError(
    'refused',
    `the rule "${rules[wrong.line - 1] ?? ''}" has an error: ${wrong.error || 'see its parts'}`,
  );
}

export interface OwnLogins {
  readonly local: Pick<ServerOptions['local'], 'user' | 'password'>;
  readonly remote: readonly RuleLogin[];
  /** The groups of each role. Undefined if PostgreSQL did not answer. */
  readonly groups: ReadonlyMap<string, readonly string[]> | undefined;
}

/** Finds the first rule that might keep one of pgcm's logins out, and describes that login. */
export function lockout(
  rules: readonly ParsedRule[],
  { local, remote, groups }: OwnLogins,
): { readonly line: number; readonly login: string } | undefined {
  const facts = {
    isMember: (role: string, group: string) => groups && groups.get(role)?.includes(group) === true,
  };
  const admitsLocally = (rule: ParsedRule): boolean =>
    rule.method === 'trust' ||
    (rule.method === 'peer' &&
      (rule.options.length === 0 ? userInfo().username === local.user : rule.options[0] === 'map=pgcm')) ||
    (acceptsPassword(rule) && (local.password ?? '') !== '');
  const own: RuleLogin = { user: local.user, database: 'postgres', address: '', isLocal: true };
  for (const login of [own, ...remote]) {
    const admits = login === own ? admitsLocally : acceptsPassword;
    const found = deciders(rules, login, facts).find((rule) => rule !== undefined && !admits(rule));
    const origin = login === own ? 'on the local socket' : `from ${login.address}`;
    if (found !== undefined) return { line: found.line, login: `${login.user} ${origin}` };
  }
  return undefined;
}

/** For `unknownNames`. */
export const KNOWN_NAMES = `
  SELECT ARRAY(SELECT rolname::text FROM pg_roles) AS roles, ARRAY(SELECT datname::text FROM pg_database) AS databases,
    current_setting('server_version_num')::int >= 160000 AS has_patterns`;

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
  const hasPatterns = known['has_patterns'] !== false;
  const missing = (kind: string, used: readonly string[], existing: readonly string[]): readonly string[] =>
    [...new Set(used.map(nameOf)).difference(new Set(existing))].flatMap((name) => {
      if (!name.startsWith('/')) return `${kind} ${quote(name, 63)}`;
      return hasPatterns ? [] : `${kind} ${quote(name, 63)} (a pattern needs PostgreSQL 16)`;
    });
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
