import type {
  Bouncer,
  BouncerDatabase,
  BouncerPool,
  PauseScope,
  PoolMode,
} from '../../domain/routing/bouncer.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { runWithDeadline, sleep, withLinkedSignal } from '../../util/time/deadline.js';
import { inLanes } from '../../util/tasks/lanes.js';
import { until } from '../../util/time/until.js';
import { PgBouncerConnections } from './connections.js';
import {
  ALREADY_PAUSED,
  ConsoleClient,
  errorContains,
  quoted,
  socketPath,
  type ConsoleOptions,
  type ConsoleRow,
} from './console-connection.js';
import type { Dialect } from './dialect.js';
import type { ClientWay } from '../../domain/checks/rehearsal.js';
import { waysTo } from './client-ways.js';
import { ConfigLoader } from './loading/config-loader.js';
import { LoginGate } from './pausing/login-gate.js';
import { PoolWaker } from './pausing/pool-waker.js';
import { OverrideTable, type SettingValues } from './override-table.js';
import { PgBouncerPools } from './pool-reader.js';

/** The answer to RESUME if nothing is paused. */
const NOT_PAUSED = 'pooler is not paused/suspended';
/** The answer to RESUME of a single database that is not paused. */
const DATABASE_NOT_PAUSED = 'is not paused';
/** The answer to PAUSE or RESUME of a database that does not exist. */
const NO_DATABASE = 'no such database';

const DRAIN_CHECK_INTERVAL = 5;
const LOGIN_CHECK_INTERVAL = 2;
const LOGIN_WAIT = 250;

/** With this default_pool_size, a pool that has a server connection opens no other. */
const NO_GROWTH = '1';

const never = new AbortController().signal;

const isLogin = (server: ConsoleRow): boolean => server['state'] === 'new';

/**
 * PgBouncer normally answers within a few milliseconds. If a PAUSE has no answer after this time (in ms), pgcm assumes
 * that the PAUSE has arrived and is waiting for open transactions.
 */
const RECEIVED_AFTER = 100;

/** After this time (in ms), pgcm asks on another connection to find that out sooner. */
const ASK_AFTER = 10;

/**
 * The maximum number of `PAUSE <database>` commands that run at the same time. Each command needs its own admin
 * connection, because PAUSE blocks until the open transactions have ended.
 */
const PAUSES_AT_ONCE = 8;

/**
 * Controls a PgBouncer through its admin console, see "Admin console" in https://www.pgbouncer.org/usage.html. Tested
 * with PgBouncer 1.18 and 1.24.
 */
export class PgBouncer implements Bouncer {
  readonly name: string;
  readonly connections: PgBouncerConnections;
  readonly poolReader: PgBouncerPools;
  readonly loader: ConfigLoader;
  readonly overrides: OverrideTable = new OverrideTable(this);
  readonly #options: ConsoleOptions;
  readonly #console: ConsoleClient;
  readonly #waker: PoolWaker;
  readonly #gate: LoginGate | undefined;
  #hasResumed = false;
  #hasDroppedLeftovers = false;
  /** The databases that were paused most recently. They are resumed first, because their clients are waiting. */
  #paused: PauseScope = [];
  /** Resolves when no RESUME is on its way. Each PAUSE waits for that, because a late RESUME would end it. */
  #resuming: Promise<unknown> = Promise.resolve();

