import type { LoginRule } from '../../../domain/checks/rehearsal.js';
import type { Overrides } from '../../../domain/routing/overrides.js';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import type { ConsoleClient, ConsoleRow } from '../console-connection.js';
import { readConnectionLimits } from './connection-limits.js';

/** With this setting, a pool that has clients logs in although none of them waits. */
const WAKING = { min_pool_size: (usual: string): string => (usual === '0' ? '1' : usual) };

/** The setting applies to all pools. More could exceed this host's usual share of max_connections. */
const MOST_POOLS_TO_WAKE = 40;

/** For a pool without a known CONNECTION LIMIT, whose login may never succeed. PgBouncer tries three times a second. */
const KEEPS_TRYING: Milliseconds = 120_000;

export const poolOf = ({ database, user }: ConsoleRow): string => JSON.stringify([database, user]);

/** A connection to the former primary does not count, because it is about to be closed. */
export const isReady = (server: ConsoleRow): boolean =>
  server['state'] !== 'new' && Number(server['close_needed']) === 0;

/** Makes idle pools log in. Only a login that succeeds makes PgBouncer forget one that has failed. */
export class PoolWaker {
  readonly #console: ConsoleClient;
  readonly #overrides: Overrides;
  readonly #adminDatabase: string;
  /** The pools whose connections a pause has closed, and until when that counts. */
  readonly #emptied = new Map<string, Milliseconds>();
  #rules: ReadonlyMap<string, LoginRule> = new Map();
  /** A rule has PostgreSQL's name of the database, and a pool has PgBouncer's. */
  #realNames: ReadonlyMap<unknown, unknown> = new Map();
  #endsAt: Milliseconds | undefined;
  #mustWake = false;

  constructor(console: ConsoleClient, overrides: Overrides, adminDatabase: string) {
    this.#console = console;
    this.#overrides = overrides;
    this.#adminDatabase = adminDatabase;
  }

  noteRules(rules: readonly LoginRule[]): void {
    this.#rules = new Map(rules.map((rule) => [poolOf({ database: rule.database, user: rule.user }), rule]));
  }

  /** @param databases the rows of SHOW DATABASES */
  noteDatabases(databases: readonly ConsoleRow[]): void {
    this.#realNames = new Map(databases.map(({ name, database }) => [name, database]));
  }

  /** Whether PostgreSQL turns a pool's login away, as for a dropped role. To wait for such a login helps nobody. */
  isClosed(pool: ConsoleRow): boolean {
    return this.#ruleOf(pool)?.whyClosed !== undefined;
  }

  /** Whether PostgreSQL may have refused the pool's last login for a CONNECTION LIMIT. */
  mayBeLimited(pool: ConsoleRow): boolean {
    return this.#ruleOf(pool)?.isLimited !== false;
  }

  noteEmptied(pools: Iterable<string>, countsFor: Milliseconds = Infinity): void {
    for (const pool of pools) this.#emptied.set(pool, monotonic() + countsFor);
  }

  /** The next `choose` returns these pools, whatever else is there. A refusal may have spoilt them already. */
  insistOn(pools: Iterable<string>): void {
    this.noteEmptied(pools);
    this.#mustWake = true;
  }

  /**
   * Call this once, at the end of a pause, after `noteDatabases`.
   * @returns the idle pools that the pause has emptied, or none if `begin` could harm another pool
   */
  choose(clients: readonly ConsoleRow[], databases: readonly ConsoleRow[]): readonly string[] {
    const emptied = new Set([...this.#emptied].filter(([, end]) => end > monotonic()).map(([pool]) => pool));
    const mustWake = this.#mustWake;
    this.#emptied.clear();
    this.#mustWake = false;
    const used = new Set(clients.filter((client) => !this.isClosed(client)).map(poolOf));
    const waiting = new Set(clients.filter(({ state }) => state === 'waiting').map(poolOf));
    // An entry with `user=` logs in even without clients.
    const forced = databases.flatMap(({ name: database, force_user: user }) =>
      user ? { database, user } : [],
    );
    const reached = new Map(
      [...clients, ...forced]
        .filter(({ database }) => database !== this.#adminDatabase)
        .map((pool) => [poolOf(pool), pool]),
    );
    if (reached.size > MOST_POOLS_TO_WAKE) return [];
    // A pool that was empty anyway must not take a connection that another one needs, or be spoilt by a refusal.
    for (const [name, pool] of mustWake ? [] : reached) {
      const isHarmless = this.isClosed(pool) || this.#ruleOf(pool)?.isLimited === false;
      if (!emptied.has(name) && !waiting.has(name) && !isHarmless) return [];
    }
    // Without a pause, the clients that wait now may be served before their pool is emptied.
    return [...emptied].filter((pool) => used.has(pool) && (mustWake || !waiting.has(pool)));
  }

  begin(signal: AbortSignal): Promise<void> {
    this.#endsAt = monotonic() + KEEPS_TRYING;
    return this.#overrides.declare('idle-pools', WAKING, signal);
  }

  /** A pause would break these logins. `endIfDone` goes on with them. */
  suspend(signal: AbortSignal): Promise<void> {
    return this.#overrides.withdraw('idle-pools', signal);
  }

  /** PostgreSQL may refuse the very login that `begin` has caused. To stop then would spoil a pool that was sound. */
  async endIfDone(signal: AbortSignal): Promise<void> {
    const endsAt = this.#endsAt;
    if (endsAt === undefined) return;
    const wasSuspended = this.#overrides.stateOf('idle-pools') === 'none';
    const isDone = await this.#isDone(monotonic() >= endsAt, signal);
    if (this.#endsAt !== endsAt) return;
    if (isDone) this.#endsAt = undefined;
    if (isDone || wasSuspended) await this.#overrides.declare('idle-pools', isDone ? {} : WAKING, signal);
  }

  async #isDone(isLate: boolean, signal: AbortSignal): Promise<boolean> {
    const servers = await this.#console.ask('SHOW SERVERS', signal);
    const served = new Set(servers.filter(isReady).map(poolOf));
    const empty = (await this.#console.ask('SHOW POOLS', signal, 'unused'))
      .filter((pool) => pool['database'] !== this.#adminDatabase && Number(pool['cl_active']) > 0)
      .filter((pool) => !served.has(poolOf(pool)));
    if (empty.length === 0) return true;
    // At PgBouncer's own limits, an idle pool does not even try.
    const isAtLimit = await readConnectionLimits(this.#console, signal);
    const trying = empty.filter((pool) => !isAtLimit(pool, servers) && !this.isClosed(pool));
    return isLate ? !trying.some((pool) => this.#ruleOf(pool)?.isLimited === true) : trying.length === 0;
  }

  #ruleOf({ database, user }: ConsoleRow): LoginRule | undefined {
    return this.#rules.get(poolOf({ database: this.#realNames.get(database), user }));
  }
}
