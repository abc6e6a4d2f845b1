import type { AccessRule } from '../../domain/checks/checkup.js';
import { conflicts, covers, isFallback, outcomeOf } from './compare.js';

/** Finds the place at which a rule does what it says. */

const STRICTNESS = new Map([
  ['trust', 0],
  ['password', 1],
  ['reject', 3],
]);

/** Any other method demands more than a password. */
const strictness = (rule: AccessRule): number => STRICTNESS.get(outcomeOf(rule)) ?? 2;

/**
 * Whether `rule` must precede `other`. An exception precedes the rule that covers it, and a rule for the rest follows. If
 * neither covers the other, the stricter one comes first.
 */
export function belongsBefore(rule: AccessRule, other: AccessRule): boolean {
  if (!conflicts(rule, other)) return false;
  if (strictness(rule) > strictness(other)) return !isFallback(rule, other);
  // A rule for a group is mostly meant for the role of that name, and its second login.
  const named = { ...rule, users: rule.users.map((entry) => entry.replace(/^\+/, '')) };
  return !covers(rule, other) && (covers(other, rule) || covers(other, named));
}

/**
 * Adds a rule as late as possible, but before each one that it must pass. The rules in between that must stay before it
 * move along, so no two rules whose order matters change places.
 * @returns the list, or the rule that it cannot pass in this way
 */
export function withRule<Rule extends AccessRule>(
  rules: readonly Rule[],
  rule: Rule,
  mustPass: (other: Rule) => boolean,
): { readonly rules: readonly Rule[] } | { readonly obstacle: Rule } {
  const first = rules.findIndex(mustPass);
  if (first < 0) return { rules: [...rules, rule] };
  const [along, passed]: [Rule[], Rule[]] = [[], []];
  for (const other of rules.slice(first).toReversed()) {
    const isTied = along.some((one) => conflicts(one, other));
    if (!mustPass(other)) (isTied || conflicts(rule, other) ? along : passed).unshift(other);
    else if (isTied) return { obstacle: other };
    else passed.unshift(other);
  }
  return { rules: [...rules.slice(0, first), ...along, rule, ...passed] };
}
