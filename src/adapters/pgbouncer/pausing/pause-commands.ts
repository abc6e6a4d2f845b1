import { describeError, hasCode, PgcmError } from '../../../domain/errors.js';
import type { Bouncer, PauseScope } from '../../../domain/routing/bouncer.js';
import type { Wishes } from '../../../domain/routing/overrides.js';
import { inLanes } from '../../../util/tasks/lanes.js';
import { runWithDeadline, sleep, withLinkedSignal } from '../../../util/time/deadline.js';
import { until } from '../../../util/time/until.js';
import type { PgBouncerConnections } from '../connections.js';
import {
  ALREADY_PAUSED,
  errorContains,
  quoted,
  type ConsoleClient,
  type ConsoleOptions,
  type ConsoleRow,
} from '../console-connection.js';
import { LoginGate } from './login-gate.js';
import { isLogin, LoginWait } from './login-wait.js';
import { poolOf, type PoolWaker } from './pool-waker.js';

/** The answer to RESUME if nothing is paused. */
const NOT_PAUSED = 'pooler is not paused';
/** The answer to RESUME of a single database that is not paused. */
const DATABASE_NOT_PAUSED = 'is not paused';
/** The answer to PAUSE or RESUME of a database that does not exist. */
const NO_DATABASE = 'no such database';

/** In ms. Longer than the packet rule lasts. */
const FINISH_TIMEOUT = 4_000;

const DRAIN_CHECK_INTERVAL = 5;

/** With this default_pool_size, a pool that has a server connection opens no other. */
export const NO_GROWTH = '1';

/** default_pool_size does not stop a pool with a size of its own. */
export const noGrowth = ({ hasOwnSizes }: { readonly hasOwnSizes: boolean }): Wishes => ({
  default_pool_size: NO_GROWTH,
  ...(hasOwnSizes && { max_user_connections: NO_GROWTH }),
});

const never = new AbortController().signal;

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

interface Pausable extends Pick<Bouncer, 'name' | 'overrides' | 'databases'> {
  readonly connections: PgBouncerConnections;
  readonly waker: PoolWaker;
  readonly poolReader: { readonly hasOwnSizes: boolean };
}

/** PAUSE and RESUME on one PgBouncer. `Bouncer` describes the methods. */
export class PauseCommands {
  readonly #bouncer: Pausable;
  readonly #console: ConsoleClient;
  readonly #logins: LoginWait;
  readonly #gate: LoginGate | undefined;
  readonly #afterResume: (signal: AbortSignal) => Promise<void>;
  /** The databases that were paused most recently. They are resumed first, because their clients are waiting. */
  #paused: PauseScope = [];
  /** Resolves when no RESUME is on its way. Each PAUSE waits for that, because a late RESUME would end it. */
  #resuming: Promise<unknown> = Promise.resolve();

  /** @param afterResume ends before the next PAUSE begins */
  constructor(
    bouncer: Pausable,
    console: ConsoleClient,
    options: ConsoleOptions,
    afterResume: (signal: AbortSignal) => Promise<void>,
  ) {
    this.#bouncer = bouncer;
    this.#console = console;
    this.#logins = new LoginWait(console, options.loginWait);
    this.#gate = options.delaysPackets === false ? undefined : new LoginGate(console, bouncer.waker, options);
    this.#afterResume = afterResume;
  }

  get isPaused(): boolean {
    return this.#paused === 'all' || this.#paused.length > 0;
  }

  async pause(scope: PauseScope, signal: AbortSignal): Promise<void> {
    await this.#resuming;
    const wasPaused = this.isPaused;
    this.#paused = scope;
    const commands = pauseCommands(scope);
    const sent = new Set<string>();
    const onSent = (command: string): void => {
      sent.add(command);
      if (sent.size < commands.length) return;
      this.#gate?.notePause();
      // The table reads the size first, so its SET arrives after the PAUSE. If it fails, `resume` tries again.
      this.#bouncer.overrides.withdraw('pool-growth', never).catch(() => undefined);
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
      if (!wasPaused) throw await this.#undo(error);
      // The earlier pause stays. With this answer, PgBouncer has read the PAUSE, so no RESUME can overtake it.
      await this.#console.ask('SHOW VERSION', never).catch(() => undefined);
      throw error;
    }
  }

