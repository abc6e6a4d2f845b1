import { hostAndPort, type Address } from '../address.js';
import type { ReplicaFallback, RouteView, ViewedMember } from './route-view.js';

export interface UriOptions {
  readonly role: 'primary' | 'replica';
  /** For the role `replica`: whether clients may use the primary while no standby answers. */
  readonly fallback: ReplicaFallback;
  readonly port: number;
  /** If this is empty, libpq uses its default user. */
  readonly user: string;
  readonly database: string;
}

/** libpq's connect_timeout, in seconds. By default, libpq can wait for minutes on a host that is down. */
const CONNECT_TIMEOUT = 3;

/**
 * A URI for libpq that stays valid when the primary moves. It lists all members, and libpq connects to the first one of
 * the requested kind (primary or replica). Healthy members of that kind come first, so that libpq finds one quickly.
 */
export function connectionUri(view: RouteView, options: UriOptions): string {
  const { role, port, user, database } = options;
  const hosts = hostsOf(view, role).map((host) => hostAndPort(host, port));
  const target =
    role === 'primary' ? 'read-write' : options.fallback === 'none' ? 'standby' : 'prefer-standby';
  const who = user === '' ? '' : `${encode(user)}@`;
  const path = database === '' ? '' : encode(database);
  return `postgresql://${who}${hosts.join(',')}/${path}?target_session_attrs=${target}&connect_timeout=${CONNECT_TIMEOUT}`;
}

export interface EndpointUriOptions extends Pick<UriOptions, 'port' | 'user' | 'database'> {
  readonly host: string;
}

/** A URI for one PgBouncer. */
export function endpointUri({ host, port, user, database }: EndpointUriOptions): string {
  const who = user === '' ? '' : `${encode(user)}@`;
  return `postgresql://${who}${hostAndPort(host.includes(':') ? host : encode(host), port)}/${encode(database)}`;
}

function hostsOf(view: RouteView, role: UriOptions['role']): readonly Address[] {
  const { host, members } = view;
  const rank = (member: ViewedMember): number => {
    const isPrimary = member.address === host;
    if (role === 'primary') return isPrimary ? 0 : member === view.sync ? 1 : member.healthy ? 2 : 3;
    return isPrimary ? 1 : member.healthy ? 0 : 2;
  };
  const known = members.some(({ address }) => address === host) ? [] : [host];
  const ordered = [...members].sort((one, other) => rank(one) - rank(other)).map(({ address }) => address);
  const all = role === 'primary' ? [...known, ...ordered] : [...ordered, ...known];
  return [...new Set(all)];
}

/** Percent-encodes every special character. libpq understands no other encoding. */
function encode(text: string): string {
  return encodeURIComponent(text).replace(
    /[!'()*]/g,
    (one) => `%${one.charCodeAt(0).toString(16).toUpperCase()}`,
  );
}
