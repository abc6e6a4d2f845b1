import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { z } from 'zod';
import { PgcmError } from '../../domain/errors.js';
import { linesOf } from './endpoints/derive.js';

/**
 * Translates pg_hba.conf into PgBouncer's auth_hba_file. PostgreSQL sees only the address of PgBouncer, so PgBouncer
 * must check the address of the client. What PgBouncer cannot check, it refuses.
 */

/** The result of pgcm.client_rules(): the rules of pg_hba.conf for TCP, in their order, with groups and patterns resolved. */
const siteRules = z.array(
  z.object({
    /** Null for a line with an error. */
    type: z.string().nullable(),
    address: z.string().nullable(),
    netmask: z.string().nullable(),
    method: z.string().nullable(),
    /** Null for all databases. */
    databases: z.array(z.string()).nullable(),
    roles: z.array(z.string()),
  }),
);

export type SiteRule = z.infer<typeof siteRules>[number];

/** @throws PgcmError `invalid-answer` */
export function parseSiteRules(json: string): readonly SiteRule[] {
  const rules = siteRules.safeParse(JSON.parse(json)).data;
  if (rules === undefined) throw new PgcmError('invalid-answer', 'pgcm.client_rules() has returned no rules');
  if (rules.every(({ type }) => type !== null)) return rules;
  throw new PgcmError(
    'invalid-answer',
    'pg_hba.conf of the primary has an error, so PgBouncer keeps its rules. To find the line: SELECT * FROM pg_hba_file_rules',
  );
}

export interface Network {
  readonly address: string;
  readonly netmask: string;
}

export interface HbaSurroundings {
  /** The databases of PgBouncer that have another name in PostgreSQL. */
  readonly aliases: ReadonlyMap<string, string>;
  /** The addresses of this host, for `samehost` and `samenet`. */
  readonly interfaces: readonly Network[];
}

export const ownInterfaces = (): readonly Network[] =>
  Object.values(networkInterfaces()).flatMap((all) => all ?? []);

/**
 * For a local client, PostgreSQL sees the same address as without PgBouncer, so its own check is enough. With md5,
 * PgBouncer still uses SCRAM for each role that has a SCRAM password.
 */
const LOCAL_RULES = ['local', 'host 127.0.0.1/32', 'host ::1/128'].flatMap((origin) => {
  const [type, address = ''] = origin.split(' ');
  return [`${type} pgbouncer all ${address} scram-sha-256`, `${type} all all ${address} md5`];
});

const HEADER =
  "# Written by pgcm proxy, from the primary's pg_hba.conf. To change a rule, edit that file on each database host.";

/** PgBouncer has no GSSAPI encryption, so `hostgssenc` never matches. */
const TYPES: Readonly<Record<string, string>> = {
  host: 'host',
  hostssl: 'hostssl',
  hostnossl: 'hostnossl',
  hostnogssenc: 'host',
};

/** The methods that the password of the role satisfies. */
const METHODS: Readonly<Record<string, string>> = {
  'scram-sha-256': 'scram-sha-256',
  md5: 'md5',
  password: 'md5',
  trust: 'md5',
};

export const acceptsPassword = ({ method }: SiteRule): boolean => Object.hasOwn(METHODS, method ?? '');

const EVERYWHERE: readonly Network[] = [
  { address: '0.0.0.0', netmask: '0.0.0.0' },
  { address: '::', netmask: '::' },
];

/** Without rules, the file admits only local clients. */
export function bouncerRules(rules: readonly SiteRule[], around: HbaSurroundings): string {
  return [HEADER, ...LOCAL_RULES, ...rules.flatMap((rule) => translate(rule, around)), ''].join('\n');
}

