import type { PoolReader, PoolSettings, PoolUse } from '../../domain/routing/pool-limit.js';
import type { ConsoleClient } from './console-connection.js';
import type { LivingPools } from './living-pools.js';
import type { OverrideTable } from './override-table.js';

/** Reads the sizes and the use of the pools from PgBouncer's admin console. */
export class PgBouncerPools implements PoolReader {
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
    const pools = (await this.#pools.read(signal))
      .filter(({ database }) => database !== this.#adminDatabase)
      .map((row): PoolUse => {
        const size = sizes.get(row['database']);
        return {
          ownSize: size === Number(config.present.get('default_pool_size')) ? undefined : size,
          active: Number(row['sv_active']) + Number(row['sv_tested']),
          idle: Number(row['sv_idle']) + Number(row['sv_used']),
          waiting: Number(row['cl_waiting']),
        };
      });
    return { usual, pools };
  }
}