  constructor(options: ConsoleOptions) {
    this.#options = options;
    this.#console = new ConsoleClient(options);
    this.#waker = new PoolWaker(this.#console, this.overrides, options.database);
    this.#gate =
      options.delaysPackets === false ? undefined : new LoginGate(this.#console, this.#waker, options);
    this.loader = new ConfigLoader(this.#console, (...args) => this.#sendReload(...args));
    this.name = socketPath(options);
    this.connections = new PgBouncerConnections(this.#console, options.database, options.timeout);
    this.poolReader = new PgBouncerPools(this.#console, this.overrides, options.database);
  }

  async databases(signal: AbortSignal): Promise<readonly BouncerDatabase[]> {
    const rows = await this.#console.ask('SHOW DATABASES', signal);
    return rows.map((row) => this.#database(row)).filter(({ name }) => name !== this.#options.database);
  }

  async pools(signal: AbortSignal): Promise<readonly BouncerPool[]> {
    const rows = await this.#console.ask('SHOW POOLS', signal);
    return rows.map((row) => this.#pool(row)).filter(({ database }) => database !== this.#options.database);
  }

  /** See `waysTo`. */
  ways(primary: string, usualPort: number | undefined, signal: AbortSignal): Promise<readonly ClientWay[]> {
    return waysTo(this.#console, primary, usualPort, signal);
  }

  async pause(scope: PauseScope, signal: AbortSignal): Promise<void> {
    await this.#resuming;
    this.#paused = scope;
    const commands = pauseCommands(scope);
    const sent = new Set<string>();
    const onSent = (command: string): void => {
      sent.add(command);
      if (sent.size < commands.length) return;
      this.#gate?.notePause();
      // The table reads the size first, so its SET arrives after the PAUSE. If it fails, `resume` tries again.
      this.overrides.withdraw('pool-growth', never).catch(() => undefined);
    };
    let isAnswered = false;
    try {
      await inLanes(commands, PAUSES_AT_ONCE, signal, (command, on) =>
        this.#pauseOne(command, on, () => onSent(command)),
      );
      isAnswered = true;
      await this.#untilDrained(scope, signal);
      this.#gate?.prepare();
    } catch (error) {
      // There is nothing to undo if pgcm sent no PAUSE, or if PgBouncer refused the only PAUSE.
      const isRefused = commands.length === 1 && !isAnswered && hasCode(error, 'refused');
      if (sent.size === 0 || isRefused) throw error;
      throw await this.#undo(error);
    }
  }

  async untilNoLogins(scope: PauseScope, signal: AbortSignal): Promise<void> {
    await this.#briefly(async () => {
      await Promise.all([
        this.#waker.suspend(never),
        this.overrides.declare('pool-growth', { default_pool_size: NO_GROWTH }, never),
      ]);
    }, signal);
    await this.#untilServers((all) => {
      const servers = all.filter((server) => this.#isIn(scope, server));
      this.#gate?.noteServers(servers);
      return !servers.some(isLogin);
    }, signal);
  }

  #untilNone(matches: (server: ConsoleRow) => boolean, signal: AbortSignal): Promise<void> {
    return this.#untilServers((servers) => !servers.some(matches), signal);
  }

  #untilServers(areReady: (servers: readonly ConsoleRow[]) => boolean, signal: AbortSignal): Promise<void> {
    return this.#briefly(async (on) => {
      while (!areReady(await this.#console.ask('SHOW SERVERS', on))) await sleep(LOGIN_CHECK_INTERVAL, on);
    }, signal);
  }

  async #briefly(work: (signal: AbortSignal) => Promise<void>, signal: AbortSignal): Promise<void> {
    try {
      await runWithDeadline('waiting for logins', this.#options.loginWait ?? LOGIN_WAIT, signal, work);
    } catch (error) {
      // A slow login must not prevent the command that follows. If the admin console is down, that command will fail
      // and report the error.
      if (!hasCode(error, 'timed-out', 'unavailable', 'refused')) throw error;
    }
  }

  async #pauseOne(command: string, signal: AbortSignal, onSent: () => void): Promise<void> {
    try {
      await this.#console.askPatiently(command, signal, onSent);
    } catch (error) {
      if (![NO_DATABASE, ALREADY_PAUSED].some((text) => errorContains(error, text))) throw error;
    }
  }

  async packetRuleError(signal: AbortSignal): Promise<string | undefined> {
    return this.#gate?.error(signal);
  }

  async hold(scope: PauseScope, signal: AbortSignal): Promise<void> {
    await this.#resuming;
    this.#paused = scope;
    await inLanes(pauseCommands(scope), PAUSES_AT_ONCE, signal, (command, on) =>
      this.#pauseWithoutWaiting(command, on),
    );
    this.#waker.suspend(never).catch(() => undefined);
    this.#gate?.prepare();
  }

  /**
   * Sends a PAUSE, but does not wait for open transactions. The PAUSE stays in effect after the admin connection is
   * closed.
   */
  async #pauseWithoutWaiting(command: string, signal: AbortSignal): Promise<void> {
    const enough = new AbortController();
    let timer: NodeJS.Timeout | undefined;
    // PgBouncer serves all ready connections in each round. So two later answers show that it has handled the PAUSE.
    const overtake = async (): Promise<void> => {
      if ((await sleep(ASK_AFTER, enough.signal)) === 'aborted') return;
      await this.#console.ask('SHOW VERSION', signal);
      await this.#console.ask('SHOW VERSION', signal);
      enough.abort();
    };
    const onSent = (): void => {
      timer ??= setTimeout(() => enough.abort(), RECEIVED_AFTER);
      overtake().catch(() => undefined);
    };
    try {
      await withLinkedSignal(signal, enough.signal, (on) => this.#pauseOne(command, on, onSent));
    } catch (error) {
      if (!enough.signal.aborted || signal.aborted) throw error;
    } finally {
      clearTimeout(timer);
      enough.abort();
    }
  }

  /** See `PgBouncerConnections.pauseAtOnce`. */
  async holdAtOnce(signal: AbortSignal): Promise<void> {
    await this.#resuming;
    this.#paused = 'all';
    await this.connections.pauseAtOnce(signal);
    this.#gate?.prepare();
  }

  resume(signal: AbortSignal): Promise<'resumed' | 'was-not-paused'> {
    // One at a time: after a PAUSE that is given up, two callers resume, and the second would open the first one's gate.
    const resuming = this.#resuming.then(
      () => this.#gate?.around(this.#paused, () => this.#resume(signal), signal) ?? this.#resume(signal),
    );
    this.#resuming = Promise.allSettled([resuming]).then(() => undefined);
    return resuming;
  }

