import { BlockList, isIPv6 } from 'node:net';
import { canonicalHost, misreadHost, parseAddress, quote } from '../domain/address.js';
import { describeError } from '../domain/errors.js';
import { text, type Kind, checkedText } from './kinds.js';

/** Creates an option type (`Kind`) for an address, a network or a URL. The value is validated, but not normalised. */
function addressKind(
  label: string,
  refusal: (value: string) => string | undefined,
  empty: 'allowed' | 'refused' = 'refused',
): Kind<string> {
  return checkedText(label, (value) => {
    const line = text({ empty }).read(value);
    return line.ok ? refusal(value) : line.why;
  });
}

/** A host and a port, such as `pg01:8080`, `10.0.0.1:8080` or `[2001:db8::1]:8080`. */
export function hostPort(): Kind<string> {
  return addressKind('HOST:PORT', (value) => refusedHostPort(value, { host: 'needed', lowestPort: 1 }));
}

/**
 * An address to listen on. Like hostPort(), but the host is optional: `:8080` means all addresses of this machine. With
 * port 0 the kernel chooses a port.
 */
export function bindAddress(): Kind<string> {
  return addressKind('[HOST]:PORT', (value) => refusedHostPort(value, { host: 'optional', lowestPort: 0 }));
}

/**
 * The address to serve HTTP on, such as `127.0.0.1`, `10.0.0.1:9100` or `[::1]:9100`. `off` disables HTTP. `:9100`
 * means all addresses of this machine. With port 0 the kernel chooses a port.
 */
export function httpAddress(): Kind<string> {
  return addressKind('HOST[:PORT]|off', (value) => {
    if (value === 'off' || isIPv6(value)) return undefined;
    if (/^[1-9]\d*$/.test(value))
      return `${quote(value)} is only a port: write 127.0.0.1:${value}, or :${value} for all addresses of this machine`;
    if (/^(off|false|no|none|disabled?)$/i.test(value)) return `${quote(value)}: to serve no HTTP, write off`;
    const withPort = /:[^\]]*$/.test(value) ? value : `${value}:0`;
    return refusedHostPort(withPort, { host: 'optional', lowestPort: 0 })?.replace(quote(withPort), () =>
      quote(value),
    );
  });
}

interface HostPortRules {
  readonly host: 'needed' | 'optional';
  readonly lowestPort: 0 | 1;
}

function refusedHostPort(value: string, { host, lowestPort }: HostPortRules): string | undefined {
  if (isIPv6(value)) return `${quote(value)}: write an IPv6 address with brackets and a port: [::1]:8080`;
  const parts = /^(.*):(\d{1,5})$/.exec(value);
  if (!parts) return `${quote(value)} is not HOST:PORT, for example pg01:8080`;
  const [, name = '', digits = ''] = parts;
  const number = Number(digits);
  if (number < lowestPort || number > 65_535)
    return `${quote(value)}: the port is not between ${lowestPort} and 65535`;
  if (name === '')
    return host === 'optional' ? undefined : `${quote(value)}: the host is missing before the port`;
  const bracketed = /^\[(.*)\]$/.exec(name);
  if (bracketed)
    return isIPv6(bracketed[1] ?? '')
      ? undefined
      : `${quote(value)}: the text in brackets is not an IPv6 address`;
  return /^[\w.-]+$/.test(name)
    ? refusedHost(name, value)
    : `${quote(value)}: the text before the port is neither a host name nor an address`;
}

function refusedHost(host: string, value: string): string | undefined {
  const why = misreadHost(host);
  return why && `${quote(value)}: ${why}`;
}

/** A host, as the program that gets the value understands it. Only an address that would be misread is refused. */
export function hostText(empty: 'allowed' | 'refused'): Kind<string> {
  return addressKind('HOST', (value) => refusedHost(value.replace(/:\d+$/, ''), value), empty);
}

/** A host name without a port. */
export function hostName(): Kind<string> {
  return addressKind('NAME', (value) =>
    /^[\w-]+(\.[\w-]+)*$/.test(value)
      ? undefined
      : `${quote(value)} is not a host name: write it without http:// and without a port, such as db.example.com`,
  );
}

