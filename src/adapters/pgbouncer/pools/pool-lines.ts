import { z } from 'zod';
import {
  hostConnections,
  mistakeInPool,
  poolRulesOf,
  type OwnPool,
  type PoolRules,
} from '../../../domain/operations/spec-pools.js';
import type { Values } from '../../../domain/operations/spec.js';
import { unlessThrown } from '../../../util/outcomes.js';
import {
  linesOf,
  settingsOf,
  withEntries,
  withSettings,
  type BouncerSettings,
  type Parameter,
} from '../endpoints/derive.js';

/** What the spec's pools change in pgbouncer.ini. */

const storedPools = z.object({
  values: z.record(z.string(), z.string()),
  database: z.array(z.string()).readonly(),
  role: z.array(z.string()).readonly(),
  /** Whether PgBouncer knows a role's pool_size. Otherwise it could not load a file with one. */
  sizesRoles: z.boolean().optional(),
});

/**
 * The present values, and each name that has ever had one. Such a name keeps its line: PgBouncer disconnects the clients of a
 * database whose line is gone, even if `*` covers it, and keeps the old values of a role whose line is gone.
 */
export type KnownPools = Readonly<z.infer<typeof storedPools>>;

export const NO_POOLS: KnownPools = { values: {}, database: [], role: [] };

export function withValues(before: KnownPools, values: Values): KnownPools {
  const rules = poolRulesOf(values);
  const names = (kind: 'database' | 'role'): readonly string[] =>
    [...new Set([...before[kind], ...rules[kind].keys()])]
      .filter((name) => mistakeInPool(`${kind}.${name}.pool-size`, '1') === undefined)
      .sort();
  return { values, database: names('database'), role: names('role') };
}

/** This comment lets the next proxy go on from the file alone. */
const RECORD = '; From pgcm config: ';

export function poolsIn(ini: string): KnownPools {
  const line = ini.split('\n').find((one) => one.startsWith(RECORD));
  const stored = line && unlessThrown(() => storedPools.parse(JSON.parse(line.slice(RECORD.length))));
  return stored ? { ...stored, ...withValues(stored, stored.values) } : NO_POOLS;
}

const POOLING =
  /^(pool_mode|(min_|reserve_)?pool_size|reserve_pool|max_(db|user)_connections|server_lifetime)$/;

export const withoutPooling = (parameters: readonly Parameter[]): readonly Parameter[] =>
  parameters.filter(([name]) => !POOLING.test(name));

/**
 * Applies `pool-mode`, in a PgBouncer that has the relay. The text from `withPools` has the modes of the databases.
 * @param isSince124 an older PgBouncer cannot pool single databases beside sessions
 */
export function withMode(ini: string, isSince124: boolean): string {
  const own = settingsOf(ini);
  const mode = poolRulesOf(poolsIn(ini).values).mode ?? own['pool_mode'] ?? 'session';
  const text =
    mode === own['pool_mode'] ? ini : withSettings(ini, { pool_mode: mode }, 'Set with pgcm config.');
  if (mode !== 'session') return text;
  const lines = withEntries(text, 'databases', (parameters) => {
    const isPooled = isSince124 && (new Map(parameters).get('pool_mode') ?? 'session') !== 'session';
    // The general value becomes 0, which ends a session's backend with its client.
    return isPooled
      ? [['server_lifetime', own['server_lifetime'] ?? '3600'], ...parameters]
      : withoutPooling(parameters);
  });
  // A role's values would hold in all databases. A line needs a parameter.
  return withEntries(lines, 'users', (parameters) => [
    ...withoutPooling(parameters),
    ['max_user_connections', '-1'],
  ]);
}

export function withPools(ini: string, pools: KnownPools): string {
  const { values, database, role, sizesRoles = false } = pools;
  if (Object.keys(values).length + database.length + role.length === 0) return ini;
  const rules = poolRulesOf(values);
  const wildcard = linesOf(ini).findLast((one) => one.section === 'databases' && one.entry?.key === '*');
  const ofDatabases = database.map((name) => [name, parametersOf(rules.database.get(name))] as const);
  const ofRoles = role.map((name) => {
    const { size, mode } = rules.role.get(name) ?? {};
    return [name, parametersOf({ ...(sizesRoles && size && { size }), ...(mode && { mode }) })] as const;
  });
  const withDatabases = withLines(ini, 'databases', new Map(ofDatabases), wildcard?.entry?.value);
  // A line needs a parameter, and -1 stands for the general limit.
  const text = withLines(withDatabases, 'users', new Map(ofRoles), 'max_user_connections=-1');
  const settings = hostSettings(rules, settingsOf(ini));
  const hasSettings = Object.keys(settings).length > 0;
  return `${RECORD}${JSON.stringify(pools)}\n${hasSettings ? withSettings(text, settings, 'Set with pgcm config.') : text}`;
}

const parametersOf = ({ size, mode }: OwnPool = {}): string =>
  (size === undefined ? '' : ` pool_size=${size}`) +
  (mode === undefined || mode === 'session' ? '' : ` pool_mode=${mode}`);

/**
 * Appends parameters to the lines of these names. Of two values, PgBouncer uses the last.
 * @param usual begins the line of a name that has none. It comes first, so that it replaces no line of an included file
 */
function withLines(
  ini: string,
  section: 'databases' | 'users',
  added: ReadonlyMap<string, string>,
  usual: string | undefined,
): string {
  const missing = new Map(added);
  const lines = linesOf(ini).map(({ section: within, entry, text }) => {
    const more = within === section && entry !== undefined ? added.get(entry.key) : undefined;
    if (entry === undefined || more === undefined) return text;
    missing.delete(entry.key);
    return `${entry.key} = ${entry.value}${more}`;
  });
  const fresh = usual === undefined ? [] : [...missing].map(([name, more]) => `${name} = ${usual}${more}`);
  return [...(fresh.length > 0 ? [`[${section}]`, ...fresh, ''] : []), ...lines].join('\n');
}

function hostSettings(rules: PoolRules, own: Readonly<Record<string, string>>): BouncerSettings {
  const limits = ['max_db_connections', 'max_user_connections'].flatMap((name) => {
    const ofTemplate = Number(own[name] ?? 0);
    const limit = hostConnections(rules, ofTemplate);
    return limit === ofTemplate && rules.connections === undefined ? [] : [[name, limit] as const];
  });
  return {
    ...(rules.size !== undefined && { default_pool_size: rules.size }),
    ...Object.fromEntries(limits),
    ...(rules.clients !== undefined && { max_client_conn: rules.clients }),
    ...tlsSettings(rules, own),
  };
}

export const offersTls = (own: BouncerSettings): boolean => (own['client_tls_cert_file'] ?? '') !== '';

/** A demand for client certificates stays, because it may be all that keeps strangers out. */
export function tlsSettings({ tls }: PoolRules, own: BouncerSettings): BouncerSettings {
  const verifies = /^verify/i.test(String(own['client_tls_sslmode']));
  return tls === undefined || verifies || !offersTls(own) ? {} : { client_tls_sslmode: tls };
}
