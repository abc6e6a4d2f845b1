import { quote } from '../address.js';
import type { Spec, Values } from './spec.js';

/** The settings of the pools. Their names have a dash, which no setting of PostgreSQL has. */

export interface OwnPool {
  readonly size?: number;
  readonly mode?: string;
}

/** What the spec changes in each host's template. */
export interface PoolRules {
  readonly mode: string | undefined;
  readonly size: number | undefined;
  readonly connections: number | undefined;
  readonly clients: number | undefined;
  readonly sessions: number | undefined;
  readonly tls: string | undefined;
  readonly database: ReadonlyMap<string, OwnPool>;
  readonly role: ReadonlyMap<string, OwnPool>;
}

/** The values of a host that `pgcm init` or `pgcm join` has set up. */
export const USUAL_POOLS = { size: 20, connections: 40, sessions: 50 } as const;

const SESSIONS_BY_DEFAULT = 250;

/** The sessions of each endpoint of a host. @param areUsual whether clients get a session unless their database is pooled */
export const sessionLimit = ({ sessions }: Partial<PoolRules>, areUsual: boolean): number =>
  sessions ?? (areUsual ? SESSIONS_BY_DEFAULT : USUAL_POOLS.sessions);

type ValueCheck = (value: string) => string | undefined;

const between =
  (least: number, most: number): ValueCheck =>
  (value) =>
    /^[1-9]\d*$/.test(value) && Number(value) >= least && Number(value) <= most
      ? undefined
      : `must be a whole number from ${least} to ${most}`;

const MODES: Readonly<Record<string, readonly string[]>> = {
  all: ['session', 'transaction'],
  database: ['session', 'transaction', 'statement'],
  // PgBouncer cannot pause one role of a database.
  role: ['transaction', 'statement'],
};

/** The most clients leave room below LimitNOFILE in PgBouncer's units. A session takes two files. */
const CHECKS: ReadonlyMap<string, ValueCheck> = new Map([
  ['pool-size', between(1, 5_000)],
  ['pool-mode', () => undefined],
  ['host-connections', between(2, 10_000)],
  ['host-clients', between(100, 50_000)],
  ['host-sessions', between(5, 10_000)],
  ['client-tls', (value) => (['allow', 'require'].includes(value) ? undefined : 'must be allow or require')],
]);

/** The names that concern no single database or role. */
export const HOST_POOL_NAMES: readonly string[] = [...CHECKS.keys()];

/** For each setting of PgBouncer, the name that replaces it. */
export const NAMES_IN_PGBOUNCER: ReadonlyMap<string, string> = new Map([
  ['pool_mode', 'pool-mode'],
  ['default_pool_size', 'pool-size'],
  ['max_db_connections', 'host-connections'],
  ['max_user_connections', 'host-connections'],
  ['max_client_conn', 'host-clients'],
  ['client_tls_sslmode', 'client-tls'],
]);

const OWN_NAME = /^(database|role)\.(.*)\.(pool-size|pool-mode)$/s;

export const isPoolName = (name: string): boolean => HOST_POOL_NAMES.includes(name) || OWN_NAME.test(name);

/** PgBouncer's manual promises quoted names, but its parser takes only these characters, and stops at any other line. */
const PLAIN_NAME = /^[\w.-]{1,63}$/;

function mistakeInSubject(kind: string, subject: string): string | undefined {
  if (!PLAIN_NAME.test(subject))
    return `PgBouncer can single out only a name of 1 to 63 ASCII letters, digits and _.- characters. Use the name of ${kind === 'role' ? 'its database' : 'its role'}, or set pool-size for all`;
  const isReserved = subject === 'pgbouncer' || (kind === 'role' && subject.startsWith('pgcm'));
  return isReserved ? `clients cannot use this ${kind} through PgBouncer` : undefined;
}

export function mistakeInPool(name: string, value: string): string | undefined {
  if (!isPoolName(name)) return `${quote(name)} is no setting of the pools`;
  const [, kind, subject = '', setting = name] = OWN_NAME.exec(name) ?? [];
  const ofSubject = kind && mistakeInSubject(kind, subject);
  if (ofSubject) return `${quote(name, 100)}: ${ofSubject}`;
  const modes = setting === 'pool-mode' ? MODES[kind ?? 'all'] : undefined;
  const why =
    modes?.includes(value) === false ? `must be ${modes.join(' or ')}` : CHECKS.get(setting)?.(value);
  return why && `${name} ${why}`;
}