  async untilNoLogins(scope: PauseScope, signal: AbortSignal): Promise<void> {
    await this.#logins.briefly(async () => {
      await Promise.all([
        this.#bouncer.waker.suspend(never),
        this.#bouncer.overrides.declare('pool-growth', noGrowth(this.#bouncer.poolReader), never),
      ]);
    }, signal);
    await this.#logins.untilServers((all) => {
      const servers = all.filter((server) => isIn(scope, server));
      if (this.#gate !== undefined) this.#bouncer.waker.noteEmptied(servers.map(poolOf));
      if (!this.isPaused) this.#gate?.noteServers(servers);
      return !servers.some(isLogin);
    }, signal);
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
    this.#bouncer.waker.suspend(never).catch(() => undefined);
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

  async holdAtOnce(signal: AbortSignal): Promise<void> {
    await this.#resuming;
    this.#paused = 'all';
    await this.#bouncer.connections.pauseAtOnce(signal);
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

  /** Runs `empty`, which closes the connections of these pools, with the protection of a RESUME. */
  emptying(pools: readonly ConsoleRow[], empty: () => Promise<void>, signal: AbortSignal): Promise<void> {
    const emptying = this.#resuming.then(() => {
      if (this.#gate === undefined || this.isPaused || pools.length === 0) return empty();
      this.#bouncer.waker.insistOn(pools.map(poolOf));
      return this.#gate.around(
        pools.map(({ database }) => String(database)),
        empty,
        signal,
      );
    });
    this.#resuming = Promise.allSettled([emptying]).then(() => undefined);
    return emptying;
  }

  finishResume(signal: AbortSignal): Promise<void> {
    const what = `PgBouncer at ${this.#bouncer.name}: waiting for the logins after a pause`;
    return runWithDeadline(what, FINISH_TIMEOUT, signal, async (on) => {
      await this.#gate?.opening;
      await this.#bouncer.waker.suspend(on);
    });
  }

  async #resume(signal: AbortSignal): Promise<'resumed' | 'was-not-paused'> {
    const lifted: string[] = [];
    const lift = async (command: string): Promise<void> => {
      if (await this.#lift(command, signal)) lifted.push(command);
    };
    if (this.#paused !== 'all') for (const name of this.#paused) await lift(`RESUME ${quoted(name)}`);
    await lift('RESUME');
    for (const { name, paused } of await this.#bouncer.databases(signal)) {
      if (paused) await lift(`RESUME ${quoted(name)}`);
    }
    this.#paused = [];
    await this.#bouncer.overrides.withdraw('pool-growth', never);
    await this.#afterResume(signal);
    return lifted.length > 0 ? 'resumed' : 'was-not-paused';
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

  /**
   * Waits until no server connection of the paused databases is in use. PgBouncer's answer to PAUSE does not prove that:
   * - "Already paused" may refer to a PAUSE that is still waiting for transactions.
   * - Once anybody has run WAIT_CLOSE, PgBouncer 1.18 and 1.24 answer every PAUSE at once.
   */
  async #untilDrained(scope: PauseScope, signal: AbortSignal): Promise<void> {
    const isInUse = (server: ConsoleRow): boolean =>
      isIn(scope, server) && ['active', 'tested'].includes(String(server['state']));
    // With many roles, SHOW POOLS has far more rows.
    const isDrained = async (): Promise<boolean> =>
      !(await this.#console.ask('SHOW SERVERS', signal)).some(isInUse);
    const what = `PgBouncer at ${this.#bouncer.name}: waiting for open transactions`;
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
}

function isIn(scope: PauseScope, row: ConsoleRow): boolean {
  return scope === 'all' || scope.includes(String(row['database']));
}

function pauseCommands(scope: PauseScope): readonly string[] {
  return scope === 'all' ? ['PAUSE'] : scope.map((name) => `PAUSE ${quoted(name)}`);
}
