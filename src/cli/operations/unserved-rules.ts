import { isIP } from 'node:net';
import { quote } from '../../domain/address.js';
import type { AccessRule } from '../../domain/checks/checkup.js';
import type { ListedMember } from '../../domain/cluster/coordination.js';
import { acceptsPassword } from '../../adapters/pgbouncer/hba.js';
import { matches } from '../../util/access-rules.js';
import { netmaskOf } from '../../util/net/networks.js';

/** A rule as it was typed. PostgreSQL validates it later, so a wrong one only has to do no harm here. */
interface TypedRule extends AccessRule {
  /** Without its options, which can have a password. */
  readonly shown: string;
  readonly needsCertificate: boolean;
}

type Host = Pick<ListedMember, 'name' | 'address'>;

/** Names each rule that works on PostgreSQL's own port, but not in the same way on the endpoints. */
export function unservedRules(texts: readonly string[], members: readonly Host[]): readonly string[] {
  const rules = texts.map(readRule);
  return rules.flatMap((rule) => {
    const why = whyUnserved(rule, rules, members);
    return why === undefined ? [] : `the endpoints cannot serve the rule ${quote(rule.shown, 200)}: ${why}`;
  });
}

/** Whether a refusal can catch a client of the endpoints that it did not before: it is new, or a permit no longer precedes it. */
export function refusesMore(before: readonly string[], after: readonly string[]): boolean {
  return after.some((text, at) => {
    const rule = readRule(text);
    if (admits(rule) || rule.type === 'local' || isForReplication(rule)) return false;
    if (!before.includes(text)) return true;
    const lost = new Set(before.slice(0, before.indexOf(text))).difference(new Set(after.slice(0, at)));
    return lost.values().map(readRule).some(admits);
  });
}

const admits = (rule: TypedRule): boolean => acceptsPassword(rule) && !rule.needsCertificate;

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
  if (isIP(address) === 0 && !['all', 'samehost', 'samenet'].includes(address)) {
    const effect = acceptsPassword(rule) ? 'ignores the rule' : 'refuses these roles from every other host';
    return `PgBouncer cannot check a host name, so it ${effect}. Use an address`;
  }
  if (method === 'reject') return undefined;
  if (type === 'hostgssenc' || rule.needsCertificate || !acceptsPassword(rule))
    return "PgBouncer checks only passwords, so these clients must use PostgreSQL's own port";
  const closed = members.filter((member) => isClosedTo(member, rule, all)).map(({ name }) => name);
  return closed.length === 0
    ? undefined
    : `PostgreSQL sees the address of PgBouncer, and the rules refuse that of ${closed.join(', ')}. ` +
        'Admit the hosts whose endpoints these clients use';
}

/** Whether the rules certainly refuse the PgBouncer of this member for a login that `rule` admits. */
function isClosedTo({ address }: Host, rule: TypedRule, all: readonly TypedRule[]): boolean {
  return rule.users.some((user) =>
    rule.databases.some((database) => {
      const first = all.find((one) => matches(one, { user, database, address }, true) ?? admits(one));
      return first !== undefined && !admits(first);
    }),
  );
}

/** A field of pg_hba.conf ends at a blank that is outside of quotes, and does not follow a comma. */
const FIELD = /(?:"[^"]*"|,\s*|[^\s",#])+|#.*/g;

function readRule(text: string): TypedRule {
  const fields = (text.match(FIELD) ?? []).filter((field) => !field.startsWith('#'));
  const [type = '', databases = '', users = '', ...rest] = fields;
  const [address = '', bits] = type === 'local' ? [] : unquoted(rest.shift() ?? '').split('/');
  const isNetwork = isIP(address) !== 0;
  const netmask = !isNetwork
    ? ''
    : bits === undefined
      ? (rest.shift() ?? '')
      : netmaskOf(address, Number(bits));
  const [method = '', ...options] = rest.map(unquoted);
  return {
    type,
    databases: namesIn(databases),
    users: namesIn(users),
    address,
    netmask,
    method,
    shown: fields.slice(0, fields.length - options.length).join(' '),
    needsCertificate: options.some((one) => one.startsWith('clientcert=')),
  };
}

const unquoted = (text: string): string => text.replace(/"("?)/g, '$1');

const namesIn = (field: string): readonly string[] =>
  (field.match(/(?:"[^"]*"|[^\s",])+/g) ?? []).map(unquoted);
