import type { Bouncer, BouncerPool } from '../../domain/routing/bouncer.js';
import {
  mostConnections,
  totalLimit,
  tunedSettings,
  whileLoginsWait,
  tuningFor,
  type PoolReader,
  type PoolSettings,
  type TunedSetting,
} from '../../domain/routing/pool-limit.js';
import type { Milliseconds } from '../../domain/time.js';
import { withTimeout } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Chore } from '../../util/tasks/chores.js';
import type { PoolSnapshot } from './pool-round.js';

export interface PoolKeeperOptions {
  readonly bouncer: Pick<Bouncer, 'name' | 'set' | 'pools'>;
  readonly reader: PoolReader;
  readonly isPaused: () => boolean;
  readonly areLoginsSlow?: () => boolean;
}

/** Below the limit, only every tenth look reads the settings. A lowered setting stays for as many looks, to bridge a lull. */
const LOOKS = 10;

const RESTORE_TIMEOUT: Milliseconds = 1_000;

/** A setting that this process has changed. */
interface Changed {
  readonly usual: number;
  /** A SET that has failed may still have arrived, so two values are possible. */
  readonly values: readonly number[];
}

/**
 * Keeps the pools of one PgBouncer at their common limit, with SET. A RELOAD undoes these changes, and the proxy sends
 * one when it starts. So they do not outlive a crash.
 */
export class PoolKeeper implements Chore<PoolSnapshot> {
  readonly name: string;
  /** How many connections to PostgreSQL the pools can take. Undefined until PgBouncer has answered. */
  readonly most = new Latest<number | undefined>(undefined);
  readonly #options: PoolKeeperOptions;
  readonly #changed = new Map<TunedSetting, Changed>();
  #recent: readonly Partial<PoolSettings>[] = [];
  #limit = Infinity;
  #looks = 0;

  constructor(options: PoolKeeperOptions) {
    this.name = `limit of the pools of ${options.bouncer.name}`;
    this.#options = options;
  }

  async look(signal: AbortSignal, poolsOf: PoolSnapshot): Promise<void> {
    const { bouncer, isPaused, areLoginsSlow } = this.#options;
    const isDue = this.#looks % LOOKS === 0 || this.#changed.size > 0 || areLoginsSlow?.() === true;
    this.#looks += 1;
    if (isPaused()) return;
    if (isDue || (this.#limit < Infinity && mostServers(await poolsOf(bouncer)) >= this.#limit))
      // `RouteApplier` reports a PgBouncer that does not answer.
      await this.#tune(signal).catch(() => undefined);
  }

  async end(): Promise<void> {
    const last = withTimeout(new AbortController().signal, RESTORE_TIMEOUT);
    for (const [name, { usual }] of this.#changed)
      await this.#options.bouncer.set(name, String(usual), last).catch(() => undefined);
  }

  async #tune(signal: AbortSignal): Promise<void> {
    const { reader, bouncer, isPaused, areLoginsSlow } = this.#options;
    const { settings, pools } = await reader.read(signal);
    // A pause lowers default_pool_size for a moment. That value must be neither kept as the usual one, nor overwritten.
    if (isPaused()) return;
    const usual = this.#usualSettings(settings);
    this.#limit = totalLimit(usual);
    this.most.set(mostConnections(usual, pools));
    const tuning = {
      ...tuningFor(usual, pools),
      ...(areLoginsSlow?.() === true && whileLoginsWait(usual, pools)),
    };
    this.#recent = [...this.#recent, tuning].slice(-LOOKS);
    for (const name of tunedSettings) {
      // A short lifetime costs logins, so it ends at once.
      const wanted = (name === 'server_lifetime' ? [tuning] : this.#recent).flatMap((one) => one[name] ?? []);
      const value = wanted.length === 0 ? usual[name] : Math.min(...wanted);
      if (value !== settings[name]) {
        this.#changed.set(name, { usual: usual[name], values: [settings[name], value] });
        await bouncer.set(name, String(value), signal);
      }
      if (value === usual[name]) this.#changed.delete(name);
      else this.#changed.set(name, { usual: usual[name], values: [value] });
    }
  }

  /** A value that this process has not set comes from a RELOAD, or from an administrator. */
  #usualSettings(settings: PoolSettings): PoolSettings {
    const own = [...this.#changed].filter(([name, { values }]) => values.includes(settings[name]));
    return { ...settings, ...Object.fromEntries(own.map(([name, { usual }]) => [name, usual])) };
  }
}

/** A pool with waiting clients may have one more connection, which is still logging in. */
function mostServers(pools: readonly BouncerPool[]): number {
  return pools.reduce((sum, { servers, clientsWaiting }) => sum + servers + Math.min(1, clientsWaiting), 0);
}
