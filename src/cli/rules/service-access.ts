import { serviceOf } from '../../adapters/postgres/databases/rules.js';
import type { DatabaseSurvey, SurveyedRule } from '../../adapters/postgres/databases/survey.js';
import { needsNames } from '../../adapters/postgres/roles/site-rules.js';
import { quote } from '../../domain/address.js';
import type { AccessRule } from '../../domain/checks/checkup.js';
import { rolesOfService, secondLoginOf } from '../../domain/cluster/services.js';
import { PgcmError } from '../../domain/errors.js';
import { isEverywhere } from '../../util/rules/compare.js';
import {
  acceptsPassword,
  concernsDatabase,
  concernsRole,
  deciders,
  isIndirect,
  type RuleFacts,
} from '../../util/rules/evaluate.js';
import { nameOf, readRule, shown, type TypedRule } from '../../util/rules/parse.js';
import { addressSamples } from '../../util/rules/samples.js';

/** Decides each kind of login of a service's roles before and after `pgcm database add`, so that it overrules nobody. */

export interface ServiceChange {
  readonly name: string;
  /** The roles that cannot log in yet, and so have nothing to lose. */
  readonly newRoles: readonly string[];
  /** Whether the command names the networks of the service. */
  readonly hasNetworks: boolean;
  readonly before: readonly string[];
  readonly after: readonly string[];
}

export interface SurveyedSite extends Pick<DatabaseSurvey, 'rules' | 'rulesFile' | 'names'> {
  readonly roles: readonly { readonly name: string }[];
  readonly databases: readonly { readonly name: string }[];
}

type Rule = TypedRule | SurveyedRule;

/** The rules that may decide a login. */
type Verdict = readonly (Rule | undefined)[];

/** `general` lacks the service's own rules, so it shows what the administrator means. `strict` also lacks the last resorts. */
type Verdicts = (list: 'before' | 'after' | 'general' | 'strict') => Verdict;

/** A login that is opened or closed against `rule`, or that `rule` admits once it is no longer hidden. */
interface Surprise {
  readonly kind: 'opened' | 'closed' | 'exposed';
  readonly rule: Rule | undefined;
}

/** Stands for the databases that no rule names. */
const ANY_DATABASE = 'any other database';

const enters = ({ method }: AccessRule): boolean => method !== 'reject';
const isForAll = ({ users }: AccessRule): boolean => users.includes('all');
const isLastResort = (rule: AccessRule): boolean => !enters(rule) && isForAll(rule) && isEverywhere(rule);

/** 0 if the login never passes, 2 if it always does, and 1 if that depends on a host name. */
function chance(verdict: Verdict, passes: (rule: AccessRule) => boolean): number {
  const answers = verdict.map((rule) => rule !== undefined && passes(rule));
  return Number(answers.includes(true)) + Number(!answers.includes(false));
}

const admitsMore = (one: Verdict, other: Verdict): boolean =>
  [enters, acceptsPassword].some((passes) => chance(one, passes) > chance(other, passes));

function inOwnDatabase(by: Verdicts, hasNetworks: boolean, isNew: boolean): Surprise | undefined {
  const [before, after] = [by('before'), by('after')];
  if (admitsMore(after, before)) {
    const refusal = hasNetworks ? by('strict').find((rule) => rule && !enters(rule)) : undefined;
    if (refusal !== undefined) return { kind: 'opened', rule: refusal };
    if (!hasNetworks && admitsMore(after, by('general')))
      return { kind: 'opened', rule: by('general').find((rule) => rule && !acceptsPassword(rule)) };
  }
  if (hasNetworks || isNew) return undefined;
  const isLost = [before, by('general')].every((one) => chance(one, enters) > chance(after, enters));
  return isLost ? { kind: 'closed', rule: by('general').find((rule) => rule && enters(rule)) } : undefined;
}

