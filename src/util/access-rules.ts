import { BlockList, isIP } from 'node:net';
import type { AccessRule, RemoteLogin } from '../domain/checks/checkup.js';

/** Undefined means that the answer depends on something unknown, such as a group, a host name or the use of TLS. */
export type Match = boolean | undefined;

/** Whether a rule of pg_hba.conf applies to a login over TCP. */
export function matches(rule: AccessRule, login: RemoteLogin, usesTls?: boolean): Match {
  return all([matchesType(rule, usesTls), concerns(rule, login), matchesAddress(rule, login)]);
}

/** Like `matches`, but only for the database and the role. */
export function concerns(rule: AccessRule, login: RemoteLogin): Match {
  return all([matchesDatabase(rule, login), matchesUser(rule, login)]);
}

function all(parts: readonly Match[]): Match {
  return parts.includes(false) ? false : parts.includes(undefined) ? undefined : true;
}

function matchesType({ type }: AccessRule, usesTls: Match): Match {
  if (usesTls !== undefined && ['hostssl', 'hostnossl'].includes(type))
    return usesTls === (type === 'hostssl');
  return type === 'local' ? false : type === 'host' || undefined;
}

function matchesDatabase({ databases }: AccessRule, { user, database }: RemoteLogin): Match {
  if (database === '') return databases.includes('replication');
  const own = ['all', database, ...(user === database ? ['sameuser'] : [])];
  return matchesName(databases, own, /^(samerole|samegroup)$|^\//);
}

function matchesUser({ users }: AccessRule, { user }: RemoteLogin): Match {
  return matchesName(users, ['all', user], /^[+/]/);
}

function matchesName(listed: readonly string[], own: readonly string[], indirect: RegExp): Match {
  if (listed.some((name) => own.includes(name))) return true;
  return listed.some((name) => indirect.test(name)) ? undefined : false;
}

function matchesAddress({ address, netmask }: AccessRule, login: RemoteLogin): Match {
  if (address === 'all') return true;
  const version = isIP(address);
  if (version === 0 || isIP(netmask) !== version || isIP(login.address) === 0) return undefined;
  if (isIP(login.address) !== version) return false;
  const family = version === 4 ? 'ipv4' : 'ipv6';
  const ones = netmask
    .split(/[.:]/)
    .map((part) => Number.parseInt(part || '0', version === 4 ? 10 : 16).toString(2));
  const subnet = new BlockList();
  subnet.addSubnet(address, ones.join('').replaceAll('0', '').length, family);
  return subnet.check(login.address, family);
}