/** Leaves out what is wrong or unknown, so that nothing unchecked reaches PgBouncer's files. */
export function poolRulesOf(values: Values = {}): PoolRules {
  const valid = new Map(Object.entries(values).filter((one) => mistakeInPool(...one) === undefined));
  const own = { database: new Map<string, OwnPool>(), role: new Map<string, OwnPool>() };
  for (const [name, value] of valid) {
    const [, kind, subject = '', setting] = OWN_NAME.exec(name) ?? [];
    if (kind !== 'database' && kind !== 'role') continue;
    const change = setting === 'pool-size' ? { size: Number(value) } : { mode: value };
    own[kind].set(subject, { ...own[kind].get(subject), ...change });
  }
  const numberOf = (name: string): number | undefined => Number(valid.get(name)) || undefined;
  return {
    ...own,
    mode: valid.get('pool-mode'),
    size: numberOf('pool-size'),
    connections: numberOf('host-connections'),
    clients: numberOf('host-clients'),
    sessions: numberOf('host-sessions'),
    tls: valid.get('client-tls'),
  };
}

/** 0 if the rules give no size. */
export function largestPool({ size = 0, database, role }: PoolRules): number {
  return Math.max(size, ...[...database.values(), ...role.values()].map((own) => own.size ?? 0));
}

/**
 * The limit for all pools of a host. Unless it is set, it leaves one usual pool beside the largest one. A busy pool
 * would otherwise keep the other roles of its database from getting any connection.
 */
export function hostConnections(rules: PoolRules, ofTemplate: number = USUAL_POOLS.connections): number {
  const largest = largestPool(rules);
  const isKept = ofTemplate === 0 || largest === 0;
  return rules.connections ?? (isKept ? ofTemplate : Math.max(ofTemplate, largest + USUAL_POOLS.size));
}

export function mistakesInPools(values: Values = {}): readonly string[] {
  const rules = poolRulesOf(values);
  const [largest, total] = [largestPool(rules), hostConnections(rules)];
  return [
    ...Object.entries(values).flatMap((one) => mistakeInPool(...one) ?? []),
    ...(largest < total
      ? []
      : [
          `a pool of ${largest} would leave nothing of host-connections=${total} to the others. Also set host-connections=${largest + USUAL_POOLS.size}`,
        ]),
  ];
}

/** @param value undefined removes the setting */
export function withPoolSetting({ pools, ...spec }: Spec, name: string, value: string | undefined): Spec {
  const entries = Object.entries(pools ?? {}).filter(([other]) => other !== name);
  if (value !== undefined) entries.push([name, value]);
  entries.sort(([a], [b]) => (a < b ? -1 : 1));
  return entries.length === 0 ? spec : { ...spec, pools: Object.fromEntries(entries) };
}

/** @param size for each role of the database, on each host. Undefined removes it */
export function withPoolSize(spec: Spec, database: string, size: number | undefined): Spec {
  return withPoolSetting(spec, `database.${database}.pool-size`, size?.toString());
}

export function poolSizeOf(spec: Spec | undefined, database: string): number {
  const rules = poolRulesOf(spec?.pools);
  return rules.database.get(database)?.size ?? rules.size ?? USUAL_POOLS.size;
}

/** A short checksum (FNV-1a), by which a proxy says which values it has applied. */
export function poolsMark(values: Values = {}): string {
  const text = JSON.stringify(Object.entries(values).sort(([a], [b]) => (a < b ? -1 : 1)));
  const step = (hash: bigint, byte: number): bigint =>
    BigInt.asUintN(64, (hash ^ BigInt(byte)) * 0x100000001b3n);
  return new TextEncoder().encode(text).reduce(step, 0xcbf29ce484222325n).toString(16);
}

/**
 * The spec to store. A command of 0.6.0 drops the pools from its proposal without knowing, so they stay. A command that
 * removes the last setting sends an empty record.
 */
export function keepingPools({ pools: proposed, ...next }: Spec, stored: Spec | undefined): Spec {
  const pools = proposed ?? stored?.pools ?? {};
  return Object.keys(pools).length === 0 ? next : { ...next, pools };
}
