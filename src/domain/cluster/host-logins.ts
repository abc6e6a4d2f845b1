import type { HostKind } from './hosts.js';

/**
 * The group of all hosts' roles. It has their privileges. In a cluster of release 0.6.0 or earlier, it is also the login
 * that all hosts share. That login must end, because a member of a role can set that role's password.
 */
export const PROXY_ROLE = 'pgcm_proxy';

/** The name of a host's own role. PostgreSQL reads this pattern too. Such a name needs no quotes. */
export const HOST_ROLE = /^pgcm_host_[a-z0-9_]{1,36}_[0-9a-f]{16}$/;

/** In a host's list, this stands for every role that is not privileged. */
export const ORDINARY = '*';

export const MOST_SERVED = 200;

/** How a host's proxy logs in to PostgreSQL, and whose password hashes it gets there. */
export interface HostLogin {
  readonly kind: HostKind;
  /** The common name of an application host's certificate, or the name of a database host. */
  readonly identity: string;
  readonly role: string;
  /** The roles that the host's PgBouncers serve. */
  readonly serves: readonly string[];
  /** The SCRAM hash of the role's password. Without it, the role does not exist. */
  readonly hash?: string | undefined;
  /** `shared` until the host has confirmed that it no longer needs the shared login. */
  readonly state: 'shared' | 'own' | 'left';
  /** Where the primary has last seen the host's proxy. Kept only while a service is limited to networks. */
  readonly address?: string | undefined;
}

export interface HostLogins {
  readonly hosts: readonly HostLogin[];
  /** Whether the shared login has ended for good. */
  readonly isSharedClosed: boolean;
}

/** The part of a host's role that comes from its name. */
export const hostLabelOf = (name: string): string => name.toLowerCase().replace(/\W/g, '_').slice(0, 36);

export const hostLabelIn = (role: string): string => role.slice('pgcm_host_'.length, role.lastIndexOf('_'));

/** What the hosts of a lost cluster have served, by `hostLabelOf`. A cluster from its backups has this if any was restricted. */
export type HostLists = readonly { readonly host: string; readonly serves: readonly string[] }[];

/** The list of a host for which nobody has named one. A stranger may replace a restricted application host. */
export function firstList(kind: HostKind, name: string, inherited: HostLists | undefined): readonly string[] {
  const old = inherited?.find(({ host }) => host === hostLabelOf(name));
  return old?.serves ?? (inherited !== undefined && kind === 'app' ? [] : [ORDINARY]);
}

export const isServed = (serves: readonly string[], role: string, isPrivileged: boolean): boolean =>
  (role !== ORDINARY && serves.includes(role)) || (!isPrivileged && serves.includes(ORDINARY));

/** Why a list of roles is invalid, or undefined. */
export function whyNotServable(serves: readonly string[]): string | undefined {
  if (serves.length > MOST_SERVED) return `a host's list has at most ${MOST_SERVED} roles`;
  const wrong = serves.find((role) => !/^\P{Cc}+$/u.test(role) || new TextEncoder().encode(role).length > 63);
  return wrong === undefined ? undefined : `${JSON.stringify(wrong)} is not the name of a role`;
}

const FIELD = String.raw`(?:"[^"\n]*"|,[ \t]*|[^\s",#])+`;
const NAME = /(?:"[^"]*"|[^\s",])+/g;
const RULE = new RegExp(String.raw`^([ \t]*host\w*[ \t]+${FIELD}[ \t]+)(${FIELD})`, 'gm');

/** Extends each rule of pg_hba.conf that names the group to its members. The rule still covers the group itself. */
export function withHostRoles(rules: string): string {
  const extend = (name: string): string =>
    name.replaceAll('"', '') === PROXY_ROLE ? `+${PROXY_ROLE}` : name;
  return withRoleNames(rules, (field) => field.replace(NAME, extend));
}

/** The names in the field for the roles of each rule for TCP, with their quotes. */
export const roleNamesIn = (rules: string): readonly string[] =>
  [...rules.matchAll(RULE)].flatMap(([, , field = '']) => field.match(NAME) ?? []);

/** Changes the field for the roles in each rule for TCP. `names` keep their quotes. */
export function withRoleNames(
  rules: string,
  change: (field: string, names: readonly string[]) => string,
): string {
  return rules.replace(
    RULE,
    (_rule, start: string, field: string) => start + change(field, field.match(NAME) ?? []),
  );
}
