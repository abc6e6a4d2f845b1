import { isIP } from 'node:net';
import { networkInterfaces } from 'node:os';
import type { AccessRule } from '../../domain/checks/checkup.js';
import { CONSOLE, type ClientRole } from '../../domain/routing/client-names.js';
import { baseOf, gapsBetween, overlapOf, wholeAddress, type Network } from '../../util/net/networks.js';
import { covers, dissenters, isEverywhere, overlaps } from '../../util/rules/compare.js';
import {
  acceptsPassword,
  concernsDatabase,
  deciders,
  EVERYWHERE,
  isIndirect,
  kindsOf,
  matchesAddress,
  networksOf,
  PLAIN,
  rolesAmong,
  TLS,
} from '../../util/rules/evaluate.js';
import { literal, nameOf } from '../../util/rules/parse.js';
import { factsOf, type SiteRules } from '../../util/rules/site-rules.js';
import { linesOf } from './endpoints/derive.js';

/**
 * Translates pg_hba.conf into PgBouncer's auth_hba_file. PostgreSQL sees only the address of PgBouncer, so PgBouncer
 * must check the address of the client. What PgBouncer cannot check, it refuses.
 *
 * Each permit names its roles, and only those in the list of users. PgBouncer remembers a role that has left that list,
 * with an empty password, which it accepts before 1.26.2. And a role that is newer than this file may be in a refused group.
 */

export interface HbaSurroundings {
  /** The databases of PgBouncer that have another name in PostgreSQL. */
  readonly aliases: ReadonlyMap<string, string>;
  /** The addresses of this host, for `samehost` and `samenet`. */
  readonly interfaces: readonly Network[];
  /** The networks of this host's containers, if they count as local clients. */
  readonly containers?: readonly Network[];
}

/** The content of PgBouncer's auth_file. */
export interface BouncerUsers {
  /** The user with which pgcm controls PgBouncer. */
  readonly admin: string;
  readonly roles: readonly ClientRole[];
}

export const ownInterfaces = (): readonly Network[] =>
  Object.values(networkInterfaces()).flatMap((all) => all ?? []);

/** A line of auth_hba_file is a rule whose lists have only names, or `ALL`. */
type Decision = Pick<AccessRule, 'databases' | 'users' | 'method'>;

const ALL: readonly string[] = ['all'];

const RULES_HEADER =
  "# Written by pgcm proxy, from the primary's pg_hba.conf and the list of users. To change a rule, use pgcm config.";

export const WITHOUT_RULES = "# The primary's rules are not known yet.";

const SOCKET: Network = { address: '', netmask: '' };

const LOOPBACK: readonly Network[] = [wholeAddress('127.0.0.1'), wholeAddress('::1')];

/** By the kinds of connection that PgBouncer has. GSSAPI encryption is none of them. */
const TYPES = new Map([
  [TLS | PLAIN, 'host'],
  [TLS, 'hostssl'],
  [PLAIN, 'hostnossl'],
]);

/** With md5, PgBouncer still uses SCRAM for a role that has a SCRAM password. */
const methodIn = (rule: AccessRule): string =>
  rule.method === 'scram-sha-256' ? rule.method : acceptsPassword(rule) ? 'md5' : 'reject';

const hasMd5 = ({ secret }: ClientRole): boolean => /^md5[\da-f]{32}$/.test(secret);

/** Without rules, the file admits only local clients. */
export function bouncerRules(site: SiteRules, users: BouncerUsers, around: HbaSurroundings): string {
  const header = site.rules.length === 0 ? [RULES_HEADER, WITHOUT_RULES] : [RULES_HEADER];
  return [...header, ...hbaLines(site, users, around).map(format), ''].join('\n');
}

export interface BouncerClient {
  readonly role: string;
  readonly database: string;
  /** Null on a Unix socket. */
  readonly address: string | null;
  readonly usesTls: boolean;
}

/** Tells whether a client could log in with its password, with the file that `bouncerRules` makes. */
export function admissionBy(
  site: SiteRules,
  users: BouncerUsers,
  around: HbaSurroundings,
): (client: BouncerClient) => boolean {
  const lines = hbaLines(site, users, around);
  const md5Roles = new Set(users.roles.filter(hasMd5).map(({ name }) => name));
  return ({ role: user, database, address, usesTls }) => {
    const [first] = deciders(lines, {
      user,
      database,
      address: address ?? '',
      isLocal: address === null,
      usesTls,
    });
    return first?.method === 'md5' || (first?.method === 'scram-sha-256' && !md5Roles.has(user));
  };
}

