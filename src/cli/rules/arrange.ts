import { isIP } from 'node:net';
import {
  belongsBeforeService,
  floatingIn,
  serviceOf,
  withGeneralRules,
} from '../../adapters/postgres/databases/rules.js';
import { quote } from '../../domain/address.js';
import { conflicts, covers, hiderOf, isEverywhere, overlaps } from '../../util/rules/compare.js';
import { readRule, shown, type TypedRule } from '../../util/rules/parse.js';
import { belongsBefore, withRule } from '../../util/rules/place.js';

/** Turns the rules that an administrator has asked for into a list in which each does what it says. */

export interface Arrangement {
  readonly rules: readonly string[];
  /** What pgcm has changed in the request, and why. */
  readonly notes: readonly string[];
}

/** `added`: the new rules stand last, and pgcm chooses their places. `ordered`: the administrator has chosen all places. */
export type RuleOrder = 'added' | 'ordered';

const named = (rule: TypedRule): string => quote(shown(rule), 200);

export function arranged(
  before: readonly string[],
  wanted: readonly string[],
  order: RuleOrder,
): Arrangement {
  const stored = new Set(before);
  const asked = wanted.map((text) => (stored.has(text) ? text : withHashedMethod(text)));
  const all = withTwins(stored, asked.map(readRule));
  const isFloating = floatingIn(all);
  const places = new Map(before.map((text, at) => [text, at]));
  const notes = [
    ...wanted.flatMap((text, at) =>
      text === asked[at] || stored.has(asked[at] ?? '')
        ? []
        : `${named(readRule(text))} gets the method md5, which takes the same passwords. PgBouncer cannot send one in clear text`,
    ),
    ...all.flatMap((rule) =>
      stored.has(rule.text) || asked.includes(rule.text)
        ? []
        : `0.0.0.0/0 covers only IPv4, so ${named(rule)} refuses IPv6 too`,
    ),
  ];
  const mustPass = (rule: TypedRule) => (other: TypedRule) => {
    if (serviceOf(rule) !== undefined) return false;
    const [at, otherAt] = [places.get(rule.text), places.get(other.text)];
    // A playbook lists the rules of the services first, so a rule that preceded one of them returns there.
    if (serviceOf(other) !== undefined)
      return (at ?? -1) < (otherAt ?? 0) && belongsBeforeService(rule, other);
    return order === 'added' && at === undefined && otherAt !== undefined && overtakes(rule, other);
  };
  let rules: readonly TypedRule[] = [];
  for (const rule of all.filter((one) => !isFloating(one))) {
    const found = withRule(rules, rule, mustPass(rule));
    const first = rules.find((other) => mustPass(rule)(other) && conflicts(rule, other));
    if ('rules' in found && first !== undefined && !stored.has(rule.text))
      notes.push(`${named(rule)} goes before ${named(first)}, which would decide first`);
    // `hiddenRules` reports a rule that has found no place.
    rules = 'rules' in found ? found.rules : [...rules, rule];
  }
  return { rules: withGeneralRules([...rules, ...all.filter(isFloating)].map(({ text }) => text)), notes };
}

/** A permit for pgcm's own roles is there to precede the refusals that would lock pgcm out. */
const isForPgcm = ({ users, databases }: TypedRule): boolean =>
  users.every((entry) => /^\+?(pgcm|pgcm_proxy|replicator|postgres)$/.test(entry)) ||
  (databases.includes('replication') && !users.includes('all'));

const overtakes = (rule: TypedRule, other: TypedRule): boolean =>
  belongsBefore(rule, other) && !(isForPgcm(other) && other.method !== 'reject' && !isForPgcm(rule));

/** The method md5 accepts each password that the method `password` does, and uses SCRAM where the role has such a hash. */
export function withHashedMethod(text: string): string {
  const { fields, methodAt } = readRule(text);
  const method = fields.at(-1) ?? '';
  if (!/^"?password"?$/.test(method) || !/^host/.test(text) || fields.length < 5) return text;
  return `${text.slice(0, methodAt)}md5${text.slice(methodAt + method.length)}`;
}

/**
 * The refusal of IPv6 that goes with one of 0.0.0.0/0. Its unusual spelling tells it from the administrator's own, which
 * must outlast the other.
 */
export function twinOf(rule: TypedRule): TypedRule | undefined {
  if (rule.method !== 'reject' || isIP(rule.address) !== 4 || !isEverywhere(rule)) return undefined;
  return serviceOf(rule) ? undefined : readRule(`${rule.fields.slice(0, 3).join(' ')} 0::/0 reject`);
}

/** A twin follows the permits for IPv6 networks, and is left out if the list says something about all of IPv6. */
function withTwins(stored: ReadonlySet<string>, asked: readonly TypedRule[]): readonly TypedRule[] {
  return asked.reduce((rules, rule) => {
    const twin = twinOf(rule);
    if (twin === undefined || (stored.has(rule.text) && !stored.has(twin.text))) return rules;
    const isIpv6 = (one: TypedRule): boolean => isIP(one.address) === 6 && serviceOf(one) === undefined;
    if (rules.some((one) => isIpv6(one) && covers(one, twin))) return rules;
    const last = rules.findLastIndex((one) => one === rule || (isIpv6(one) && conflicts(one, twin)));
    return rules.toSpliced(last + 1, 0, twin);
  }, asked);
}

export interface HiddenRules {
  /** The rules that this change adds or moves, and that could never decide a login. */
  readonly errors: readonly string[];
  readonly warnings: readonly string[];
}

/** Names each rule that an earlier one hides in `after`, but did not in `before`. */
export function hiddenRules(before: readonly string[], after: readonly string[]): HiddenRules {
  const [old, rules] = [before.map(readRule), after.map(readRule)];
  const [errors, warnings]: [string[], string[]] = [[], []];
  // These repeat the general rules, which are judged themselves.
  const isFloating = floatingIn(rules);
  for (const [at, rule] of rules.entries()) {
    if (serviceOf(rule) !== undefined) continue;
    const [earlier, oldAt] = [rules.slice(0, at), before.indexOf(rule.text)];
    const known = new Set(before.slice(0, Math.max(0, oldAt)));
    const hider = hiderOf(rule, earlier);
    if (hider !== undefined && (oldAt < 0 || hiderOf(rule, old.slice(0, oldAt)) === undefined)) {
      // A new refusal may well replace a permit.
      const isReplaced = oldAt >= 0 && hider.method === 'reject' && !before.includes(hider.text);
      (isReplaced ? warnings : errors).push(`the earlier rule ${named(hider)} hides ${named(rule)}`);
    }
    const part = hider
      ? undefined
      : earlier.find((one) => !known.has(one.text) && !isFloating(one) && hidesPart(one, rule));
    if (part !== undefined)
      warnings.push(`the earlier rule ${named(part)} hides ${named(rule)} from the clients that match both`);
  }
  return { errors, warnings };
}

function hidesPart(earlier: TypedRule, rule: TypedRule): boolean {
  const service = serviceOf(earlier);
  if (service?.part === 'end') return conflicts(rule, earlier) && isOpeningOf(service.name, rule, earlier);
  if (rule.method !== 'reject') return false;
  const shouldPrecede = service ? belongsBeforeService(rule, earlier) : overtakes(rule, earlier);
  return shouldPrecede && overlaps(rule, earlier) === true;
}

/** Whether a permit is for a service's database alone, but does not reach that service's roles. */
const isOpeningOf = (name: string, rule: TypedRule, end: TypedRule): boolean =>
  rule.databases.join() === name && overlaps(rule, end) === true;
