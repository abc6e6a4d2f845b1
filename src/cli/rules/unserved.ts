import { quote } from '../../domain/address.js';
import type { ListedMember } from '../../domain/cluster/coordination.js';
import { serviceOf } from '../../adapters/postgres/databases/rules.js';
import { acceptsPassword, deciders, networksOf } from '../../util/rules/evaluate.js';
import { nameOf, readRule, shown, type TypedRule } from '../../util/rules/parse.js';

type Host = Pick<ListedMember, 'name' | 'address'>;

/** Names each rule that works on PostgreSQL's own port, but not in the same way on the endpoints. */
export function unservedRules(texts: readonly string[], members: readonly Host[]): readonly string[] {
  const rules = texts.map(readRule);
  return rules.flatMap((rule) => {
    const why = serviceOf(rule) === undefined ? whyUnserved(rule, rules, members) : undefined;
    return why === undefined ? [] : `the endpoints cannot serve the rule ${quote(shown(rule), 200)}: ${why}`;
  });
}

/** Whether a refusal can catch a client of the endpoints that it did not before: it is new, or a permit no longer precedes it. */
export function refusesMore(before: readonly string[], after: readonly string[]): boolean {
  const places = new Map(after.map((text, at) => [text, at] as const).toReversed());
  const permits = before.map(readRule).map(acceptsPassword);
  return after.some((text, at) => {
    const rule = readRule(text);
    if (acceptsPassword(rule) || rule.type === 'local' || isForReplication(rule)) return false;
    const earlier = before.indexOf(text);
    return (
      earlier < 0 || before.slice(0, earlier).some((one, i) => permits[i] && (places.get(one) ?? at) >= at)
    );
  });
}

const isForReplication = ({ databases }: TypedRule): boolean =>
  databases.every((name) => name === 'replication');

function whyUnserved(
  rule: TypedRule,
  all: readonly TypedRule[],
  members: readonly Host[],
): string | undefined {
  const { type, address, method } = rule;
  if (isForReplication(rule)) return undefined;
  if (type === 'local' || /^(127\.|::1$)/.test(address))
    return "their local clients count as the address of their host. The rule applies only on PostgreSQL's own port";
  if (networksOf(rule, { interfaces: [] }) === undefined) {
    const effect = acceptsPassword(rule) ? 'ignores the rule' : 'refuses these roles from every other host';
    return `PgBouncer cannot check a host name, so it ${effect}. Use an address`;
  }
  if (method === 'reject') return undefined;
  if (type === 'hostgssenc' || !acceptsPassword(rule))
    return "PgBouncer checks only passwords, so these clients must use PostgreSQL's own port";
  if (method === 'trust')
    return "PgBouncer always asks for a password. Without one, use PostgreSQL's own port";
  if (method === 'password') return 'PgBouncer cannot send a password in clear text. Use the method md5';
  const closed = members.filter((member) => isClosedTo(member, rule, all)).map(({ name }) => name);
  return closed.length === 0
    ? undefined
    : `PostgreSQL sees the address of PgBouncer, and the rules refuse that of ${closed.join(', ')}. ` +
        'Admit the hosts whose endpoints these clients use';
}

/** Whether the rules certainly refuse the PgBouncer of this member for a login that `rule` admits. */
function isClosedTo({ address }: Host, rule: TypedRule, all: readonly TypedRule[]): boolean {
  return rule.users.some((entry) =>
    rule.databases.some((database) => {
      const user = entry.startsWith('+') ? entry.slice(1) : nameOf(entry);
      // After these rules come those in the member's own file.
      return deciders(all, { user, database: nameOf(database), address, usesTls: true }).every(
        (one) => one !== undefined && !acceptsPassword(one),
      );
    }),
  );
}
