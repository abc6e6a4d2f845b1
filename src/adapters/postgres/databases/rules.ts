import { escapeIdentifier as quoteName } from 'pg';
import type { AccessRule } from '../../../domain/checks/checkup.js';
import { withRoleNames } from '../../../domain/cluster/host-logins.js';
import { rolesOfService, secondLoginOf } from '../../../domain/cluster/services.js';
import { wholeAddress } from '../../../util/net/networks.js';
import { conflicts, covers, dissenters, isEverywhere, isFallback } from '../../../util/rules/compare.js';
import {
  acceptsPassword,
  concernsDatabase,
  concernsRole,
  matchesAddress,
} from '../../../util/rules/evaluate.js';
import { readRule, type TypedRule } from '../../../util/rules/parse.js';
import { belongsBefore, withRule } from '../../../util/rules/place.js';

/**
 * The rules of a service among those of `pgcm config`. They are known by their list of roles, and their parts by their
 * spelling, because a comment would get a rule encrypted. With `--network`:
 *
 *     hostssl shop shop_owner,shop_app,shop_reader 10.1.0.0/16 scram-sha-256               network
 *     hostssl shop shop_owner,shop_app,shop_reader 10.0.0.4 255.255.255.255 scram-sha-256  host
 *     host all shop_owner,shop_app,shop_reader all reject                                  end
 *
 * A rule cannot say "all databases but one". So without a network, the end must follow what the general rules say about
 * the service's own database: a `base` for each such rule in the primary's own file, and a `copy` for each later one here.
 *
 *     host "shop" shop_owner,shop_app,shop_reader 10.9.0.0 255.255.0.0 "reject"            copy
 *     hostssl "shop" shop_owner,shop_app,shop_reader all scram-sha-256                     base
 *     host all shop_owner,shop_app,shop_reader all reject                                  end
 *
 * Release 0.7.0 wrote only an end, which listed the databases that existed.
 */
type Part = 'network' | 'host' | 'copy' | 'base' | 'end';

const ROLES = /^([\w-]+)_owner,\1_app,\1_reader(?:,\S+)?$/;

const parts = new WeakMap<TypedRule, { readonly name: string; readonly part: Part } | undefined>();

export const serviceOf = (rule: TypedRule): { readonly name: string; readonly part: Part } | undefined =>
  parts.getOrInsertComputed(rule, ({ type, fields: [, database, roles = '', ...rest] }) => {
    const [name, tail] = [ROLES.exec(roles)?.[1], rest.join(' ')];
    if (name === undefined || !type.startsWith('host')) return undefined;
    if (database === `"${name}"`) return { name, part: tail.endsWith('"') ? 'copy' : 'base' };
    if (database !== name)
      return type === 'host' && tail === 'all reject' ? { name, part: 'end' } : undefined;
    if (/^\S+\/\d+ scram-sha-256$/.test(tail)) return { name, part: 'network' };
    return /^\S+ \S+ scram-sha-256$/.test(tail) ? { name, part: 'host' } : undefined;
  });

const isOf = (name: string, part?: Part) => (rule: TypedRule) =>
  serviceOf(rule)?.name === name && (part === undefined || serviceOf(rule)?.part === part);

const servicesWith = (rules: readonly TypedRule[], part: Part): ReadonlySet<string> =>
  new Set(rules.map(serviceOf).flatMap((one) => (one?.part === part ? one.name : [])));

const read = (rules: readonly string[]): readonly TypedRule[] => rules.map(readRule);

const textsOf = (rules: readonly TypedRule[]): readonly string[] => rules.map(({ text }) => text);

export const hasRules = (rules: readonly string[], name: string): boolean => read(rules).some(isOf(name));

export const networksOfService = (rules: readonly string[], name: string): readonly string[] =>
  read(rules)
    .filter(isOf(name, 'network'))
    .map(({ fields }) => fields[3] ?? '');

/** The services that are limited to networks. */
export const limitedServices = (rules: readonly string[]): readonly string[] => [
  ...servicesWith(read(rules), 'network'),
];

const token = (name: string): string =>
  /^[a-z_][\w-]*$/.test(name) && !/^(all|same(user|role|group)|replication)$/.test(name)
    ? name
    : quoteName(name);

/** @param secondLogins those that exist. The present rules lack one if the service had none during its rotation. */
function rolesIn(own: readonly TypedRule[], name: string, secondLogins: readonly string[] = []): string {
  const further = rolesOfService(name)
    .map(secondLoginOf)
    .filter((login) => secondLogins.includes(login));
  return [...new Set([...(own[0]?.fields[2]?.split(',') ?? rolesOfService(name)), ...further])].join();
}

const endOf = (roles: string): TypedRule => readRule(`host all ${roles} all reject`);

