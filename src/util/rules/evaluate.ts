import { isIP } from 'node:net';
import type { AccessRule, RemoteLogin } from '../../domain/checks/checkup.js';
import { numberOf, wholeAddress, type Network } from '../net/networks.js';
import { literal, nameOf } from './parse.js';

/** Decides a login as PostgreSQL does with pg_hba.conf. test/contract/client-rules.test.ts compares the two. */

/** Undefined means that the answer depends on something unknown, such as a group, a host name or the use of TLS. */
export type Match = boolean | undefined;

export interface RuleLogin extends RemoteLogin {
  readonly usesTls?: boolean | undefined;
  /** On a Unix socket. */
  readonly isLocal?: boolean;
}

/** What only the server knows. Each question that is missing here has the answer "unknown". */
export interface RuleFacts {
  readonly isMember?: (role: string, group: string) => Match;
  /** @param pattern begins with a slash. Before PostgreSQL 16, it is an ordinary name. */
  readonly fits?: (name: string, pattern: string) => Match;
  /** For `samehost` and `samenet`. */
  readonly interfaces?: readonly Network[];
}

/** The methods that a client with a password satisfies. */
export const acceptsPassword = ({ method }: Pick<AccessRule, 'method'>): boolean =>
  ['scram-sha-256', 'md5', 'password', 'trust'].includes(method);

/** PgBouncer has only the hash of a password, so it cannot answer a server that asks for the clear text. */
export const acceptsBouncer = (rule: Pick<AccessRule, 'method'>): boolean =>
  acceptsPassword(rule) && rule.method !== 'password';

/**
 * The rules that may decide a login, in their order. With all facts, that is exactly one. Undefined stands for the end of
 * the list, where PostgreSQL refuses.
 */
export function deciders<Rule extends AccessRule>(
  rules: readonly Rule[],
  login: RuleLogin,
  facts: RuleFacts = {},
): readonly (Rule | undefined)[] {
  const possible: Rule[] = [];
  for (const rule of rules) {
    const match = matches(rule, login, facts);
    if (match === true) return [...possible, rule];
    if (match === undefined) possible.push(rule);
  }
  return [...possible, undefined];
}

/** False only if the refusal is certain. */
export const mayAdmit = (
  rules: readonly AccessRule[],
  login: RuleLogin,
  admits: (rule: AccessRule) => boolean,
  facts?: RuleFacts,
): boolean => deciders(rules, login, facts).some((rule) => rule !== undefined && admits(rule));

export function matches(rule: AccessRule, login: RuleLogin, facts: RuleFacts = {}): Match {
  const names = concerns(rule, login, facts);
  if (names === false) return false;
  return allOf([
    names,
    matchesType(rule, login),
    login.isLocal || matchesAddress(rule, login.address, facts),
  ]);
}

/** Like `matches`, but only for the database and the role. */
export function concerns(rule: AccessRule, login: Omit<RuleLogin, 'address'>, facts: RuleFacts = {}): Match {
  const role = concernsRole(rule, login.user, facts);
  return role === false ? false : allOf([role, concernsDatabase(rule, login, facts)]);
}

export function concernsRole({ users }: AccessRule, role: string, facts: RuleFacts = {}): Match {
  return anyOf(users, (entry) => {
    if (entry.startsWith('+')) return isMember(role, entry.slice(1), facts);
    return entry === 'all' || isNamed(role, entry, facts);
  });
}

export function concernsDatabase(
  { databases }: AccessRule,
  { user, database }: Omit<RuleLogin, 'address'>,
  facts: RuleFacts = {},
): Match {
  return anyOf(databases, (entry) => {
    if (database === '') return entry.startsWith('@') ? undefined : entry === 'replication';
    if (entry === 'sameuser') return user === database;
    if (entry === 'samerole' || entry === 'samegroup') return isMember(user, database, facts);
    return entry === 'all' || (entry !== 'replication' && isNamed(database, entry, facts));
  });
}

/** Whether an entry of a list stands for names that it does not show. */
export const isIndirect = (entry: string): boolean => /^[+/@]|^same(user|role|group)$/.test(entry);

