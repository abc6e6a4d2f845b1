import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import { z } from 'zod';
import { PgcmError } from '../../domain/errors.js';
import { baseOf, contains, overlapOf, wholeAddress, type Network } from '../../util/net/networks.js';
import { linesOf } from './endpoints/derive.js';

/**
 * Translates pg_hba.conf into PgBouncer's auth_hba_file. PostgreSQL sees only the address of PgBouncer, so PgBouncer
 * must check the address of the client. What PgBouncer cannot check, it refuses.
 */

/** The result of pgcm.client_rules(): the rules of pg_hba.conf for TCP, in their order, with groups and patterns resolved. */
const siteRules = z.array(
  z.object({
    /** The line in pg_hba.conf. Missing in the function of 0.6.0, as is `caller`. */
    line: z.number().nullish(),
    /** Null for a line with an error. */
    type: z.string().nullable(),
    address: z.string().nullable(),
    netmask: z.string().nullable(),
    method: z.string().nullable(),
    /** Null for all databases. */
    databases: z.array(z.string()).nullable(),
    roles: z.array(z.string()),
    /** The address at which PostgreSQL sees the host that asks. Null on its socket. */
    caller: z.string().nullish(),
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

export interface HbaSurroundings {
  /** The databases of PgBouncer that have another name in PostgreSQL. */
  readonly aliases: ReadonlyMap<string, string>;
  /** The addresses of this host, for `samehost` and `samenet`. */
  readonly interfaces: readonly Network[];
  /** The networks of this host's containers, if they count as local clients. */
  readonly containers?: readonly Network[];
}

export const ownInterfaces = (): readonly Network[] =>
  Object.values(networkInterfaces()).flatMap((all) => all ?? []);

/** One line of auth_hba_file. Null stands for `all`, and for the network of a Unix socket. */
interface HbaLine {
  readonly type: string;
  readonly databases: readonly string[] | null;
  readonly roles: readonly string[] | null;
  readonly network: Network | null;
  readonly method: string;
}

const HEADER =
  "# Written by pgcm proxy, from the primary's pg_hba.conf. To change a rule, use pgcm config, or edit that file on each member.";

const LOOPBACK: readonly Network[] = [wholeAddress('127.0.0.1'), wholeAddress('::1')];

/** PgBouncer has no GSSAPI encryption, so `hostgssenc` never matches. */
const TYPES: Readonly<Record<string, string>> = {
  host: 'host',
  hostssl: 'hostssl',
  hostnossl: 'hostnossl',
  hostnogssenc: 'host',
};

/** The methods that a password satisfies. With md5, PgBouncer still uses SCRAM for a role that has a SCRAM password. */
const METHODS: Readonly<Record<string, string>> = {
  'scram-sha-256': 'scram-sha-256',
  md5: 'md5',
  password: 'md5',
  trust: 'md5',
};

export const acceptsPassword = ({ method }: Pick<SiteRule, 'method'>): boolean =>
  Object.hasOwn(METHODS, method ?? '');

const EVERYWHERE: readonly Network[] = [
  { address: '0.0.0.0', netmask: '0.0.0.0' },
  { address: '::', netmask: '::' },
];

/** Without rules, the file admits only local clients. */
export function bouncerRules(rules: readonly SiteRule[], around: HbaSurroundings): string {
  return [HEADER, ...hbaLines(rules, around).map(format), ''].join('\n');
}

export interface BouncerClient {
  readonly role: string;
  readonly database: string;
  /** Null on a Unix socket. */
  readonly address: string | null;
  readonly usesTls: boolean;
}

/**
 * Tells whether a client could log in with its password, with the file that `bouncerRules` makes.
 * @param md5Roles the roles whose hash cannot satisfy a rule for SCRAM
 */
export function admissionBy(
  rules: readonly SiteRule[],
  around: HbaSurroundings,
  md5Roles: readonly string[] = [],
): (client: BouncerClient) => boolean {
  const lines = hbaLines(rules, around);
  return ({ role, database, address, usesTls }) => {
    const first = lines.find(
      ({ type, databases, roles, network }) =>
        (network === null ? address === null : address !== null && contains(network, address)) &&
        type !== (usesTls ? 'hostnossl' : 'hostssl') &&
        databases?.includes(database) !== false &&
        roles?.includes(role) !== false,
    );
    return first?.method === 'md5' || (first?.method === 'scram-sha-256' && !md5Roles.includes(role));
  };
}

function hbaLines(rules: readonly SiteRule[], around: HbaSurroundings): readonly HbaLine[] {
  const { containers = [] } = around;
  const remote = rules.flatMap((rule) => translate(rule, around));
  const ofHost = linesOfHost(rules, around);
  // A rule for a container's own network comes before the rules for its host, but lifts no refusal of the host.
  const ofContainers = remote.flatMap((line) =>
    containers.flatMap((container) => {
      const isEverywhere = EVERYWHERE.some(({ netmask }) => netmask === line.network?.netmask);
      const network = line.network === null || isEverywhere ? undefined : overlapOf(line.network, container);
      if (network === undefined) return [];
      return line.method === 'reject' ? [{ ...line, network }] : limitedBy(ofHost, { ...line, network });
    }),
  );
  const local = [null, ...LOOPBACK, ...containers].flatMap((network) =>
    ofHost.map((line) => ({ ...line, type: network === null ? 'local' : 'host', network })),
  );
  return [...ofContainers, ...local, ...remote];
}

type Decision = Pick<HbaLine, 'databases' | 'roles' | 'method'>;

/** Splits a permission into lines that admit only whom the decisions admit too. */
function limitedBy(decisions: readonly Decision[], line: HbaLine): readonly HbaLine[] {
  const common = (one: HbaLine['roles'], other: HbaLine['roles']): HbaLine['roles'] =>
    one === null || other === null ? (one ?? other) : [...new Set(one).intersection(new Set(other))];
  return decisions.flatMap((decision) => {
    const [databases, roles] = [
      common(line.databases, decision.databases),
      common(line.roles, decision.roles),
    ];
    const { method } = decision.method === 'reject' ? decision : line;
    return databases?.length === 0 || roles?.length === 0 ? [] : [{ ...line, databases, roles, method }];
  });
}

/**
 * A local client counts as its host, which PostgreSQL checks itself, but only when PgBouncer opens a connection. So
 * PgBouncer repeats the refusals that certainly apply to the host: an open pool would otherwise serve a rejected role.
 */
function linesOfHost(rules: readonly SiteRule[], { aliases }: HbaSurroundings): readonly Decision[] {
  const decisions = rules.flatMap((rule): readonly Decision[] => {
    const { type, address, netmask, caller, databases } = rule;
    if (typeof caller !== 'string' || (type !== 'host' && type !== 'hostssl' && type !== 'hostnogssenc'))
      return [];
    // Undefined for a host name, samehost and samenet, which only PostgreSQL can resolve.
    const isMatch =
      address === 'all' ||
      (address === null || netmask === null ? undefined : contains({ address, netmask }, caller));
    const isRefusal = rule.method === 'reject';
    if (isMatch === false || (isRefusal && isMatch === undefined)) return [];
    const names = namesInBouncer(databases, aliases, isRefusal)?.filter(isWritable) ?? null;
    const roles = rule.roles.filter(isWritable);
    if (names?.length === 0 || roles.length === 0) return [];
    return [{ databases: names, roles, method: isRefusal ? 'reject' : 'md5' }];
  });
  return [
    { databases: ['pgbouncer'], roles: null, method: 'scram-sha-256' },
    ...decisions.slice(0, decisions.findLastIndex(({ method }) => method === 'reject') + 1),
    { databases: null, roles: null, method: 'md5' },
  ];
}

function translate(rule: SiteRule, { aliases, interfaces }: HbaSurroundings): readonly HbaLine[] {
  const type = TYPES[rule.type ?? ''];
  const method = METHODS[rule.method ?? ''] ?? 'reject';
  const isRefusal = method === 'reject';
  const names = namesInBouncer(rule.databases, aliases, isRefusal);
  // Where PgBouncer cannot express a rule, a refusal becomes wider, and a permission is left out.
  const isAll = names === null || (isRefusal && !names.every(isWritable));
  const [databases, roles] = [isAll ? null : names.filter(isWritable), rule.roles.filter(isWritable)];
  if (type === undefined || databases?.length === 0 || roles.length === 0) return [];
  const networks = networksOf(rule, interfaces) ?? (isRefusal ? EVERYWHERE : []);
  return networks.map((network) => ({ type, databases, roles, network, method }));
}

/** PostgreSQL ignores the bits of an address outside of its mask. In PgBouncer, such a rule would never match. */
function format({ type, databases, roles, network, method }: HbaLine): string {
  const origin = network === null ? [] : [baseOf(network), network.netmask];
  return [type, listOf(databases), listOf(roles), ...origin, method].join(' ');
}

/** Null stands for all names. */
function namesInBouncer(
  databases: SiteRule['databases'],
  aliases: HbaSurroundings['aliases'],
  isRefusal: boolean,
): readonly string[] | null {
  if (databases === null) return null;
  // After `* = … dbname=x`, any name can lead to x, because its own line can be absent, as that of app_ro without standbys.
  const fallback = aliases.get('*');
  if (fallback !== undefined && databases.includes(fallback) === isRefusal) return isRefusal ? null : [];
  const others = [...aliases].flatMap(([alias, target]) => (databases.includes(target) ? [alias] : []));
  return [...databases.filter((name) => !aliases.has(name)), ...others];
}

const isWritable = (name: string): boolean => /^\P{Cc}+$/u.test(name);

function listOf(names: readonly string[] | null): string {
  return names?.map((name) => `"${name.replaceAll('"', '""')}"`).join(',') ?? 'all';
}

/** The networks that a rule covers. Undefined if it names a host, which PgBouncer cannot check. */
export function networksOf(
  { address, netmask }: SiteRule,
  interfaces: readonly Network[],
): readonly Network[] | undefined {
  if (address === 'all') return EVERYWHERE;
  if (address === 'samenet') return interfaces;
  if (address === 'samehost') return interfaces.map((one) => wholeAddress(one.address));
  return isIP(address ?? '') !== 0 && isIP(netmask ?? '') !== 0
    ? [{ address: address ?? '', netmask: netmask ?? '' }]
    : undefined;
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
