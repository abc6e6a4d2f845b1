import { escapeIdentifier as quoteName } from 'pg';
import { roleNamesIn, withRoleNames } from '../../../domain/cluster/host-logins.js';
import { rolesOfService, secondLoginOf } from '../../../domain/cluster/services.js';
import { contains, netmaskOf, wholeAddress } from '../../../util/net/networks.js';

/**
 * The rules of a service among those of `pgcm config`. They are known by their list of roles. A network has a prefix
 * length, and a host of the cluster has a netmask:
 *
 *     hostssl shop shop_owner,shop_app,shop_reader 10.1.0.0/16 scram-sha-256
 *     hostssl shop shop_owner,shop_app,shop_reader 10.0.0.4 255.255.255.255 scram-sha-256
 *     host all shop_owner,shop_app,shop_reader all reject
 *
 * Without a network, the only rule rejects the roles in the databases that are open to every role.
 */
const SERVICE_RULE =
  /^host(?:ssl)? .+? (?<roles>(?<name>[\w-]+)_owner,\k<name>_app,\k<name>_reader(?:,\S+)?) (?:all reject|(?<network>\S+\/\d+) scram-sha-256|(?<host>\S+) \S+ scram-sha-256)$/;

const partsOf = (rule: string): Partial<Record<string, string>> => SERVICE_RULE.exec(rule)?.groups ?? {};

const partsIn = (rules: readonly string[], name: string, part: string): readonly string[] =>
  rules.map(partsOf).flatMap((parts) => (parts['name'] === name ? (parts[part] ?? []) : []));

export const networksOfService = (rules: readonly string[], name: string): readonly string[] =>
  partsIn(rules, name, 'network');

/** The services that are limited to networks. */
export const limitedServices = (rules: readonly string[]): readonly string[] => [
  ...new Set(rules.map(partsOf).flatMap(({ name = [], network }) => (network === undefined ? [] : name))),
];

const token = (name: string): string =>
  /^[a-z_][\w-]*$/.test(name) && !/^(all|same(user|role|group)|replication)$/.test(name)
    ? name
    : quoteName(name);

/** A rule with these names in its list of roles can match a role that it does not name. */
const WIDE_ROLE = /^(all$|"?[+/@])/;

/** Before the first rule that could hide the service's own, but after the administrator's refusals of an address up to there. */
function firstPlace(rules: readonly string[], name: string): number {
  const blocksAddress = (rule: string): boolean =>
    /\sreject\s*(#.*)?$/.test(rule) && !/(\sall|\/0)\s+reject\b/.test(rule);
  const couldHide = (rule: string): boolean =>
    !blocksAddress(rule) && roleNamesIn(rule).some((role) => WIDE_ROLE.test(role) || role.includes(name));
  const end = rules.findIndex((rule) => partsOf(rule)['name'] === undefined && couldHide(rule));
  return rules.slice(0, end < 0 ? undefined : end).findLastIndex(blocksAddress) + 1;
}

/** Existing rules keep their place. */
function replaced(rules: readonly string[], name: string, own: readonly string[]): readonly string[] {
  const isOwn = (rule: string): boolean => partsOf(rule)['name'] === name;
  const place = rules.some(isOwn) ? rules.findIndex(isOwn) : firstPlace(rules, name);
  return rules.filter((rule) => !isOwn(rule)).toSpliced(place, 0, ...own);
}

const rolesIn = (rules: readonly string[], name: string): string =>
  partsIn(rules, name, 'roles')[0] ?? rolesOfService(name).join();

/** Keeps the roles of a service out of these databases. */
export function withClosedDatabases(
  rules: readonly string[],
  name: string,
  databases: readonly string[],
): readonly string[] {
  const names = databases.filter((one) => one !== name && /^\P{Cc}+$/u.test(one)).map(token);
  if (names.length === 0 || networksOfService(rules, name).length > 0) return rules;
  return replaced(rules, name, [`host ${names.join()} ${rolesIn(rules, name)} all reject`]);
}

function isWithin(network: string, host: string): boolean {
  const [address = '', bits] = network.split('/');
  return contains({ address, netmask: netmaskOf(address, Number(bits)) }, host);
}

/** PostgreSQL sees the address of PgBouncer, so the hosts outside of the networks need rules too. */
function hostRules(lead: string, networks: readonly string[], hosts: readonly string[]): readonly string[] {
  return [...new Set(hosts)]
    .filter((host) => !networks.some((network) => isWithin(network, host)))
    .sort()
    .map((host) => `${lead} ${host} ${wholeAddress(host).netmask} scram-sha-256`);
}

/**
 * Admits the roles of a service only to its database, and only from these networks and the cluster's hosts.
 * @param secondLogins those that exist. The present rules lack one if the service had none during its rotation.
 */
export function withNetworks(
  rules: readonly string[],
  name: string,
  networks: readonly string[],
  hosts: readonly string[],
  secondLogins: readonly string[] = [],
): readonly string[] {
  const own = rolesOfService(name).map(secondLoginOf);
  const further = own.filter((login) => secondLogins.includes(login));
  const roles = [...new Set([...rolesIn(rules, name).split(','), ...further])].join();
  const lead = `hostssl ${name} ${roles}`;
  return replaced(rules, name, [
    ...networks.map((network) => `${lead} ${network} scram-sha-256`),
    ...hostRules(lead, networks, [...partsIn(rules, name, 'host'), ...hosts]),
    `host all ${roles} all reject`,
  ]);
}

/**
 * Lets the limited services admit these hosts. It touches only the rules for hosts.
 * @param areAll whether the cluster has no other hosts. Otherwise one that is down keeps its rules.
 */
export function withClusterHosts(
  rules: readonly string[],
  hosts: readonly string[],
  areAll: boolean,
): readonly string[] {
  return limitedServices(rules).reduce((before, name) => {
    const isOwn = (part: string) => (rule: string) =>
      partsOf(rule)['name'] === name && partsOf(rule)[part] !== undefined;
    const all = [...(areAll ? [] : partsIn(before, name, 'host')), ...hosts];
    const lead = `hostssl ${name} ${rolesIn(before, name)}`;
    const wanted = hostRules(lead, networksOfService(before, name), all);
    const rest = before.filter((rule) => !isOwn('host')(rule));
    const isSame = wanted.join() === before.filter(isOwn('host')).sort().join();
    return isSame ? before : rest.toSpliced(rest.findLastIndex(isOwn('network')) + 1, 0, ...wanted);
  }, rules);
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