/** The roles among `all` that a rule certainly concerns. */
export function rolesAmong(rule: AccessRule, all: ReadonlySet<string>, facts: RuleFacts): readonly string[] {
  const isWide = rule.users.some((entry) => entry === 'all' || isIndirect(entry));
  const candidates = isWide ? all : new Set(rule.users.map(nameOf)).intersection(all);
  return [...candidates].filter((role) => concernsRole(rule, role, facts) === true);
}

const isMember = (role: string, group: string, facts: RuleFacts): Match =>
  role === group || facts.isMember?.(role, group);

function isNamed(name: string, entry: string, facts: RuleFacts): Match {
  if (entry.startsWith('/')) return facts.fits?.(name, entry);
  // pg_hba_file_rules shows the names in such a file, so only a typed rule has this.
  if (entry.startsWith('@')) return undefined;
  return entry === name || (entry.length === name.length + 1 && entry === literal(name));
}

export const allOf = (parts: readonly Match[]): Match =>
  parts.includes(false) ? false : parts.includes(undefined) ? undefined : true;

export function anyOf<T>(items: readonly T[], test: (item: T) => Match): Match {
  let result: Match = false;
  for (const item of items) {
    const match = test(item);
    if (match === true) return true;
    if (match === undefined) result = undefined;
  }
  return result;
}

/** The kinds of connection, as bits. */
export const [SOCKET, TLS, PLAIN, GSS] = [1, 2, 4, 8];

const KINDS = new Map([
  ['local', SOCKET],
  ['host', TLS | PLAIN | GSS],
  ['hostssl', TLS],
  ['hostnossl', PLAIN | GSS],
  ['hostgssenc', GSS],
  ['hostnogssenc', TLS | PLAIN],
]);

export const kindsOf = ({ type }: Pick<AccessRule, 'type'>): number => KINDS.get(type) ?? 0;

function matchesType(rule: AccessRule, { isLocal, usesTls }: RuleLogin): Match {
  const possible = isLocal ? SOCKET : usesTls === undefined ? TLS | PLAIN : usesTls ? TLS : PLAIN;
  const covered = kindsOf(rule) & possible;
  return covered === possible || (covered === 0 ? false : undefined);
}

export const EVERYWHERE: readonly Network[] = [
  { address: '0.0.0.0', netmask: '0.0.0.0' },
  { address: '::', netmask: '::' },
];

/** The networks that a rule covers. Undefined if it names a host, or depends on unknown interfaces. */
export function networksOf(
  { address, netmask }: AccessRule,
  { interfaces }: RuleFacts = {},
): readonly Network[] | undefined {
  if (address === 'all') return EVERYWHERE;
  if (address === 'samenet') return interfaces;
  if (address === 'samehost') return interfaces?.map((one) => wholeAddress(one.address));
  return isIP(address) !== 0 && isIP(netmask) === isIP(address) ? [{ address, netmask }] : undefined;
}

/** A network as numbers, which are quick to compare. */
export interface AddressSpan {
  readonly family: number;
  readonly base: bigint;
  readonly mask: bigint;
}

function spanOf({ address, netmask }: Network): AddressSpan {
  const mask = numberOf(netmask);
  return { family: isIP(address), base: numberOf(address) & mask, mask };
}

const spans = new WeakMap<AccessRule, readonly AddressSpan[] | undefined>();

export const spansOf = (rule: AccessRule): readonly AddressSpan[] | undefined =>
  spans.getOrInsertComputed(rule, () => networksOf(rule)?.map(spanOf));

/** One login meets many rules. */
let client = { address: '', family: 0, number: 0n };

export function matchesAddress(rule: AccessRule, address: string, facts: RuleFacts = {}): Match {
  if (rule.address === 'all') return true;
  if (address !== client.address)
    client = { address, family: isIP(address), number: isIP(address) === 0 ? 0n : numberOf(address) };
  const [own, { family, number }] = [spansOf(rule) ?? networksOf(rule, facts)?.map(spanOf), client];
  if (own === undefined || family === 0) return undefined;
  return own.some((span) => span.family === family && (number & span.mask) === span.base);
}
