import { quote } from '../../domain/address.js';
import type { PoolReader, PoolSettings, PoolUse } from '../../domain/routing/pool-limit.js';
import type { ConsoleClient } from './console-connection.js';
import { settingsOf } from './endpoints/derive.js';
import { iniItems } from './ini-syntax.js';
import { connectionValue } from './ini.js';
import type { LivingPools } from './living-pools.js';
import type { OverrideTable } from './override-table.js';

const COMPARED: readonly string[] = [
  ...['default_pool_size', 'max_db_connections', 'max_user_connections', 'max_client_conn'],
  'client_tls_sslmode',
];

/** Reads the sizes and the use of the pools from PgBouncer's admin console. */
export class PgBouncerPools implements PoolReader {
  /** Whether the file of the last `mismatch` has a pool that default_pool_size does not limit. */
  hasOwnSizes = false;
  #roleSizes: ReadonlyMap<unknown, number> = new Map();
  readonly #console: ConsoleClient;
  readonly #overrides: OverrideTable;
  readonly #pools: LivingPools;
  readonly #adminDatabase: string;

  constructor(console: ConsoleClient, overrides: OverrideTable, pools: LivingPools, adminDatabase: string) {
    this.#pools = pools;
    this.#console = console;
    this.#overrides = overrides;
    this.#adminDatabase = adminDatabase;
  }

  async read(signal: AbortSignal): ReturnType<PoolReader['read']> {
    const config = await this.#overrides.read(signal);
    const valueOf = (name: string): number => Number(config.usual.get(name));
    const usual: PoolSettings = {
      default_pool_size: valueOf('default_pool_size'),
      min_pool_size: valueOf('min_pool_size'),
      server_idle_timeout: valueOf('server_idle_timeout'),
      server_lifetime: valueOf('server_lifetime'),
      server_connect_timeout: valueOf('server_connect_timeout'),
      max_db_connections: valueOf('max_db_connections'),
      max_user_connections: valueOf('max_user_connections'),
    };
    const databases = await this.#console.ask('SHOW DATABASES', signal);
    const sizes = new Map(databases.map(({ name, pool_size }) => [name, Number(pool_size)]));
    const relayed = new Set(databases.flatMap((row) => (row['is_relayed'] === true ? [row['name']] : [])));
    const pools = (await this.#pools.read(signal))
      .filter(({ database }) => database !== this.#adminDatabase)
      .filter(({ database }) => !relayed.has(database))
      .map((row): PoolUse => {
        const size = sizes.get(row['database']);
        return {
          user: String(row['user']),
          ownSize:
            this.#roleSizes.get(row['user']) ??
            (size === Number(config.present.get('default_pool_size')) ? undefined : size),
          active: Number(row['sv_active']) + Number(row['sv_tested']),
          idle: Number(row['sv_idle']) + Number(row['sv_used']),
          waiting: Number(row['cl_waiting']),
        };
      });
    return { usual, pools };
  }

  /** The first setting of the pools in which PgBouncer differs from this file. It answers OK to a RELOAD that has failed. */
  async mismatch(ini: string, signal: AbortSignal): Promise<string | undefined> {
    const { databases, users } = entriesOf(ini);
    const sizesOf = (entries: Entries): ReadonlyMap<string, number> =>
      new Map(
        [...entries].flatMap(([name, text]) => {
          const size = connectionValue(text, 'pool_size');
          return size === undefined ? [] : [[name, Number(size)] as const];
        }),
      );
    this.#roleSizes = sizesOf(users);
    this.hasOwnSizes = sizesOf(databases).size + this.#roleSizes.size > 0;
    const [{ usual }, wanted] = [await this.#overrides.read(signal), settingsOf(ini)];
    const setting = COMPARED.find((name) => name in wanted && !isSame(usual.get(name), wanted[name]));
    if (setting !== undefined) return `${setting} is ${usual.get(setting)}`;
    for (const [command, entries] of [
      ['SHOW DATABASES', databases],
      ['SHOW USERS', users],
    ] as const) {
      const rows = entries.size === 0 ? [] : await this.#console.ask(command, signal);
      const shown = new Map(rows.map((row) => [row['name'], row]));
      for (const [name, text] of entries) {
        const differing = ['pool_size', 'pool_mode'].find((key) => {
          const value = connectionValue(text, key);
          return name !== '*' && value !== undefined && !isSame(shown.get(name)?.[key], value);
        });
        if (differing !== undefined) return `${quote(name)} has another ${differing}`;
      }
    }
    return undefined;
  }
}

type Entries = ReadonlyMap<string, string>;

function entriesOf(ini: string): Readonly<Record<'databases' | 'users', Entries>> {
  const found = { databases: new Map<string, string>(), users: new Map<string, string>() };
  let section = '';
  for (const item of iniItems(ini)) {
    if (item.kind === 'heading') section = item.name;
    else if (item.kind === 'entry' && (section === 'databases' || section === 'users'))
      found[section].set(item.key, item.value);
  }
  return found;
}

const isSame = (shown: unknown, written: string | undefined): boolean =>
  String(shown).trim() === written?.toLowerCase();