/** The URL of an etcd server, such as `https://etcd1:2379`. Without a scheme, http is used. */
export function etcdEndpoint(): Kind<string> {
  return addressKind('URL', (value) =>
    refusedUrl(/^[a-z][a-z0-9+.-]*:\/\//i.test(value) ? value : `http://${value}`, value, 'etcd', 2_379),
  );
}

/** A URL with an explicit port, such as `http://10.0.0.1:8008`. */
export function patroniUrl(): Kind<string> {
  return addressKind('URL', (value) => {
    const why = refusedUrl(value, value, 'patroni', 8_008);
    if (why !== undefined || /:\d+\/?$/.test(value)) return why;
    return `${quote(value)} has no port: write ${value.replace(/\/$/, '')}:8008`;
  });
}

/** Returns why `url` is invalid, or undefined if it is valid. Messages quote `value`, the text as the user wrote it. */
function refusedUrl(url: string, value: string, whose: string, usualPort: number): string | undefined {
  // Leave the URL out of the message, because the text before the @ may contain a password.
  if (url.includes('@')) return `a URL must not contain a user: use ${whose}-user and ${whose}-password-file`;
  if (!URL.canParse(url)) return `${quote(value)} is not a URL such as http://127.0.0.1:${usualPort}`;
  const { protocol, hostname, pathname, search, hash } = new URL(url);
  if (protocol !== 'http:' && protocol !== 'https:') return `${quote(value)} is neither http nor https`;
  if (pathname !== '/' || search !== '' || hash !== '')
    return `${quote(value)}: write only the scheme, the host and the port`;
  if (!/^[\w.-]+$|^\[/.test(hostname)) return `${quote(value)} is not one host name or address`;
  // `hostname` will not do, because the URL parser has already misread it.
  return refusedHost(/\/\/([^:/]*)/.exec(url)?.[1] ?? '', value);
}

/** A network such as `10.0.0.0/24` or `2001:db8::/64`, or a single IP address. */
export function network(): Kind<string> {
  return addressKind('NETWORK', (value) => {
    try {
      allowedBy([value]);
      return undefined;
    } catch {
      return `${quote(value)} is neither an IP address nor a network such as 10.0.0.0/24`;
    }
  });
}

/** Gives each IPv6 address one spelling, so that texts can be compared. */
export function withCanonicalHost(kind: Kind<string>): Kind<string> {
  return {
    ...kind,
    read: (value) => kind.read(canonicalHost(value)),
    readToml: (value) => kind.readToml(typeof value === 'string' ? canonicalHost(value) : value),
  };
}

/** An IP address that a host can have, or nothing. */
export function optionalAddress(): Kind<string> {
  return withCanonicalHost(checkedText('ADDRESS', refusedIp));
}

function refusedIp(value: string): string | undefined {
  if (value === '') return undefined;
  return /^\d+(\.\d+){3}$/.test(value) || isIPv6(value)
    ? refusedAddress(value)
    : `${quote(value)} is not an IP address such as 10.0.0.100 or fd00::100, without a prefix length or a port`;
}

function refusedAddress(value: string): string | undefined {
  try {
    parseAddress(value);
    return undefined;
  } catch (error) {
    return describeError(error);
  }
}

/** A pair such as `pg01=10.0.0.1`: the cluster manager's name for a node, and the IP address of PostgreSQL there. */
export function memberAddress(): Kind<string> {
  return addressKind('NAME=ADDRESS', (value) => {
    const [, name, address] = /^([^=]*)=(.*)$/.exec(value) ?? [];
    if (name === undefined || address === undefined) return `${quote(value)} is not NAME=ADDRESS`;
    if (!/^[A-Za-z0-9][A-Za-z0-9._-]*$/.test(name)) {
      return `${quote(value)}: use letters, digits, dots, dashes and underscores in the name, and begin it with a letter or digit`;
    }
    return refusedAddress(address);
  });
}

/**
 * Returns a function that checks whether an address is in one of the given networks, such as `10.0.0.0/24`, `10.0.0.7`
 * or `2001:db8::/64`. If the list is empty, every address is allowed.
 * @throws Error if an entry is neither an address nor a network
 */
export function allowedBy(networks: readonly string[]): (address: string) => boolean {
  if (networks.length === 0) return () => true;
  const list = new BlockList();
  for (const network of networks) {
    const [, address = '', bits] = /^([^/]*)(?:\/(\d{1,3}))?$/.exec(network) ?? [];
    if (bits === undefined) list.addAddress(address, familyOf(address));
    else list.addSubnet(address, Number(bits), familyOf(address));
  }
  return (address) => list.check(address, familyOf(address));
}

/** An address for the clients of PgBouncer. */
export function clientAddress(): Kind<string> {
  const refusal = (value: string): string | undefined => {
    if (value === '*' || value === 'localhost') return undefined;
    const why = refusedIp(value);
    return why && `${why}. For all addresses, use '*'`;
  };
  return withCanonicalHost(addressKind('ADDRESS', refusal));
}

function familyOf(address: string): 'ipv4' | 'ipv6' {
  return isIPv6(address) ? 'ipv6' : 'ipv4';
}

/** Where a daemon serves HTTP. */
export interface HttpPlace {
  /** If undefined, the daemon listens on all addresses of this machine. */
  readonly host: string | undefined;
  readonly port: number;
}

/**
 * The default HTTP ports. They differ, so that `pgcm supervise` and `pgcm proxy` can run on the same host with the same
 * configuration file.
 */
const PORTS = { supervise: 8_632, proxy: 8_633 } as const;

/** Splits a valid value of the option `http-address` into host and port. Returns undefined for `off`. */
export function httpPlace(value: string, command: keyof typeof PORTS): HttpPlace | undefined {
  if (value === 'off') return undefined;
  if (isIPv6(value)) return { host: value, port: PORTS[command] };
  const [, name = '', digits] = /^(\[.*\]|[^:]*)(?::(\d+))?$/.exec(value) ?? [];
  const host = name.replace(/^\[(.*)\]$/, '$1');
  return {
    host: host === '' ? undefined : host,
    port: digits === undefined ? PORTS[command] : Number(digits),
  };
}