function translate(rule: SiteRule, { aliases, interfaces }: HbaSurroundings): readonly string[] {
  const type = TYPES[rule.type ?? ''];
  const method = METHODS[rule.method ?? ''] ?? 'reject';
  const names = rule.databases && namesInBouncer(rule.databases, aliases);
  const isRefusal = method === 'reject';
  // Where PgBouncer cannot express a rule, a refusal becomes wider, and a permission is left out.
  const isAll = names === null || (isRefusal && !names.every(isWritable));
  const [databases, roles] = [isAll ? 'all' : listOf(names), listOf(rule.roles)];
  if (type === undefined || databases === '' || roles === '') return [];
  const networks = networksOf(rule, interfaces) ?? (isRefusal ? EVERYWHERE : []);
  return networks.map((one) => `${type} ${databases} ${roles} ${baseOf(one)} ${one.netmask} ${method}`);
}

function namesInBouncer(
  databases: readonly string[],
  aliases: HbaSurroundings['aliases'],
): readonly string[] {
  const others = [...aliases].flatMap(([alias, target]) => (databases.includes(target) ? [alias] : []));
  return [...databases.filter((name) => !aliases.has(name)), ...others];
}

const isWritable = (name: string): boolean => /^\P{Cc}+$/u.test(name);

function listOf(names: readonly string[]): string {
  return names
    .filter(isWritable)
    .map((name) => `"${name.replaceAll('"', '""')}"`)
    .join(',');
}

/** The networks that a rule covers. Undefined if it names a host, which PgBouncer cannot check. */
export function networksOf(
  { address, netmask }: SiteRule,
  interfaces: readonly Network[],
): readonly Network[] | undefined {
  if (address === 'all') return EVERYWHERE;
  if (address === 'samenet') return interfaces;
  if (address === 'samehost') {
    const whole = { 4: '255.255.255.255', 6: Array(8).fill('ffff').join(':') };
    return interfaces.map((one) => ({
      address: one.address,
      netmask: whole[isIP(one.address) === 4 ? 4 : 6],
    }));
  }
  return isIP(address ?? '') !== 0 && isIP(netmask ?? '') !== 0
    ? [{ address: address ?? '', netmask: netmask ?? '' }]
    : undefined;
}

export function contains(network: Network, address: string): boolean {
  return isIP(address) === isIP(network.address) && baseOf({ ...network, address }) === baseOf(network);
}

/** PostgreSQL ignores the bits of an address outside of its mask. In PgBouncer, such a rule would never match. */
function baseOf({ address, netmask }: Network): string {
  const mask = partsOf(netmask);
  const parts = partsOf(address).map((part, at) => part & (mask[at] ?? 0));
  return parts.length === 4 ? parts.join('.') : parts.map((part) => part.toString(16)).join(':');
}

function partsOf(address: string): readonly number[] {
  if (isIP(address) === 4) return address.split('.').map(Number);
  // URL rewrites an embedded IPv4 address in hexadecimal.
  const text = new URL(`http://[${address.replace(/%.*/, '')}]`).hostname.slice(1, -1);
  const [head = [], tail = []] = text.split('::').map((side) => (side === '' ? [] : side.split(':')));
  const gap = Array<string>(8 - head.length - tail.length).fill('0');
  return [...head, ...gap, ...tail].map((part) => Number.parseInt(part, 16));
}

/** The lines of the section [databases] that rename a database, such as `app_ro = host=… dbname=app`. */
export function aliasesIn(ini: string): ReadonlyMap<string, string> {
  const unquote = (text: string, mark: string): string =>
    text.startsWith(mark) ? text.slice(1, -1).replaceAll(mark + mark, mark) : text;
  return new Map(
    linesOf(ini).flatMap(({ section, entry }) => {
      const target = /(?:^|\s)dbname\s*=\s*('(?:[^']|'')*'|\S+)/.exec(entry?.value ?? '')?.[1];
      if (section !== 'databases' || entry === undefined || target === undefined) return [];
      return [[unquote(entry.key, '"'), unquote(target, "'")] as const];
    }),
  );
}
