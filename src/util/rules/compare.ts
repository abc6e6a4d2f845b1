import type { AccessRule } from '../../domain/checks/checkup.js';
import {
  acceptsPassword,
  allOf,
  anyOf,
  EVERYWHERE,
  isIndirect,
  kindsOf,
  spansOf,
  TLS,
  type Match,
} from './evaluate.js';

/** How two rules relate, for all logins at once. */

/** Rules with the same outcome can stand in any order. */
export const outcomeOf = (rule: AccessRule): string =>
  acceptsPassword(rule) && rule.method !== 'trust' ? 'password' : rule.method;

/** Whether some login matches both rules. */
export function overlaps(one: AccessRule, other: AccessRule): Match {
  if ((kindsOf(one) & kindsOf(other)) === 0) return false;
  const addresses = addressesMeet(one, other);
  const roles = addresses === false ? false : namesMeet(one.users, other.users);
  if (roles === false) return false;
  const forReplication = [one, other].every(({ databases }) => databases.includes('replication'));
  return allOf([addresses, roles, forReplication || namesMeet(ordinary(one), ordinary(other))]);
}

/** Whether the order of two rules can matter. */
export const conflicts = (one: AccessRule, other: AccessRule): boolean =>
  outcomeOf(one) !== outcomeOf(other) && overlaps(one, other) !== false;

/** Whether it is certain that `wide` matches each login that `narrow` matches. */
export function covers(wide: AccessRule, narrow: AccessRule): boolean {
  return (
    (kindsOf(narrow) & ~kindsOf(wide)) === 0 &&
    narrow.users.every((entry) => includes(wide.users, entry)) &&
    narrow.databases.every((entry) =>
      entry === 'replication' ? wide.databases.includes(entry) : includes(wide.databases, entry),
    ) &&
    coversAddress(wide, narrow)
  );
}

/** Whether `wide` is meant for the rest that `narrow` leaves: it covers all of it that it can reach, and more. */
export function isFallback(wide: AccessRule, narrow: AccessRule): boolean {
  const { address, netmask } = narrow.address === 'all' && isEverywhere(wide) ? wide : narrow;
  const databases = wide.databases.includes('replication') ? narrow.databases : ordinary(narrow);
  return covers(wide, { ...narrow, databases, address, netmask }) && !covers(narrow, wide);
}

/** Whether a rule is for all addresses of at least one family. */
export const isEverywhere = (rule: AccessRule): boolean => spansOf(rule)?.[0]?.mask === 0n;

/**
 * An earlier rule with another outcome, if the earlier ones leave `rule` no login. Clients choose TLS where they can, so a
 * refusal is also hidden if it is left only the logins without TLS.
 */
export function hiderOf<Rule extends AccessRule>(
  rule: AccessRule,
  earlier: readonly Rule[],
): Rule | undefined {
  const near = earlier.filter((one) => overlaps(one, rule) !== false);
  if (near.length === 0) return undefined;
  const type = rule.method === 'reject' && (kindsOf(rule) & TLS) !== 0 ? 'hostssl' : rule.type;
  const origins = rule.address === 'all' ? EVERYWHERE : [{}];
  const firsts = rule.databases.flatMap((database) =>
    rule.users.flatMap((user) =>
      origins.map((origin) => {
        const part = { ...rule, ...origin, type, databases: [database], users: [user] };
        return near.find((one) => covers(one, part));
      }),
    ),
  );
  if (firsts.includes(undefined)) return undefined;
  return firsts.find((one) => one && outcomeOf(one) !== outcomeOf(rule) && !isFallback(rule, one));
}

/**
 * The later rules that would decide a login of `rule` otherwise, if it were left out. Undefined if a login could also reach
 * the end of the list.
 */
export function dissenters<Rule extends AccessRule>(
  rule: AccessRule,
  later: readonly Rule[],
  outcome: (rule: AccessRule) => string = outcomeOf,
): readonly Rule[] | undefined {
  const end = later.findIndex((one) => outcome(one) === outcome(rule) && covers(one, rule));
  if (end < 0) return undefined;
  return later.slice(0, end).filter((one) => outcome(one) !== outcome(rule) && overlaps(one, rule) !== false);
}

const ordinary = ({ databases }: AccessRule): readonly string[] =>
  databases.filter((entry) => entry !== 'replication');

/** A group includes the role of its own name. */
const includes = (entries: readonly string[], entry: string): boolean =>
  entries.some((one) => one === 'all' || one === entry || (one.startsWith('+') && one.slice(1) === entry));

function namesMeet(one: readonly string[], other: readonly string[]): Match {
  if (one.length === 0 || other.length === 0) return false;
  if (one.some((entry) => includes(other, entry)) || other.some((entry) => includes(one, entry))) return true;
  return one.some(isIndirect) || other.some(isIndirect) ? undefined : false;
}

function addressesMeet(one: AccessRule, other: AccessRule): Match {
  if (one.type === 'local' || one.address === 'all' || other.address === 'all') return true;
  const [first, second] = [spansOf(one), spansOf(other)];
  if (first === undefined || second === undefined) return one.address === other.address || undefined;
  return anyOf(first, (a) =>
    second.some((b) => a.family === b.family && ((a.base ^ b.base) & a.mask & b.mask) === 0n),
  );
}

function coversAddress(wide: AccessRule, narrow: AccessRule): boolean {
  if (wide.address === 'all' || (wide.address === narrow.address && wide.netmask === narrow.netmask))
    return true;
  const [outer = [], inner] = [spansOf(wide), spansOf(narrow)];
  return (
    inner?.every((b) =>
      outer.some((a) => a.family === b.family && (a.mask & ~b.mask) === 0n && (b.base & a.mask) === a.base),
    ) === true
  );
}
