import type {
  Bouncer,
  BouncerDatabase,
  BouncerPool,
  PauseScope,
  PoolChoice,
  PoolMode,
} from '../../domain/routing/bouncer.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import { PgBouncerConnections } from './connections.js';
import {
  ConsoleClient,
  errorContains,
  socketPath,
  type ConsoleOptions,
  type ConsoleRow,
} from './console-connection.js';
import type { Dialect } from './dialect.js';
import type { ClientWay } from '../../domain/checks/rehearsal.js';
import { waysTo } from './client-ways.js';
import { LivingPools } from './living-pools.js';
import { ConfigLoader } from './loading/config-loader.js';
import { isLogin, LoginWait } from './pausing/login-wait.js';
import { NO_GROWTH, PauseCommands } from './pausing/pause-commands.js';
import { PoolWaker } from './pausing/pool-waker.js';
import { waitLimitsOf } from './pausing/wait-limits.js';
import type { WaitLimit } from '../../domain/routing/wait-limits.js';
import { OverrideTable, type SettingValues } from './override-table.js';
import { PgBouncerPools } from './pool-reader.js';
import { PgBouncerRenewer } from './pools/pool-renewer.js';

/**
 * Controls a PgBouncer through its admin console, see "Admin console" in https://www.pgbouncer.org/usage.html. Tested
 * with PgBouncer 1.18 and 1.24.
 */
export class PgBouncer implements Bouncer {
  readonly name: string;
  readonly connections: PgBouncerConnections;
  readonly poolReader: PgBouncerPools;
  readonly renewer: PgBouncerRenewer;
  readonly loader: ConfigLoader;
  readonly overrides: OverrideTable = new OverrideTable(this);
  readonly waker: PoolWaker;
  readonly #options: ConsoleOptions;
  readonly #console: ConsoleClient;
  hasHadPools = false;
  readonly #living: LivingPools;
  readonly #logins: LoginWait;
  readonly #pausing: PauseCommands;
  #hasResumed = false;
  #hasDroppedLeftovers = false;

