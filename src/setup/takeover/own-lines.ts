import { END_OF_OWN_RULES } from '../../domain/operations/spec.js';
import type { Takeover } from '../certificates/cluster-secrets.js';
import { places } from '../places.js';

/** The lines that pgcm adds to the files of an existing server, and takes out again. */

export const INCLUDE_LINE = `include_if_exists '${places.postgresSettings}'`;
const INCLUDE_COMMENT = '# Settings that only apply to one host, such as its certificate.';

const linesIn = (text: string): readonly string[] => text.split(/(?<=\n)/);
const has = (text: string, line: string): boolean => linesIn(text).some((one) => one.trim() === line);

export function withInclude(text: string, newline: string): string {
  return has(text, INCLUDE_LINE) ? text : [text, INCLUDE_COMMENT, INCLUDE_LINE, ''].join(newline);
}

export function withoutInclude(text: string, newline: string): string {
  const added = ['', INCLUDE_COMMENT, INCLUDE_LINE, ''].join(newline);
  if (text.endsWith(added)) return text.slice(0, -added.length);
  return linesIn(text)
    .filter((line) => ![INCLUDE_COMMENT, INCLUDE_LINE].includes(line.trim()))
    .join('');
}

const FIRST = '# Added by pgcm, for its own roles only. Put your rules below these lines.';
const LAST = END_OF_OWN_RULES;

/**
 * These rules come first, so that no rule of the site refuses a host of the cluster, in whichever subnet it is. The last
 * one keeps the new roles away from what the site allows to `all`.
 */
export function ownRules({
  standbyUser,
  createsApp,
  sharesRole,
}: Pick<Takeover, 'standbyUser' | 'createsApp'> & Partial<Pick<Takeover, 'sharesRole'>>): readonly string[] {
  const roles = [
    standbyUser,
    'pgcm_proxy',
    ...(sharesRole === true ? [] : ['pgcm']),
    ...(createsApp ? ['app'] : []),
  ];
  return [
    `hostssl  all,replication  ${standbyUser}  all  scram-sha-256`,
    'hostssl  postgres  pgcm_proxy  all  scram-sha-256',
    ...(createsApp ? ['hostssl  app  app  all  scram-sha-256'] : []),
    `host     all,replication  ${roles.join(',')}  all  reject`,
  ];
}

/** The rule with which earlier releases admitted every role from the subnets of the primary. */
export const OPEN_RULE = 'host  all  all  samenet  scram-sha-256';
const EARLIER_APP_RULE = 'host     app  app  all  scram-sha-256';
const OPEN_COMMENT = '# Added by pgcm: clients of PgBouncer on all hosts.';
const EARLIER_FIRST = '# Added by pgcm: the members of the cluster, and pgcm proxy.';
export const EARLIER_RULES = [
  'host  all,replication  replicator  samenet  scram-sha-256',
  'host  postgres         pgcm_proxy  samenet  scram-sha-256',
];

export const hasOwnRules = (text: string): boolean => has(text, FIRST) || has(text, EARLIER_FIRST);

export const hasOpenRule = (text: string): boolean => has(text, OPEN_COMMENT) && has(text, OPEN_RULE);

export function withOwnRules(text: string, newline: string, rules: readonly string[]): string {
  return hasOwnRules(text) ? text : [FIRST, ...rules, LAST, text].join(newline);
}

/** Removes the lines of this and of earlier releases. A line that the administrator has changed stays. */
export function withoutOwnRules(text: string, rules: readonly string[]): string {
  const own = [FIRST, ...rules, LAST, EARLIER_FIRST, ...EARLIER_RULES, EARLIER_APP_RULE, OPEN_COMMENT];
  const lines = linesIn(text);
  const isOwn = (line: string, at: number): boolean =>
    own.includes(line.trim()) || (line.trim() === OPEN_RULE && lines[at - 1]?.trim() === OPEN_COMMENT);
  return lines.filter((line, at) => !isOwn(line, at)).join('');
}
