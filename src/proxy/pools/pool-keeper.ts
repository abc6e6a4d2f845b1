import type { Bouncer } from '../../domain/routing/bouncer.js';
import {
  mostConnections,
  totalLimit,
  tunedSettings,
  tuningFor,
  type PoolReader,
  type PoolSettings,
  type TunedSetting,
} from '../../domain/routing/pool-limit.js';
import type { Milliseconds } from '../../domain/time.js';
import { withTimeout } from '../../util/time/deadline.js';
import { Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { onBeat } from '../../util/time/beat.js';

export interface PoolKeeperOptions {
  readonly bouncer: Pick<Bouncer, 'name' | 'set'>;
  readonly reader: PoolReader;
  readonly isPaused: () => boolean;
  /** The time between two looks; by default 1 s. */
  readonly interval?: Milliseconds;
}

/** Below the limit, only every tenth look reads the pools. A lowered setting stays for as many looks, to bridge a lull. */
const LOOKS = 10;

const RESTORE_TIMEOUT: Milliseconds = 1_000;

/** A setting that this process has lowered. */
interface Lowered {
  readonly usual: number;
  /** A SET that has failed may still have arrived, so two values are possible. */
  readonly values: readonly number[];
}

/**
 * Keeps the pools of one PgBouncer at their common limit, with SET. A RELOAD undoes these changes, and the proxy sends
 * one when it starts. So they do not outlive a crash.
 */
export class PoolKeeper implements Service {
  readonly name: string;
  /** How many connections to PostgreSQL the pools can take. Undefined until PgBouncer has answered. */
  readonly most = new Latest<number | undefined>(undefined);
  readonly #options: PoolKeeperOptions;
  readonly #lowered = new Map<TunedSetting, Lowered>();
  #recent: readonly Partial<PoolSettings>[] = [];
  #limit = Infinity;

  constructor(options: PoolKeeperOptions) {
    this.name = `limit of the pools of ${options.bouncer.name}`;
    this.#options = options;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { isPaused, interval = proxyRounds.pools } = this.#options;
    let look = 0;
    await periodically({ interval: onBeat(interval) }, signal, async () => {
      // `RouteApplier` reports a PgBouncer that does not answer.
      if (!isPaused()) await this.#look(look % LOOKS === 0, signal).catch(() => undefined);
      look += 1;
    });
    const last = withTimeout(new AbortController().signal, RESTORE_TIMEOUT);
    for (const [name, { usual }] of this.#lowered)
      await this.#options.bouncer.set(name, String(usual), last).catch(() => undefined);
  }

  async #look(isDue: boolean, signal: AbortSignal): Promise<void> {
    const { reader, bouncer } = this.#options;
    const isAtLimit = async (): Promise<boolean> =>
      this.#limit < Infinity && (await reader.countServers(signal)) >= this.#limit;
    if (!isDue && this.#lowered.size === 0 && !(await isAtLimit())) return;
    const { settings, pools } = await reader.read(signal);
    const usual = this.#usualSettings(settings);
    this.#limit = totalLimit(usual);
    this.most.set(mostConnections(usual, pools));
    const tuning = tuningFor(usual, pools);
    this.#recent = [...this.#recent, tuning].slice(-LOOKS);
    for (const name of tunedSettings) {
      // A short lifetime costs logins, so it ends at once.
      const lower = (name === 'server_lifetime' ? [tuning] : this.#recent).flatMap((one) => one[name] ?? []);
      const value = lower.length === 0 ? usual[name] : Math.min(...lower);
      if (value !== settings[name]) {
        this.#lowered.set(name, { usual: usual[name], values: [settings[name], value] });
        await bouncer.set(name, String(value), signal);
      }
      if (value === usual[name]) this.#lowered.delete(name);
      else this.#lowered.set(name, { usual: usual[name], values: [value] });
    }
  }

  /** A value that this process has not set comes from a RELOAD, or from an administrator. */
  #usualSettings(settings: PoolSettings): PoolSettings {
    const own = [...this.#lowered].filter(([name, { values }]) => values.includes(settings[name]));
    return { ...settings, ...Object.fromEntries(own.map(([name, { usual }]) => [name, usual])) };
  }
}
