import { isDeepStrictEqual } from 'node:util';
import { describeError, hasCode } from '../../domain/errors.js';
import {
  detourOf,
  type Detour,
  type ImportSource,
  type ImportState,
} from '../../domain/operations/import.js';
import type { RouteReading, RouteStore } from '../../domain/stores.js';
import type { Milliseconds } from '../../domain/time.js';
import { WakeUp } from '../../util/tasks/wake-up.js';

export interface DetourSources {
  readonly read: (signal: AbortSignal) => Promise<ImportState | undefined>;
  /** Prepares this host for sending clients to the source. Throws if it must not, or cannot. */
  readonly admit: (source: ImportSource, signal: AbortSignal) => Promise<void>;
}

/** The clients that have waited for a new primary get etcd and the processors first. */
const LATER: Milliseconds = 2_000;

const RETRY_AFTER = { done: undefined, silent: 500, unprepared: 5_000 } as const;

type ReadOutcome = keyof typeof RETRY_AFTER;

/**
 * Follows `pgcm import` without a watch of its own. An import announces each change by writing the same route again.
 * Such a route, and the first one, is passed on only after the import is read. So a proxy that reports the route has
 * also applied the change. A new primary never waits for that.
 */
export class DetourFeed {
  detour: Detour | undefined;
  /** Why this proxy cannot follow an import, or ''. */
  error = '';
  readonly #sources: DetourSources;

  constructor(sources: DetourSources) {
    this.#sources = sources;
  }

  around(routes: RouteStore): RouteStore {
    return {
      key: routes.key,
      read: (signal) => routes.read(signal),
      publish: (...given) => routes.publish(...given),
      follow: (onReading, signal) => this.#follow(routes, onReading, signal),
    };
  }

  async #follow(
    routes: RouteStore,
    pass: (reading: RouteReading) => void,
    signal: AbortSignal,
  ): Promise<void> {
    const [due, ended] = [new WakeUp(), new AbortController()];
    let held: readonly RouteReading[] = [];
    let address: string | undefined;
    let timer: NodeJS.Timeout | undefined;
    const release = (readings: readonly RouteReading[]): void => {
      for (const reading of readings.filter((one) => held.includes(one))) {
        if (reading.kind === 'route') address = reading.route.address;
        pass(reading);
      }
      held = held.filter((one) => !readings.includes(one));
    };
    const onReading = (reading: RouteReading): void => {
      held = [...held, reading];
      if (address === undefined || (reading.kind === 'route' && reading.route.address === address)) {
        due.now();
        return;
      }
      release(held);
      // The watch may have skipped an announcement.
      clearTimeout(timer);
      timer = setTimeout(() => due.now(), LATER);
    };
    const reading = async (on: AbortSignal): Promise<void> => {
      let outcome: ReadOutcome = 'done';
      while ((await due.wait(RETRY_AFTER[outcome], on)) !== 'aborted') {
        const covered = held;
        outcome = await this.#read(on);
        if (outcome !== 'silent') release(covered);
      }
      clearTimeout(timer);
    };
    await Promise.all([routes.follow(onReading, signal).finally(() => ended.abort()), reading(ended.signal)]);
  }

  /** Only a silent etcd may keep the route from PgBouncer. */
  async #read(signal: AbortSignal): Promise<ReadOutcome> {
    let state: ImportState | undefined;
    try {
      state = await this.#sources.read(signal);
    } catch (error) {
      this.error = describeError(error);
      return hasCode(error, 'unavailable', 'timed-out', 'aborted') ? 'silent' : 'done';
    }
    const detour = state && detourOf(state);
    const added = isDeepStrictEqual(detour?.to, this.detour?.to) ? undefined : detour?.to;
    this.error = added ? await this.#sources.admit(added, signal).then(() => '', describeError) : '';
    this.detour = this.error === '' ? detour : { listed: detour?.listed ?? [] };
    return this.error === '' ? 'done' : 'unprepared';
  }
}