function hbaLines(site: SiteRules, users: BouncerUsers, around: HbaSurroundings): readonly AccessRule[] {
  const { containers = [], interfaces } = around;
  const listed = new Set(users.roles.map(({ name }) => name).filter(isWritable));
  const decisionsOf = resolver(site, listed, around.aliases);
  const resolved = site.rules.map((rule) => ({ rule, decisions: decisionsOf(rule) }));
  const remote = resolved.flatMap(({ rule, decisions }) => {
    const type = TYPES.get(kindsOf(rule) & (TLS | PLAIN));
    const networks = networksOf(rule, { interfaces }) ?? (acceptsPassword(rule) ? [] : EVERYWHERE);
    if (type === undefined) return [];
    return decisions.flatMap((decision) => networks.map((network) => ({ type, ...decision, ...network })));
  });
  const ofHost = decisionsForHost(resolved, site.caller);
  // A rule for a container's own network comes before the rules for its host, but lifts no refusal of the host.
  const ofContainers = remote.flatMap((line) =>
    containers.flatMap((container) => {
      const network = isEverywhere(line) ? undefined : overlapOf(line, container);
      if (network === undefined) return [];
      return line.method === 'reject'
        ? [{ ...line, ...network }]
        : limitedBy(ofHost, { ...line, ...network });
    }),
  );
  const everybody = [...listed].map(literal);
  // Both methods admit the same clients, unless a role has an md5 hash.
  const outcome = users.roles.some(hasMd5)
    ? methodIn
    : (line: AccessRule) => String(line.method === 'reject');
  const named = (lines: readonly AccessRule[]): readonly AccessRule[] =>
    lines
      .map((line) => (line.users === ALL && line.method !== 'reject' ? { ...line, users: everybody } : line))
      .filter((line) => line.users.length > 0);
  const ofConsole = {
    databases: [CONSOLE],
    users: [literal(users.admin), ...everybody],
    method: 'scram-sha-256',
  };
  const localLines = named(
    narrowed(
      ofHost.map((decision) => ({ type: 'local', ...decision, ...SOCKET })),
      outcome,
    ),
  );
  const local = [SOCKET, ...LOOPBACK, ...containers].flatMap((network) =>
    [ofConsole, ...localLines].map((line) => ({
      ...line,
      type: network === SOCKET ? 'local' : 'host',
      ...network,
    })),
  );
  const short = EVERYWHERE.flatMap((everywhere) =>
    inverted(
      narrowed(
        remote.filter(({ address }) => isIP(address) === isIP(everywhere.address)),
        outcome,
      ),
      everywhere,
    ),
  );
  return [...named(narrowed(ofContainers, outcome)), ...local, ...named(short)];
}

/** From this number on, it pays to shorten a list of roles. */
const MANY_ROLES = 50;

/**
 * Shortens a permit for many roles to those that a later line would treat otherwise. PgBouncer reads the whole file at each
 * RELOAD, also while clients wait for a switchover.
 */
function narrowed(
  lines: readonly AccessRule[],
  outcome: (line: AccessRule) => string,
): readonly AccessRule[] {
  const later: AccessRule[] = [];
  for (const line of lines.toReversed()) {
    const isLong = line.method !== 'reject' && (line.users === ALL || line.users.length >= MANY_ROLES);
    const others = isLong ? dissenters({ ...line, users: ALL }, later, outcome) : undefined;
    const users =
      others === undefined || others.some((one) => one.users === ALL)
        ? line.users
        : common(line.users, [...new Set(others.flatMap((one) => one.users))]);
    if (users.length > 0) later.unshift({ ...line, users });
  }
  return later;
}

const MANY_NETWORKS = 8;

/**
 * Shortens a series of permits for all roles that differ only in their networks, if no later line admits anybody elsewhere.
 * It refuses the other addresses instead, which needs no list, and then names the roles once.
 * @param lines those of one family of addresses
 */
function inverted(lines: readonly AccessRule[], everywhere: Network): readonly AccessRule[] {
  const kindOf = ({ type, databases, users, method }: AccessRule): string | undefined =>
    users === ALL && method !== 'reject' ? JSON.stringify([type, databases, method]) : undefined;
  const kinds = lines.map(kindOf);
  return lines.flatMap((line, at) => {
    if (kinds[at] === undefined) return [line];
    if (kinds[at] === kinds[at - 1]) return [];
    const end = kinds.findIndex((kind, next) => next > at && kind !== kinds[at]);
    const series = lines.slice(at, end < 0 ? undefined : end);
    if (series.length < MANY_NETWORKS) return series;
    const whole = { ...line, ...everywhere };
    const next = lines
      .slice(at + series.length)
      .find((one) => (one.method === 'reject' ? covers(one, whole) : overlaps(one, whole) !== false));
    const isClosed = next === undefined || next.method === 'reject';
    const gaps = isClosed ? gapsBetween(series, isIP(everywhere.address) === 4 ? 4 : 6) : undefined;
    return gaps === undefined
      ? series
      : [...gaps.map((gap) => ({ ...whole, ...gap, method: 'reject' })), whole];
  });
}

const common = (one: readonly string[], other: readonly string[]): readonly string[] =>
  one === ALL ? other : other === ALL ? one : [...new Set(one).intersection(new Set(other))];

