import type { Bouncer, BouncerPool } from '../../domain/routing/bouncer.js';
import {
  mostConnections,
  totalLimit,
  tunedSettings,
  whileLoginsWait,
  tuningFor,
  type PoolReader,
  type PoolSettings,
} from '../../domain/routing/pool-limit.js';
import type { Milliseconds } from '../../domain/time.js';
import { withTimeout } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Chore } from '../../util/tasks/chores.js';
import type { PoolSnapshot } from './pool-round.js';

export interface PoolKeeperOptions {
  readonly bouncer: Pick<Bouncer, 'name' | 'overrides' | 'pools'>;
  readonly reader: PoolReader;
  readonly isPaused: () => boolean;
  readonly areLoginsSlow?: () => boolean;
}

/** Below the limit, only every tenth look reads the settings. A lowered setting stays for as many looks, to bridge a lull. */
const LOOKS = 10;

const RESTORE_TIMEOUT: Milliseconds = 1_000;

/** Keeps the pools of one PgBouncer at their common limit. */
export class PoolKeeper implements Chore<PoolSnapshot> {
  readonly name: string;
  /** How many connections to PostgreSQL the pools can take. Undefined until PgBouncer has answered. */
  readonly most = new Latest<number | undefined>(undefined);
  readonly #options: PoolKeeperOptions;
  #recent: readonly Partial<PoolSettings>[] = [];
  #limit = Infinity;
  #looks = 0;

  constructor(options: PoolKeeperOptions) {
    this.name = `limit of the pools of ${options.bouncer.name}`;
    this.#options = options;
  }

  async look(signal: AbortSignal, poolsOf: PoolSnapshot): Promise<void> {
    const { bouncer, isPaused, areLoginsSlow } = this.#options;
    const isDue =
      this.#looks % LOOKS === 0 ||
      bouncer.overrides.stateOf('pool-keeper') !== 'none' ||
      areLoginsSlow?.() === true;
    this.#looks += 1;
    if (isPaused()) return;
    if (isDue || (this.#limit < Infinity && mostServers(await poolsOf(bouncer)) >= this.#limit))
      // `RouteApplier` reports a PgBouncer that does not answer.
      await this.#tune(signal).catch(() => undefined);
  }

  async end(): Promise<void> {
    const last = withTimeout(new AbortController().signal, RESTORE_TIMEOUT);
    await this.#options.bouncer.overrides.withdraw('pool-keeper', last).catch(() => undefined);
  }

  async #tune(signal: AbortSignal): Promise<void> {
    const { reader, bouncer, isPaused, areLoginsSlow } = this.#options;
    const { usual, pools } = await reader.read(signal);
    // The queues of a pause say nothing about the load.
    if (isPaused()) return;
    this.#limit = totalLimit(usual);
    this.most.set(mostConnections(usual, pools));
    const tuning = {
      ...tuningFor(usual, pools),
      ...(areLoginsSlow?.() === true && whileLoginsWait(usual, pools)),
    };
    this.#recent = [...this.#recent, tuning].slice(-LOOKS);
    const wishes: Record<string, string> = {};
    for (const name of tunedSettings) {
      // A short lifetime costs logins, so it ends at once.
      const wanted = (name === 'server_lifetime' ? [tuning] : this.#recent).flatMap((one) => one[name] ?? []);
      const value = wanted.length === 0 ? usual[name] : Math.min(...wanted);
      if (value !== usual[name]) wishes[name] = String(value);
    }
    await bouncer.overrides.declare('pool-keeper', wishes, signal);
  }
}

/** A pool with waiting clients may have one more connection, which is still logging in. */
function mostServers(pools: readonly BouncerPool[]): number {
  return pools.reduce((sum, { servers, clientsWaiting }) => sum + servers + Math.min(1, clientsWaiting), 0);
}