/** Like `belongsBefore`. The refusal of a network precedes all permits of a service, because its networks and hosts change. */
export function belongsBeforeService(rule: TypedRule, own: TypedRule): boolean {
  if (rule.method !== 'reject') return belongsBefore(rule, own);
  return isEverywhere(rule)
    ? conflicts(rule, own) && !isFallback(rule, own)
    : conflicts({ ...rule, address: 'all' }, own);
}

const isForAll = ({ users }: TypedRule): boolean => users.includes('all');

/** The administrator's refusal of an address or of some roles, unlike one of everybody else. */
const isBan = (rule: TypedRule): boolean =>
  rule.method === 'reject' && (!isEverywhere(rule) || (!isForAll(rule) && serviceOf(rule) === undefined));

const couldHide = (rule: TypedRule, own: readonly TypedRule[]): boolean =>
  serviceOf(rule) === undefined && !isBan(rule) && own.some((one) => conflicts(rule, one));

/** Before the first rule that could hide the service's own, but after the bans up to there. */
function firstPlace(rules: readonly TypedRule[], own: readonly TypedRule[]): number {
  const end = rules.findIndex((rule) => couldHide(rule, own));
  return rules.slice(0, end < 0 ? undefined : end).findLastIndex(isBan) + 1;
}

/** PostgreSQL sees the address of PgBouncer, so the hosts outside of the networks need rules too. */
function hostRules(lead: string, networks: readonly TypedRule[], hosts: readonly string[]): TypedRule[] {
  return [...new Set(hosts)]
    .filter((host) => !networks.some((network) => matchesAddress(network, host)))
    .sort()
    .map((host) => readRule(`${lead} ${host} ${wholeAddress(host).netmask} scram-sha-256`));
}

/** Admits the roles of a service only to its database, and only from these networks and the cluster's hosts. */
export function withNetworks(
  texts: readonly string[],
  name: string,
  networks: readonly string[],
  hosts: readonly string[],
  secondLogins: readonly string[] = [],
): readonly string[] {
  const rules = read(texts);
  const [own, rest] = [rules.filter(isOf(name)), rules.filter((rule) => !isOf(name)(rule))];
  const roles = rolesIn(own, name, secondLogins);
  const lead = `hostssl ${name} ${roles}`;
  const wanted = networks.map((network) => readRule(`${lead} ${network} scram-sha-256`));
  const known = own.filter(isOf(name, 'host')).map(({ address }) => address);
  const permits = [...wanted, ...hostRules(lead, wanted, [...known, ...hosts])];
  const end = endOf(roles);
  const block = [...permits, end];
  if (own.length === 0) return textsOf(rest.toSpliced(firstPlace(rest, block), 0, ...block));
  if (own.some(isOf(name, 'base'))) {
    // The old rules stood behind the administrator's exceptions, but also behind a refusal of everybody else.
    const place = rules.findIndex((rule) => own.includes(rule) || (isForAll(rule) && couldHide(rule, block)));
    return textsOf(rest.toSpliced(place, 0, ...block));
  }
  // The administrator's exceptions stay before the permits, or before the end.
  const placeOf = (last: TypedRule | undefined): number =>
    rules.slice(0, last && rules.indexOf(last)).filter((rule) => !isOf(name)(rule)).length;
  return textsOf(
    rest.toSpliced(placeOf(own.at(-1)), 0, end).toSpliced(placeOf(own.at(-2) ?? own[0]), 0, ...permits),
  );
}

/**
 * Lets the limited services admit these hosts. It touches only the rules for hosts.
 * @param areAll whether the cluster has no other hosts. Otherwise one that is down keeps its rules.
 */
export function withClusterHosts(
  texts: readonly string[],
  hosts: readonly string[],
  areAll: boolean,
): readonly string[] {
  let rules = read(texts);
  for (const [name, own] of Map.groupBy(rules, (rule) => serviceOf(rule)?.name ?? '')) {
    const [networks, present] = [own.filter(isOf(name, 'network')), own.filter(isOf(name, 'host'))];
    if (networks.length === 0) continue;
    const all = [...(areAll ? [] : present.map(({ address }) => address)), ...hosts];
    const wanted = hostRules(`hostssl ${name} ${rolesIn(own, name)}`, networks, all);
    if (textsOf(wanted).toSorted().join() === textsOf(present).toSorted().join()) continue;
    const last = rules.findLastIndex((rule) => networks.includes(rule) || present.includes(rule));
    rules = [
      ...rules.slice(0, last + 1).filter((rule) => !present.includes(rule)),
      ...wanted,
      ...rules.slice(last + 1),
    ];
  }
  return textsOf(rules);
}

/** A new role is in no group, and a pattern is not meant for it. */
export const AS_NEW_ROLE = { isMember: (): boolean => false, fits: (): boolean => false };

/** Whether a rule for TCP concerns each role of a service in its own database. */
export function concernsService(rule: AccessRule, name: string): readonly boolean[] {
  // A refusal counts in case of doubt.
  const isInDatabase = (user: string): boolean =>
    concernsDatabase(rule, { user, database: name }, { isMember: AS_NEW_ROLE.isMember }) ??
    !acceptsPassword(rule);
  return rolesOfService(name).map(
    (user) => rule.type !== 'local' && concernsRole(rule, user, AS_NEW_ROLE) === true && isInDatabase(user),
  );
}

