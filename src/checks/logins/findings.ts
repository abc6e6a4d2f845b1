import { asNotice, type Finding } from '../../domain/checks/finding.js';
import { isSideEffect, type HostRefusals } from '../../domain/cluster/refused-roles.js';
import type { ProxyState, SeenProxy } from '../../domain/cluster/switchover.js';
import { groupsOf } from '../../domain/groups.js';
import { ofLogins } from '../../domain/problems/findings/logins.js';
import { unprefixed } from '../../domain/problems/findings/phrases.js';
import { roundedUp } from '../../domain/routing/pool-room.js';
import { shellWord } from '../../util/text/shell-word.js';
import { checkupOf, primaryNode, proxiesOf, valueOf, type Facts } from '../observe.js';

type Role = HostRefusals['roles'][number];
type Refuser = Pick<ProxyState, 'id' | 'refusals' | 'shutOut'> & Pick<SeenProxy, 'member'>;

const MOST_COMMANDS = 5;

export function refusedLoginFindings(facts: Facts): readonly Finding[] {
  const { md5Roles = [], unservedRoles = [] } = checkupOf(primaryNode(facts))?.server ?? {};
  const members = new Map(valueOf(facts.seen)?.map(({ id, member }) => [id, member]));
  const proxies = proxiesOf(facts).map((proxy) => ({ ...proxy, member: members.get(proxy.id) }));
  return [...refusedRoleFindings(proxies, md5Roles, unservedRoles), ...fullDatabases(facts)];
}

/** @param md5Roles quoted where SQL needs that */
export function refusedRoleFindings(
  proxies: readonly Refuser[],
  md5Roles: readonly string[],
  unservedRoles: readonly string[],
): readonly Finding[] {
  const all = proxies.flatMap((proxy) => rolesOf(proxy).map((role) => ({ host: proxy.id, role })));
  const unreported = unservedRoles.filter((name) => !all.some(({ role }) => role.name === name));
  return [
    ...unlisted(proxies, 'privileged'),
    ...unlisted(proxies, 'not-listed'),
    ...groupsOf(all, ({ role }) => [role.name, role.cause]).flatMap((group) => {
      const [{ role }] = group;
      const isMd5 = role.cause === 'other' && md5Roles.some((one) => unquoted(one) === role.name);
      const hosts = group.map(({ host }) => host);
      const found = unservable(role, hosts, isMd5);
      const isProblem = (isMd5 || isSideEffect(role)) && group.some((one) => one.role.isRecent);
      return found === undefined ? [] : weighedAs(found, isProblem);
    }),
    ...(unreported.length === 0 ? [] : [ofLogins('privileged-roles-unnamed', [], { roles: unreported })]),
  ];
}

/** A reserved name has a finding of its own. */
const rolesOf = ({ refusals, shutOut = [] }: Refuser): readonly Role[] =>
  refusals?.roles.filter(({ name }) => !shutOut.some((one) => one.name === name)) ?? [];

const unquoted = (name: string): string =>
  name.startsWith('"') ? name.slice(1, -1).replaceAll('""', '"') : name;

const weighedAs = (found: Finding, isProblem: boolean): Finding =>
  unprefixed(isProblem ? found : asNotice(found));

/** `pgcm roles` replaces a host's list. So one command has that list, and all roles with this cause. */
function unlisted(proxies: readonly Refuser[], cause: 'privileged' | 'not-listed'): readonly Finding[] {
  const concerned = proxies
    .map((proxy) => ({ proxy, roles: rolesOf(proxy).filter((role) => role.cause === cause) }))
    .filter(({ roles }) => roles.length > 0);
  return groupsOf(concerned, ({ roles }) => roles.map(({ name }) => name)).map((group) => {
    const roles = group[0].roles.map(({ name, through }) => ({ name, through }));
    const hosts = group.map(({ proxy }) => proxy.id);
    const commands = group.slice(0, MOST_COMMANDS).map(({ proxy: { id, member = id, refusals } }) => {
      const list = [...(refusals?.serves ?? []), ...roles.map(({ name }) => name)];
      const end = list.some((name) => name.startsWith('-')) ? ['--'] : [];
      return ['pgcm', 'roles', member, ...end, ...list].map(shellWord).join(' ');
    });
    const values = { roles, hosts, command: commands.join(' && ') };
    if (cause === 'not-listed') return weighedAs(ofLogins('role-left-list', hosts, values), false);
    const isRecent = group.some((one) => one.roles.some((role) => role.isRecent));
    return weighedAs(ofLogins('role-became-privileged', hosts, values), isRecent);
  });
}

/** Undefined if a host's list could serve the role. */
function unservable({ name, cause }: Role, hosts: readonly string[], isMd5: boolean): Finding | undefined {
  const values = { role: name, hosts };
  switch (cause) {
    case 'superuser':
      return ofLogins('role-became-system', hosts, { ...values, attribute: 'SUPERUSER' });
    case 'replication':
      return ofLogins('role-became-system', hosts, { ...values, attribute: 'REPLICATION' });
    case 'nologin':
      return ofLogins('role-lost-login', hosts, values);
    case 'expired':
      return ofLogins('role-has-expired', hosts, values);
    case 'other':
      return ofLogins('role-lost-password', hosts, { ...values, isMd5 });
    case 'privileged':
    case 'not-listed':
    case 'unknown':
      return undefined;
  }
}

/** Each member counts its own connections. */
function fullDatabases(facts: Facts): readonly Finding[] {
  return facts.nodes.flatMap((node) =>
    (checkupOf(node)?.server?.fullDatabases ?? []).map(({ name: database, limit }) =>
      ofLogins('database-at-limit', node.name, { database, limit, advised: roundedUp(limit * 1.2, 10) }),
    ),
  );
}
