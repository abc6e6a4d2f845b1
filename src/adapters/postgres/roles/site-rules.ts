import { z } from 'zod';
import { PgcmError } from '../../../domain/errors.js';
import { unlessThrown } from '../../../util/outcomes.js';
import { isIndirect } from '../../../util/rules/evaluate.js';
import { literal, withQuotes } from '../../../util/rules/parse.js';
import type { SiteNames, SiteRule, SiteRules } from '../../../util/rules/site-rules.js';
import { textOf, type Session } from '../client/connection.js';
import { quoteText } from '../settings/settings.js';
import { ACCESS_RULES } from './rules-function.js';

/** Asks PostgreSQL for its rules, and for what their groups and patterns stand for. */

/** Runs a query that returns one text. */
export type AskText = (sql: string) => Promise<string>;

export const askingIn =
  (session: Session): AskText =>
  async (sql) =>
    textOf(Object.values((await session.query(sql))[0] ?? {})[0]);

const [text, texts] = [z.string(), z.array(z.string())];

const siteRule = z.object({
  line: z.number().optional(),
  type: text,
  databases: texts,
  users: texts,
  address: text,
  netmask: text,
  method: text,
});

export const siteRuleList = z.array(siteRule);

function answerOf<T>(shape: z.ZodType<T>, json: string): T {
  const found = shape.safeParse(unlessThrown((): unknown => JSON.parse(json)));
  if (found.success) return found.data;
  throw new PgcmError('invalid-answer', "the primary's answer about its rules is not valid");
}

export const brokenRulesError = (): PgcmError =>
  new PgcmError(
    'invalid-answer',
    'pg_hba.conf of the primary has an error, so PgBouncer keeps its rules. To find the line: SELECT * FROM pg_hba_file_rules',
  );

export interface FileRules {
  readonly rules: readonly SiteRule[];
  /** False if the file has changed since the last reload. */
  readonly isLoaded: boolean;
}

const fileRules = z.object({
  isLoaded: z.boolean(),
  hasError: z.boolean(),
  rules: z.array(siteRule.extend({ start: text.optional() })),
});

/** @throws PgcmError `invalid-answer` if the file has an error */
async function askFile(ask: AskText, sql: string): Promise<FileRules> {
  const { isLoaded, hasError, rules } = answerOf(fileRules, await ask(sql));
  if (hasError) throw brokenRulesError();
  return { isLoaded, rules: rules.map(({ start, ...rule }) => (start ? withQuotes(rule, start) : rule)) };
}

const resolvedRules = z.array(
  z.object({
    line: z.number().optional(),
    type: text.nullable(),
    address: text.nullable(),
    netmask: text.nullable(),
    method: text.nullable(),
    databases: texts.nullable(),
    roles: texts,
  }),
);

/** As a proxy. A primary of release 0.7.0 has only the function that resolves all names itself, and knows of no reload. */
export async function askOffered(ask: AskText, { offer }: Pick<RulesGlance, 'offer'>): Promise<FileRules> {
  if (offer === 'as-written') return askFile(ask, 'SELECT pgcm.access_rules()');
  const rules = answerOf(resolvedRules, await ask('SELECT pgcm.client_rules()')).map((rule) => {
    if (rule.type === null) throw brokenRulesError();
    const [address, netmask, method] = [rule.address ?? '', rule.netmask ?? '', rule.method ?? ''];
    const [databases, users] = [rule.databases?.map(literal) ?? ['all'], rule.roles.map(literal)];
    return { line: rule.line, type: rule.type, databases, users, address, netmask, method };
  });
  return { rules, isLoaded: true };
}

/** The rules in the file, as a superuser reads them. @throws PgcmError `invalid-answer` if the file has an error */
export async function askSiteRules(ask: AskText): Promise<SiteRules> {
  const { rules } = await askFile(ask, ACCESS_RULES);
  return { rules, names: await askNames(ask, rules) };
}

const glance = z.object({
  /** Both in seconds, by the server's clock. */
  now: z.number(),
  loadedAt: z.number(),
  caller: text.optional(),
  offer: z.enum(['as-written', 'resolved', 'none']),
  /** Changes with the result of `askNames`. */
  catalogs: text.optional(),
});

export type RulesGlance = z.infer<typeof glance>;

/** pg_roles shows no versions of its rows. */
const CATALOGS = `concat_ws(' ',
  (SELECT sum(hashtext(concat(oid, rolname))) FROM pg_roles),
  (SELECT sum(hashtext(concat(roleid, ' ', member))) FROM pg_auth_members),
  (SELECT sum(hashtext(datname)) FROM pg_database))`;

/** What tells whether anything must be fetched. Any role may ask, and only `withCatalogs` makes the cost depend on the site. */
export async function glanceAtRules(ask: AskText, withCatalogs: boolean): Promise<RulesGlance> {
  const sql = `SELECT json_strip_nulls(json_build_object(
    'now', extract(epoch FROM statement_timestamp()), 'loadedAt', extract(epoch FROM pg_conf_load_time()),
    'caller', host(inet_client_addr()), 'catalogs', ${withCatalogs ? CATALOGS : 'NULL'},
    'offer', CASE WHEN to_regprocedure('pgcm.access_rules()') IS NOT NULL THEN 'as-written'
                  WHEN to_regprocedure('pgcm.client_rules()') IS NOT NULL THEN 'resolved' ELSE 'none' END))::text`;
  return answerOf(glance, await ask(sql));
}

const indirectIn = (rules: readonly SiteRule[]): readonly string[] => [
  ...new Set(rules.flatMap(({ users, databases }) => [...users, ...databases].filter(isIndirect))),
];

export const needsNames = (rules: readonly SiteRule[]): boolean => indirectIn(rules).length > 0;

const sets = z
  .array(z.tuple([text, texts]))
  .transform((all) => new Map(all.map(([key, names]) => [key, new Set(names)])));

/** Any role may ask. For a rule, a superuser is a member only of the groups that it was granted. */
export async function askNames(ask: AskText, rules: readonly SiteRule[]): Promise<SiteNames | undefined> {
  const entries = indirectIn(rules);
  if (entries.length === 0) return undefined;
  const arrayOf = (items: readonly string[]): string => `ARRAY[${items.map(quoteText).join()}]::text[]`;
  const groups = entries.flatMap((entry) => (entry.startsWith('+') ? entry.slice(1) : []));
  const sql = `
    WITH RECURSIVE members (name, oid) AS (
      SELECT rolname::text, oid FROM pg_roles WHERE rolname = ANY (${arrayOf(groups)})
        OR ${entries.some((entry) => /^same(role|group)$/.test(entry))} AND rolname IN (SELECT datname FROM pg_database)
      UNION SELECT name, member FROM members JOIN pg_auth_members ON roleid = members.oid)
    SELECT json_build_object(
      'databases', ARRAY(SELECT datname FROM pg_database ORDER BY 1),
      'members', ARRAY(SELECT json_build_array(name, array_agg(pg_get_userbyid(oid))) FROM members GROUP BY name),
      'matching', ARRAY(
        SELECT json_build_array(pattern, ARRAY(
          SELECT name FROM (SELECT rolname FROM pg_roles UNION SELECT datname FROM pg_database) AS names (name)
          WHERE CASE WHEN current_setting('server_version_num')::int >= 160000 THEN name ~ substr(pattern, 2) ELSE name = pattern END))
        FROM unnest(${arrayOf(entries.filter((entry) => entry.startsWith('/')))}) AS pattern))::text`;
  return answerOf(z.object({ databases: texts, members: sets, matching: sets }), await ask(sql));
}