/** What the general rules say about a service's database, without the permits that `later` makes needless. */
function narrowedTo(
  general: readonly AccessRule[],
  { name, roles, mark }: Readonly<Record<'name' | 'roles' | 'mark', string>>,
  later: readonly TypedRule[],
): readonly TypedRule[] {
  return general
    .filter((rule) => concernsService(rule, name).every(Boolean))
    .reduceRight((kept, { type, address, netmask, method }) => {
      const origin = /^[\w.:-]+$/.test(address) ? `${address} ${netmask}`.trim() : quoteName(address);
      const outcome = acceptsPassword({ method }) ? 'scram-sha-256' : 'reject';
      const rule = readRule(`${type} "${name}" ${roles} ${origin} ${mark}${outcome}${mark}`);
      return dissenters(rule, kept)?.length === 0 ? kept : [rule, ...kept];
    }, later);
}

/**
 * Keeps the roles of a service in its database, where the general rules decide. `withGeneralRules` must follow.
 * @param ofPrimary the rules in the primary's own file
 */
export function withConfinement(
  texts: readonly string[],
  name: string,
  ofPrimary: readonly AccessRule[],
  secondLogins: readonly string[] = [],
): readonly string[] {
  const rules = read(texts);
  const roles = rolesIn(rules.filter(isOf(name)), name, secondLogins);
  const end = endOf(roles);
  const found = narrowedTo(ofPrimary, { name, roles, mark: '' }, [end]).slice(0, -1);
  const base = found.filter((rule, at) => !found.slice(0, at).some((earlier) => covers(earlier, rule)));
  // Release 0.7.0 does not know a permit for `all` as part of a service. Its --network replaces the others, and so precedes that one.
  const isLast = (rule: TypedRule): number => Number(rule.address === 'all' && base.every(acceptsPassword));
  const own =
    base.length > 0
      ? base.toSorted((a, b) => isLast(a) - isLast(b))
      : [readRule(`host "${name}" ${roles} all reject`)];
  const place = rules.findIndex(isOf(name));
  const rest = rules.filter((rule) => !isOf(name)(rule));
  return textsOf(rest.toSpliced(place < 0 ? rest.length : place, 0, ...own, end));
}

/** The rules that `withGeneralRules` places by itself. */
export function floatingIn(rules: readonly TypedRule[]): (rule: TypedRule) => boolean {
  const names = servicesWith(rules, 'base').intersection(servicesWith(rules, 'end'));
  const floating = names.difference(servicesWith(rules, 'network'));
  return (rule) => floating.has(serviceOf(rule)?.name ?? '');
}

/**
 * Puts the rules of the services without a network last, so that those of the administrator decide first. But they precede
 * a permit for all roles, which would open other databases. They then repeat what that and the later rules say.
 */
export function withGeneralRules(texts: readonly string[]): readonly string[] {
  const all = read(texts);
  const isFloating = floatingIn(all);
  const others = all.filter((rule) => !isFloating(rule));
  const opens = (rule: TypedRule): boolean =>
    isForAll(rule) &&
    rule.method !== 'reject' &&
    rule.type !== 'local' &&
    rule.databases.some((entry) => entry !== 'replication');
  const place = others.some(opens) ? others.findIndex(opens) : others.length;
  const later = others.slice(place);
  const blocks = [...Map.groupBy(all.filter(isFloating), (rule) => serviceOf(rule)?.name ?? '')].flatMap(
    ([name, own]) => {
      const fixed = [...own.filter(isOf(name, 'base')), ...own.filter(isOf(name, 'end'))];
      return narrowedTo(later.filter(isForAll), { name, roles: rolesIn(fixed, name), mark: '"' }, fixed);
    },
  );
  // A rule for single roles or for a group is not repeated, so it moves up instead.
  const own = new Set(blocks);
  const placed = later.reduce<readonly TypedRule[]>(
    (rules, rule) => {
      const found = withRule(rules, rule, (one) => !isForAll(rule) && own.has(one) && conflicts(rule, one));
      return 'rules' in found ? found.rules : [...rules, rule];
    },
    [...others.slice(0, place), ...blocks],
  );
  return textsOf(placed);
}

/** Extends each rule that names the role `from` to the role `to`. */
export function withSecondLogin(rules: readonly string[], from: string, to: string): readonly string[] {
  const names = (all: readonly string[], role: string): boolean =>
    all.includes(token(role)) || all.includes(quoteName(role)) || (/^\w+$/.test(role) && all.includes(role));
  return rules.map((rule) =>
    withRoleNames(rule, (field, all) =>
      names(all, from) && !names(all, to) ? `${field},${token(to)}` : field,
    ),
  );
}