/** Splits a permission into lines that admit only whom the decisions admit too. */
function limitedBy(decisions: readonly Decision[], line: AccessRule): readonly AccessRule[] {
  return decisions.flatMap((decision) => {
    const [databases, users] = [
      common(line.databases, decision.databases),
      common(line.users, decision.users),
    ];
    const { method } = decision.method === 'reject' ? decision : line;
    return databases.length === 0 || users.length === 0 ? [] : [{ ...line, databases, users, method }];
  });
}

/**
 * A local client counts as its host, which PostgreSQL checks itself, but only when PgBouncer opens a connection. So
 * PgBouncer repeats the refusals that certainly apply to the host: an open pool would otherwise serve a rejected role.
 */
function decisionsForHost(
  resolved: readonly { readonly rule: AccessRule; readonly decisions: readonly Decision[] }[],
  caller: string | undefined,
): readonly Decision[] {
  const all = resolved.flatMap(({ rule, decisions }) => {
    if (caller === undefined || (kindsOf(rule) & TLS) === 0) return [];
    // Undefined for a host name, samehost and samenet, which only PostgreSQL can resolve.
    const [isMatch, isRefusal] = [matchesAddress(rule, caller), rule.method === 'reject'];
    if (isMatch === false || (isRefusal && isMatch === undefined)) return [];
    return decisions.map((decision) => ({ ...decision, method: isRefusal ? 'reject' : 'md5' }));
  });
  return [
    ...all.slice(0, all.findLastIndex(({ method }) => method === 'reject') + 1),
    { databases: ALL, users: ALL, method: 'md5' },
  ];
}

/** Replaces the groups, patterns and keywords of a rule by the names that PgBouncer knows. */
function resolver(
  site: SiteRules,
  listed: ReadonlySet<string>,
  aliases: HbaSurroundings['aliases'],
): (rule: AccessRule) => readonly Decision[] {
  const facts = factsOf(site);
  return (rule) => {
    const method = methodIn(rule);
    const decision = (databases: readonly string[], users: readonly string[]): readonly Decision[] =>
      databases.length === 0 || users.length === 0 ? [] : [{ databases, users, method }];
    const roles = (): readonly string[] => rolesAmong(rule, listed, facts);
    const users = rule.users.includes('all') ? ALL : roles().map(literal);
    if (rule.databases.includes('all')) return decision(ALL, users);
    const existing = rule.databases.some(isIndirect) ? (site.names?.databases ?? []) : [];
    const reached = (user: string, among: readonly string[]): readonly string[] =>
      among.filter((database) => concernsDatabase(rule, { user, database }, facts) === true);
    const inBouncer = (names: readonly string[]) => namesInBouncer(names, aliases, method === 'reject');
    // No role has an empty name, so `sameuser` and `samerole` do not count here.
    const shown = rule.databases.filter((entry) => !isIndirect(entry)).map(nameOf);
    const shared = reached('', [...new Set([...shown, ...existing])]);
    const isPersonal = rule.databases.some((entry) => /^same(user|role|group)$/.test(entry));
    const personal = (isPersonal ? roles() : []).flatMap((role) => {
      const own = reached(role, existing).filter((name) => !shared.includes(name));
      return own.length === 0 ? [] : decision(inBouncer(own), [literal(role)]);
    });
    return [...(shared.length === 0 ? [] : decision(inBouncer(shared), users)), ...personal];
  };
}

/** Where PgBouncer cannot express a name, a refusal becomes wider, and a permission is left out. */
function namesInBouncer(
  databases: readonly string[],
  aliases: HbaSurroundings['aliases'],
  isRefusal: boolean,
): readonly string[] {
  // After `* = … dbname=x`, any name can lead to x, because its own line can be absent, as that of app_ro without standbys.
  const fallback = aliases.get('*');
  if (fallback !== undefined && databases.includes(fallback) === isRefusal) return isRefusal ? ALL : [];
  const others = [...aliases].flatMap(([alias, target]) => (databases.includes(target) ? [alias] : []));
  const names = [...databases.filter((name) => !aliases.has(name)), ...others];
  return isRefusal && !names.every(isWritable) ? ALL : names.filter(isWritable).map(literal);
}

const isWritable = (name: string): boolean => /^\P{Cc}+$/u.test(name);

/** PostgreSQL ignores the bits of an address outside of its mask. In PgBouncer, such a rule would never match. */
function format(line: AccessRule): string {
  const origin = line.type === 'local' ? [] : [baseOf(line), line.netmask];
  return [line.type, listOf(line.databases), listOf(line.users), ...origin, line.method].join(' ');
}

const listOf = (entries: readonly string[]): string =>
  entries === ALL ? 'all' : entries.map((entry) => `"${nameOf(entry).replaceAll('"', '""')}"`).join(',');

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