  constructor(options: ConsoleOptions) {
    this.#options = options;
    this.#console = new ConsoleClient(options);
    this.waker = new PoolWaker(this.#console, this.overrides, options.database);
    this.#living = new LivingPools(this.#console, (pool) => this.waker.isClosed(pool));
    this.#logins = new LoginWait(this.#console, options.loginWait);
    this.#pausing = new PauseCommands(this, this.#console, options, (signal) => this.#afterResume(signal));
    this.loader = new ConfigLoader(this.#console, (...args) => this.#sendReload(...args));
    this.name = socketPath(options);
    this.connections = new PgBouncerConnections(this.#console, options.database, options.timeout);
    this.poolReader = new PgBouncerPools(this.#console, this.overrides, this.#living, options.database);
    this.renewer = new PgBouncerRenewer(this, this.#console, this.#pausing);
  }

  async databases(signal: AbortSignal): Promise<readonly BouncerDatabase[]> {
    const rows = await this.#console.ask('SHOW DATABASES', signal);
    this.waker.noteDatabases(rows);
    return rows.map((row) => this.#database(row)).filter(({ name }) => name !== this.#options.database);
  }

  async pools(signal: AbortSignal, which?: PoolChoice): Promise<readonly BouncerPool[]> {
    const { database: own } = this.#options;
    const noteUnused = (database: string): boolean => {
      this.hasHadPools ||= database !== own;
      return true;
    };
    const unused = this.hasHadPools ? 'unused' : noteUnused;
    const rows = await (which === 'all'
      ? this.#living.read(signal)
      : this.#console.ask('SHOW POOLS', signal, which === undefined ? unused : undefined));
    const pools = rows.map((row) => this.#pool(row)).filter(({ database }) => database !== own);
    this.hasHadPools ||= pools.length > 0;
    return pools;
  }

  /** See `waysTo`. */
  ways(primary: string, usualPort: number | undefined, signal: AbortSignal): Promise<readonly ClientWay[]> {
    return waysTo(this.#console, this.#living, primary, usualPort, signal);
  }

  /** Without the temporary settings of this process. */
  async waitLimits(signal: AbortSignal): Promise<readonly WaitLimit[]> {
    const { version } = await this.dialect(signal);
    return waitLimitsOf((await this.overrides.read(signal)).usual, version, signal);
  }

  untilNoLogins(scope: PauseScope, signal: AbortSignal): Promise<void> {
    return this.#pausing.untilNoLogins(scope, signal);
  }

  pause(scope: PauseScope, signal: AbortSignal): Promise<void> {
    return this.#pausing.pause(scope, signal);
  }

  hold(scope: PauseScope, signal: AbortSignal): Promise<void> {
    return this.#pausing.hold(scope, signal);
  }

  /** See `PgBouncerConnections.pauseAtOnce`. */
  holdAtOnce(signal: AbortSignal): Promise<void> {
    return this.#pausing.holdAtOnce(signal);
  }

  resume(signal: AbortSignal): Promise<'resumed' | 'was-not-paused'> {
    return this.#pausing.resume(signal);
  }

  finishResume(signal: AbortSignal): Promise<void> {
    return this.#pausing.finishResume(signal);
  }

  packetRuleError(signal: AbortSignal): Promise<string | undefined> {
    return this.#pausing.packetRuleError(signal);
  }

  endWaking(signal: AbortSignal): Promise<void> {
    return this.waker.endIfDone(signal);
  }

  /** A process that died just before its PAUSE has left pools that cannot grow. */
  async #afterResume(signal: AbortSignal): Promise<void> {
    if (!this.#hasResumed && (await this.overrides.read(signal)).usual.get('default_pool_size') === NO_GROWTH)
      await this.#dropLeftovers(signal);
    this.#hasResumed = true;
  }

  async dropLeftovers(signal: AbortSignal): Promise<void> {
    if (this.#hasResumed && !this.#hasDroppedLeftovers && !this.overrides.hasReloaded)
      await this.#dropLeftovers(signal);
  }

  async #dropLeftovers(signal: AbortSignal): Promise<void> {
    try {
      // `loader` could point PgBouncer to a file in which the earlier process had not yet saved the newest route.
      await this.#sendReload(() => this.#logins.untilNone(isLogin, signal), signal);
    } catch (error) {
      // PgBouncer logs why it refuses its file. The RELOAD after the correction of the file restores the settings.
      if (!hasCode(error, 'refused')) throw error;
    }
    this.#hasDroppedLeftovers = true;
  }

  #sendReload(whenReady: () => Promise<unknown>, signal: AbortSignal): Promise<void> {
    const send = async (): Promise<void> => {
      await whenReady();
      await this.#console.ask('RELOAD', signal).catch((error: unknown) => {
        // Only 1.25 and later say so, and they may have applied a part. Callers check the result for every version.
        if (!errorContains(error, 'RELOAD failed')) throw error;
      });
    };
    return this.overrides.reload(send, this.#pausing.isPaused, signal);
  }

  async reload(signal: AbortSignal): Promise<void> {
    // RELOAD frees the TLS settings that a handshake with PostgreSQL still reads, and PgBouncer can then crash. A login
    // to a lost primary has no TLS yet, so it does not delay a failover.
    const isShakingHands = (server: ConsoleRow): boolean => isLogin(server) && Boolean(server['tls']);
    await this.loader.reload(() => this.#logins.untilNone(isShakingHands, signal), signal);
  }

  async settings(signal: AbortSignal): Promise<SettingValues> {
    const settings = new Map<string, string>();
    for (const row of await this.#console.ask('SHOW CONFIG', signal)) {
      const value = this.#text(row, 'value');
      if (value !== undefined) settings.set(String(row['key']), value);
    }
    return settings;
  }

  async setting(name: string, signal: AbortSignal): Promise<string> {
    const value = (await this.settings(signal)).get(name);
    if (value === undefined) throw this.#invalid(`the answer to SHOW CONFIG does not contain ${name}`);
    return value;
  }

  async dialect(signal: AbortSignal): Promise<Dialect> {
    const [row = {}] = await this.#console.ask('SHOW VERSION', signal);
    const settings = await this.#console.ask('SHOW CONFIG', signal);
    return {
      version: /\d+\.[\d.]+/.exec(this.#text(row, 'version') ?? '')?.[0] ?? 'of this host',
      defaults: new Map(
        settings.map((one) => [String(one['key']), typeof one['default'] === 'string' ? one['default'] : '']),
      ),
    };
  }

  /** For `overrides`. PgBouncer shows a long time as 1e+06, and accepts that form. */
  async set(name: string, value: string, signal: AbortSignal): Promise<void> {
    // Guard against injection: allow only the characters that pgcm needs in setting names and values.
    if (!/^[a-z_]+$/.test(name) || !/^[\w.:, +-]*$/.test(value)) {
      throw new PgcmError('internal', `PgBouncer at ${this.name}: cannot SET ${name} to ${value}`);
    }
    await this.#console.ask(`SET ${name}='${value}'`, signal);
  }

  #database(row: ConsoleRow): BouncerDatabase {
    return {
      name: this.#text(row, 'name') ?? '',
      host: this.#text(row, 'host'),
      port: this.#number(row, 'port'),
      paused: this.#number(row, 'paused') !== 0,
      poolMode: this.#poolMode(row),
      ...(row['is_relayed'] === true && { isRelayed: true }),
    };
  }

  #pool(row: ConsoleRow): BouncerPool {
    return {
      database: this.#text(row, 'database') ?? '',
      user: this.#text(row, 'user') ?? '',
      clients: this.#number(row, 'cl_active') + this.#number(row, 'cl_waiting'),
      clientsWaiting: this.#number(row, 'cl_waiting'),
      servers: ['sv_active', 'sv_idle', 'sv_used', 'sv_tested'].reduce(
        (sum, column) => sum + this.#number(row, column),
        0,
      ),
      longestWait: this.#number(row, 'maxwait') * 1_000 + this.#number(row, 'maxwait_us') / 1_000,
      poolMode: this.#poolMode(row),
      ...(this.waker.isClosed(row) && { isClosed: true }),
    };
  }

  /** @throws PgcmError `invalid-answer` */
  #text(row: ConsoleRow, column: string): string | undefined {
    const value = row[column];
    if (value === null) return undefined;
    if (typeof value === 'string' || typeof value === 'number') return String(value);
    throw this.#invalid(
      `the answer has no valid column ${column}; check that this socket belongs to a PgBouncer`,
    );
  }

  /** @throws PgcmError `invalid-answer` */
  #number(row: ConsoleRow, column: string): number {
    const text = this.#text(row, column) ?? '';
    if (/^\d+$/.test(text)) return Number(text);
    throw this.#invalid(`the answer should contain a number in the column ${column}, but contains "${text}"`);
  }

  /** Returns undefined if the default pool mode applies. */
  #poolMode(row: ConsoleRow): PoolMode | undefined {
    const text = this.#text(row, 'pool_mode');
    return text === 'session' || text === 'transaction' || text === 'statement' ? text : undefined;
  }

  #invalid(why: string): PgcmError {
    return new PgcmError('invalid-answer', `PgBouncer at ${this.name}: ${why}`);
  }
}