  async #resume(signal: AbortSignal): Promise<'resumed' | 'was-not-paused'> {
    const lifted: string[] = [];
    const lift = async (command: string): Promise<void> => {
      if (await this.#lift(command, signal)) lifted.push(command);
    };
    if (this.#paused !== 'all') for (const name of this.#paused) await lift(`RESUME ${quoted(name)}`);
    await lift('RESUME');
    for (const { name, paused } of await this.databases(signal)) {
      if (paused) await lift(`RESUME ${quoted(name)}`);
    }
    this.#paused = [];
    await this.overrides.withdraw('pool-growth', never);
    // A process that died just before its PAUSE has left pools that cannot grow.
    if (!this.#hasResumed && (await this.overrides.read(signal)).usual.get('default_pool_size') === NO_GROWTH)
      await this.#dropLeftovers(signal);
    this.#hasResumed = true;
    return lifted.length > 0 ? 'resumed' : 'was-not-paused';
  }

  endWaking(signal: AbortSignal): Promise<void> {
    return this.#waker.endIfDone(signal);
  }

  async dropLeftovers(signal: AbortSignal): Promise<void> {
    if (this.#hasResumed && !this.#hasDroppedLeftovers && !this.overrides.hasReloaded)
      await this.#dropLeftovers(signal);
  }

  async #dropLeftovers(signal: AbortSignal): Promise<void> {
    try {
      // `loader` could point PgBouncer to a file in which the earlier process had not yet saved the newest route.
      await this.#sendReload(() => this.#untilNone(isLogin, signal), signal);
    } catch (error) {
      // PgBouncer logs why it refuses its file. The RELOAD after the correction of the file restores the settings.
      if (!hasCode(error, 'refused')) throw error;
    }
    this.#hasDroppedLeftovers = true;
  }

  #sendReload(whenReady: () => Promise<unknown>, signal: AbortSignal): Promise<void> {
    const isPaused = this.#paused === 'all' || this.#paused.length > 0;
    if (isPaused) this.#gate?.noteReloadInPause();
    const send = (): Promise<unknown> => whenReady().then(() => this.#console.ask('RELOAD', signal));
    return this.overrides.reload(send, isPaused, signal);
  }

  /** Sends a RESUME command. Returns false if there was nothing to resume. */
  async #lift(command: string, signal: AbortSignal): Promise<boolean> {
    try {
      await this.#console.ask(command, signal);
      return true;
    } catch (error) {
      if ([NOT_PAUSED, DATABASE_NOT_PAUSED, NO_DATABASE].some((text) => errorContains(error, text)))
        return false;
      throw error;
    }
  }

  async reload(signal: AbortSignal): Promise<void> {
    // RELOAD frees the TLS settings that a handshake with PostgreSQL still reads, and PgBouncer can then crash. A login
    // to a lost primary has no TLS yet, so it does not delay a failover.
    const isShakingHands = (server: ConsoleRow): boolean => isLogin(server) && Boolean(server['tls']);
    await this.loader.reload(() => this.#untilNone(isShakingHands, signal), signal);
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

  /**
   * Waits until no server connection of the paused databases is in use. PgBouncer's answer to PAUSE does not prove that:
   * - "Already paused" may refer to a PAUSE that is still waiting for transactions.
   * - Once anybody has run WAIT_CLOSE, PgBouncer 1.18 and 1.24 answer every PAUSE at once.
   */
  async #untilDrained(scope: PauseScope, signal: AbortSignal): Promise<void> {
    const isInUse = (server: ConsoleRow): boolean =>
      this.#isIn(scope, server) && ['active', 'tested'].includes(this.#text(server, 'state') ?? '');
    // With many roles, SHOW POOLS has far more rows.
    const isDrained = async (): Promise<boolean> =>
      !(await this.#console.ask('SHOW SERVERS', signal)).some(isInUse);
    const what = `PgBouncer at ${this.name}: waiting for open transactions`;
    await until(isDrained, { what, every: DRAIN_CHECK_INTERVAL }, signal);
  }

  /**
   * Sends RESUME after a failed PAUSE, because PgBouncer would otherwise keep its clients waiting. Never throws.
   * @returns the error that the caller should throw
   */
  async #undo(error: unknown): Promise<unknown> {
    try {
      await this.resume(never);
      return error;
    } catch (failure) {
      return new PgcmError(
        error instanceof PgcmError ? error.code : 'unavailable',
        `${describeError(error)}. The RESUME after this error failed, too: ${describeError(failure)}. ` +
          `If this PgBouncer still runs, its clients wait until its admin console receives RESUME`,
        { cause: error },
      );
    }
  }

  #isIn(scope: PauseScope, row: ConsoleRow): boolean {
    return scope === 'all' || scope.includes(this.#text(row, 'database') ?? '');
  }

  #database(row: ConsoleRow): BouncerDatabase {
    return {
      name: this.#text(row, 'name') ?? '',
      host: this.#text(row, 'host'),
      port: this.#number(row, 'port'),
      paused: this.#number(row, 'paused') !== 0,
      poolMode: this.#poolMode(row),
    };
  }

  #pool(row: ConsoleRow): BouncerPool {
    return {
      database: this.#text(row, 'database') ?? '',
      user: this.#text(row, 'user') ?? '',
      clientsWaiting: this.#number(row, 'cl_waiting'),
      servers: ['sv_active', 'sv_idle', 'sv_used', 'sv_tested'].reduce(
        (sum, column) => sum + this.#number(row, column),
        0,
      ),
      longestWait: this.#number(row, 'maxwait') * 1_000 + this.#number(row, 'maxwait_us') / 1_000,
      poolMode: this.#poolMode(row),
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

function pauseCommands(scope: PauseScope): readonly string[] {
  return scope === 'all' ? ['PAUSE'] : scope.map((name) => `PAUSE ${quoted(name)}`);
}
