import { PgcmError } from './errors.js';

/** A valid IP address that a client can connect to, in canonical form. */
export type Address = string & { readonly __brand: 'Address' };

/** The maximum length of an IPv6 address as text (RFC 4291, with an embedded IPv4 part). */
const MAX_LENGTH = 45;

/**
 * Parses an IP address received from another program, for example the primary's address in etcd. pgcm writes the result
 * to configuration files. Any extra text could inject settings there. So this function accepts only a single address
 * that a client can connect to.
 *
 * @throws PgcmError `bad-address`
 */
export function parseAddress(text: string): Address {
  const reason = text.length > MAX_LENGTH ? 'it is too long' : refusal(text);
  if (reason !== undefined) {
    throw new PgcmError('bad-address', `${quote(text)} is not a usable address: ${reason}`);
  }
  return (text.includes(':') ? canonicalV6(text) : text) as Address;
}

export const isAddress = (text: string): boolean => text.length <= MAX_LENGTH && refusal(text) === undefined;

/**
 * Says why a host that consists of numbers would lead to another address than its author means. The system reads
 * 10.0.0.010 as 10.0.0.8, and 2379 as 0.0.9.75. Undefined for every other host.
 */
export function misreadHost(host: string): string | undefined {
  if (/^[1-9]\d*$/.test(host)) return 'the host is only a number';
  if (!/^\d+(\.\d+)+\.?$/.test(host)) return undefined;
  const octal = host.split('.').find((part) => part.startsWith('0') && Number(part) > 7);
  return (
    octal && `the address contains a number with a leading zero: write ${Number(octal)} instead of ${octal}`
  );
}

/** HOST:PORT, with the brackets that an IPv6 address needs. */
export const hostAndPort = (host: string, port: number | string): string =>
  host.includes(':') && !host.startsWith('[') ? `[${host}]:${port}` : `${host}:${port}`;

/** The host in HOST:PORT or SCHEME://HOST:PORT, without brackets. */
export const hostIn = (endpoint: string): string =>
  endpoint.replace(/^\w+:\/\/|:\d+\/?$/g, '').replace(/^\[|\]$/g, '');

/** The usual spelling of an IPv6 address, which may come in brackets. Any other text stays as it is. */
export function canonicalHost(text: string): string {
  const [, address = ''] = /^\[?([\da-f.]*:[\da-f:.]*)\]?$/i.exec(text) ?? [];
  return canonicalV6(address) ?? text;
}

/** The network that has only this address, as pg_hba.conf writes it. */
export const singleNetwork = (address: string): string => `${address}/${address.includes(':') ? 128 : 32}`;

/** Whether only programs on this machine can connect to `host:port`. */
export function isLoopback(hostPort: string): boolean {
  return /^(localhost|127\.\d+\.\d+\.\d+|\[::1\]):\d+$/.test(hostPort);
}

/**
 * Whether a connection from `address` comes from the host with the address `expected`. All loopback addresses count as
 * the same host. This rule is for test clusters whose members are on one machine, each with its own loopback address.
 * The kernel may give a member's connection a different loopback address as its source.
 */
export function isSameHost(address: string | undefined, expected: string): boolean {
  const isLocal = (one: string | undefined): boolean => one?.startsWith('127.') === true || one === '::1';
  return address === expected || (isLocal(address) && isLocal(expected));
}

/**
 * Quotes a value from another program, for use in a message. Long values are shortened, and control characters are
 * escaped.
 */
export function quote(text: string, max = 60): string {
  const shown = text.length > max ? `${text.slice(0, max)}... (${text.length} characters)` : text;
  // JSON does not escape DEL and the C1 control characters, but some terminals interpret them.
  return JSON.stringify(shown).replace(
    /[\u007f-\u009f]/g,
    (control) => `\\u${control.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}

function refusal(text: string): string | undefined {
  if (text === '') return 'it is empty';
  const v4 = /^(\d{1,3})\.(\d{1,3})\.(\d{1,3})\.(\d{1,3})$/.exec(text);
  if (v4) return refusalV4(v4.slice(1));
  if (!/^[0-9a-fA-F:.]+$/.test(text) || !text.includes(':'))
    return 'it is neither an IPv4 nor an IPv6 address';
  const canonical = canonicalV6(text);
  if (canonical === undefined) return 'it is neither an IPv4 nor an IPv6 address';
  if (canonical === '::') return 'it is the unspecified address';
  if (canonical.startsWith('ff')) return 'it is a multicast address';
  if (/^fe[89ab]/.test(canonical)) return 'it is a link-local address, which needs the name of an interface';
  if (canonical.startsWith('::ffff:')) return 'it is an IPv4-mapped IPv6 address: use the plain IPv4 address';
  return undefined;
}

function refusalV4(parts: readonly string[]): string | undefined {
  // Some programs read numbers with a leading zero as octal, so 010.0.0.1 would be 8.0.0.1.
  if (parts.some((part) => part.length > 1 && part.startsWith('0')))
    return 'it contains a number with a leading zero';
  const numbers = parts.map(Number);
  if (numbers.some((n) => n > 255)) return 'it contains a number larger than 255';
  const first = numbers[0] ?? 0;
  if (first === 0) return 'no host has an address in 0.0.0.0/8';
  if (first >= 224 && first <= 239) return 'it is a multicast address';
  if (first >= 240) return 'no host has an address in 240.0.0.0/4';
  return undefined;
}

/** The IPv6 address in canonical form. Undefined if the text is not an IPv6 address. */
function canonicalV6(text: string): string | undefined {
  if (!URL.canParse(`http://[${text}]/`)) return undefined;
  return new URL(`http://[${text}]/`).hostname.slice(1, -1);
}
