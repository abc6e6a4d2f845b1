import { OverrideTable, type SettingValues } from '../../src/adapters/pgbouncer/override-table.js';
import type { Bouncer, BouncerDatabase, BouncerPool, PauseScope } from '../../src/domain/routing/bouncer.js';
import { PgcmError } from '../../src/domain/errors.js';
import { abortError } from '../../src/util/time/deadline.js';

/**
 * A fake PgBouncer that records the commands it receives. It behaves like a real PgBouncer in these ways:
 * - RELOAD reports success even if the config file is invalid.
 * - RELOAD resets the settings that SET has changed.
 * - A restart ends a pause.
 */
export class FakeBouncer implements Bouncer {
  readonly name: string;
  readonly overrides: OverrideTable = new OverrideTable(this);
  /** All commands that this PgBouncer has accepted, in order. */
  readonly commands: string[] = [];
  /** True after a plain PAUSE (without a database name), which pauses all databases. */
  #pausedAll = false;
  #pausedDatabases = new Set<string>();
  /** The rows of SHOW POOLS. */
  waiting: readonly BouncerPool[] = [];
  /** The number of open transactions. PAUSE waits for them. */
  openTransactions = 0;
  /** Returns the databases in the config file, or undefined if the file cannot be read. */
  file: (() => readonly BouncerDatabase[] | undefined) | undefined;
  /** The settings in the config file. */
  readonly fileSettings = new Map([
    ['server_login_retry', '15'],
    ['pool_mode', 'transaction'],
    ['max_prepared_statements', '200'],
    ['query_wait_timeout', '120'],
    ['max_db_connections', '0'],
    ['max_user_connections', '0'],
  ]);
  #settings = new Map(this.fileSettings);
  #databases: readonly BouncerDatabase[];
  #condition: 'up' | 'down' | 'frozen' = 'up';
  #wake: (() => void)[] = [];

  constructor(databases: readonly BouncerDatabase[] = [], name = 'fake') {
    this.#databases = databases;
    this.name = name;
  }

  /** Whether at least one database is paused. */
  get paused(): boolean {
    return this.#pausedAll || this.#pausedDatabases.size > 0;
  }

  set paused(paused: boolean) {
    this.#pausedAll = paused;
    this.#pausedDatabases.clear();
  }

  /** Simulates a stopped PgBouncer: nothing listens on its socket any more. */
  stop(): void {
    this.#condition = 'down';
  }

  /** Starts the process again. The new process reads the config file and is not paused. */
  start(): void {
    this.#condition = 'up';
    this.paused = false;
    this.#read();
    this.#changed();
  }

  /** Simulates a hung PgBouncer: it accepts commands, but does not answer until thaw() is called. */
  freeze(): void {
    this.#condition = 'frozen';
  }

  thaw(): void {
    this.#condition = 'up';
    this.#changed();
  }

  endTransaction(): void {
    this.openTransactions -= 1;
    this.#changed();
  }

  count(command: string): number {
    return this.commands.filter((one) => one === command).length;
  }

  async databases(signal: AbortSignal): Promise<readonly BouncerDatabase[]> {
    await this.#reach('SHOW DATABASES', signal);
    const paused = (name: string): boolean => this.#pausedDatabases.has(name);
    return this.#databases.map((database) => ({ ...database, paused: paused(database.name) }));
  }

  async pools(signal: AbortSignal): Promise<readonly BouncerPool[]> {
    await this.#reach('SHOW POOLS', signal);
    return this.waiting;
  }

  async pause(scope: PauseScope, signal: AbortSignal): Promise<void> {
    const wasPaused = this.paused;
    await this.hold(scope, signal);
    try {
      await this.#until(() => this.openTransactions === 0, 'PAUSE', signal);
    } catch (error) {
      if (wasPaused) throw error;
      this.commands.push('RESUME');
      this.paused = false;
      throw error;
    }
  }

  async hold(scope: PauseScope, signal: AbortSignal): Promise<void> {
    await this.#reach(scope === 'all' ? 'PAUSE' : `PAUSE ${scope.join(' ')}`, signal);
    if (scope === 'all') this.#pausedAll = true;
    // If everything is paused already, the real PgBouncer answers "already suspended/paused" and changes nothing.
    else if (!this.#pausedAll) for (const name of scope) if (this.#has(name)) this.#pausedDatabases.add(name);
  }

  #has(name: string): boolean {
    return this.#databases.some((database) => database.name === name);
  }

  async resume(signal: AbortSignal): Promise<'resumed' | 'was-not-paused'> {
    await this.#reach('RESUME', signal);
    const outcome = this.paused ? 'resumed' : 'was-not-paused';
    this.paused = false;
    return outcome;
  }

  reload(signal: AbortSignal): Promise<void> {
    return this.overrides.reload(() => this.reloadByHand(signal), this.paused, signal);
  }

  /** A RELOAD that `overrides` is not told about. */
  async reloadByHand(signal: AbortSignal): Promise<void> {
    await this.#reach('RELOAD', signal);
    this.#read();
  }

  async settings(signal: AbortSignal): Promise<SettingValues> {
    await this.#reach('SHOW CONFIG', signal);
    return new Map(this.#settings);
  }

  async setting(name: string, signal: AbortSignal): Promise<string> {
    await this.#reach('SHOW CONFIG', signal);
    const value = this.#settings.get(name);
    if (value === undefined) throw new PgcmError('invalid-answer', `${this.name}: no setting ${name}`);
    return value;
  }

  async set(name: string, value: string, signal: AbortSignal): Promise<void> {
    await this.#reach(`SET ${name}='${value}'`, signal);
    this.#settings.set(name, value);
  }

  #read(): void {
    const databases = this.file?.();
    if (databases !== undefined) this.#databases = databases;
    this.#settings = new Map(this.fileSettings);
  }

  async #reach(command: string, signal: AbortSignal): Promise<void> {
    await this.#until(() => this.#condition !== 'frozen', command, signal);
    if (this.#condition === 'down') {
      const cause = Object.assign(new Error('nothing listens there'), { code: 'ENOENT' });
      throw new PgcmError('unavailable', `PgBouncer at ${this.name}: ${command}: ${cause.message}`, {
        cause,
      });
    }
    this.commands.push(command);
  }

  async #until(reached: () => boolean, what: string, signal: AbortSignal): Promise<void> {
    // Wait for one turn of the event loop, because every real command takes some time.
    await new Promise((resolve) => setImmediate(resolve));
    while (!signal.aborted) {
      if (reached()) return;
      await new Promise<void>((resolve) => {
        this.#wake.push(resolve);
        signal.addEventListener('abort', () => resolve(), { once: true });
      });
    }
    throw abortError(signal, `PgBouncer at ${this.name}: ${what}`);
  }

  #changed(): void {
    const wake = this.#wake;
    this.#wake = [];
    for (const resume of wake) resume();
  }
}