/** Closing these is the purpose, unless a rule of `pgcm config` opens just that database to just these roles. */
function inOtherDatabase(by: Verdicts, isNew: boolean): Surprise | undefined {
  const [before, after] = [by('before'), by('after')];
  if (admitsMore(after, before)) return { kind: 'exposed', rule: after.find((one) => one && enters(one)) };
  if (isNew || !admitsMore(before, after)) return undefined;
  const rule = before.find(
    (one) => one && 'text' in one && enters(one) && !isForAll(one) && !one.databases.includes('all'),
  );
  return rule && { kind: 'closed', rule };
}

/** @throws PgcmError `refused` if a role would get past a refusal, or lose a login that the command is not meant to take */
export function requireSameAccess(change: ServiceChange, site: SurveyedSite): void {
  const { name, newRoles, hasNetworks } = change;
  const ofPrimary = site.rules.filter(({ isInSpec }) => !isInSpec);
  const facts: RuleFacts = {
    isMember: (role, group) => site.names?.members.some(hasName(group, role)) === true,
    fits: (text, pattern) => site.names?.matching.some(hasName(pattern, text)) === true,
  };
  const seconds = rolesOfService(name)
    .map(secondLoginOf)
    .filter((login) => site.roles.some((role) => role.name === login));
  for (const user of [...rolesOfService(name), ...seconds]) {
    const isNew = newRoles.includes(user);
    const rulesFor = (texts: readonly string[]): readonly Rule[] =>
      [...texts.map(readRule), ...ofPrimary].filter((rule) => concernsRole(rule, user, facts) !== false);
    const [before, after] = [rulesFor(change.before), rulesFor(change.after)];
    if (before.map(keyOf).join('\n') === after.map(keyOf).join('\n')) continue;
    if (!isNew && site.names === undefined && needsNames(site.rules))
      throw new PgcmError(
        'refused',
        `the pgcm on the primary is too old to tell the groups of ${user}. Update it first`,
      );
    const general = before.filter((rule) => !('text' in rule) || serviceOf(rule)?.name !== name);
    const lists = { before, after, general, strict: general.filter((rule) => !isLastResort(rule)) };
    for (const database of databaseSamples(name, before, site)) {
      const near = [...before, ...after].filter(
        (rule) => concernsDatabase(rule, { user, database }, facts) !== false,
      );
      for (const address of addressSamples(near))
        for (const usesTls of [true, false]) {
          const by: Verdicts = (list) => deciders(lists[list], { user, database, address, usesTls }, facts);
          const found =
            database === name ? inOwnDatabase(by, hasNetworks, isNew) : inOtherDatabase(by, isNew);
          if (found !== undefined)
            throw refusalOf(found, `${user} in ${database} from ${address}`, name, site);
        }
    }
  }
}

const hasName =
  (key: string, name: string) =>
  ([one, names]: readonly [string, readonly string[]]): boolean =>
    one === key && names.includes(name);

const keyOf = (rule: Rule): string => ('text' in rule ? rule.text : String(rule.line));

function databaseSamples(own: string, rules: readonly Rule[], site: SurveyedSite): ReadonlySet<string> {
  const entries = rules.flatMap(({ databases }) => databases);
  const named = entries.filter((entry) => !isIndirect(entry) && !['all', 'replication'].includes(entry));
  const existing = entries.some(isIndirect) ? site.databases.map(({ name }) => name) : [];
  return new Set([own, ...named.map(nameOf), ...existing, ANY_DATABASE]);
}

function refusalOf({ kind, rule }: Surprise, login: string, name: string, site: SurveyedSite): PgcmError {
  const isStored = rule !== undefined && 'text' in rule;
  const source = isStored
    ? `the rule ${quote(shown(rule), 200)}`
    : `${rule === undefined ? 'the end' : `line ${rule.line}`} of ${site.rulesFile} on the primary`;
  const cure = isStored
    ? 'Move that rule before those that it overlaps, or remove it, with pgcm config edit'
    : 'First say what applies to this role, with pgcm config set hba=RULE';
  const effect = {
    opened: `admit ${login}, which ${source} refuses`,
    closed: `refuse ${login}, which ${source} admits`,
    exposed: `no longer refuse ${login}, so that ${source} would admit it`,
  }[kind];
  return new PgcmError('refused', `the rules of ${name} would ${effect}. ${cure}`);
}
