import { describeError } from '../../domain/errors.js';
import { poolsMark } from '../../domain/operations/spec-pools.js';
import type { Values } from '../../domain/operations/spec.js';
import type { PoolSetup } from '../../domain/routing/pool-state.js';
import type { RouteStore } from '../../domain/stores.js';
import type { Milliseconds } from '../../domain/time.js';
import { isDeepStrictEqual } from 'node:util';
import type { Chore } from '../../util/tasks/chores.js';
import { Latest } from '../../util/tasks/latest.js';
import { monotonic } from '../../util/time/clock.js';
import { retryForever, type Backoff } from '../../util/time/retry.js';

export interface PoolFeedOptions {
  /** Undefined stands for a spec that cannot be read. The last values then stay. */
  readonly spec: {
    read(signal: AbortSignal): Promise<Values | 'denied' | undefined>;
    follow(onValues: (values: Values | undefined) => void, signal: AbortSignal): Promise<void>;
  };
  /** The appliers of the route then find their files outdated. */
  readonly use: (values: Values) => void;
  readonly describe: () => Pick<PoolSetup, 'lacks' | 'template' | 'hasModes'>;
  /** Why a PgBouncer does not use these values, or undefined if all do. */
  readonly mismatch: (values: Values, signal: AbortSignal) => Promise<string | undefined>;
}

const RETRY: Backoff = { min: 20, max: 500 };

/** Until then, a PgBouncer without the new values is just waiting for its RELOAD. */
const APPLIED_WITHIN: Milliseconds = 10_000;

/** Follows the pools in the spec, and verifies that the PgBouncers use them. */
export class PoolFeed implements Chore {
  readonly name = 'settings of the pools';
  readonly setup: Latest<PoolSetup>;
  readonly #options: PoolFeedOptions;
  #wanted: { readonly values: Values; readonly mark: string; since?: Milliseconds } | undefined;
  #isDenied = false;

  constructor(options: PoolFeedOptions) {
    this.#options = options;
    this.setup = new Latest<PoolSetup>(options.describe());
  }

  /** The first route waits for the pools, so that a new host serves nobody without them. */
  around(routes: RouteStore): RouteStore {
    const { spec } = this.#options;
    return {
      key: routes.key,
      read: (signal) => routes.read(signal),
      publish: (...given) => routes.publish(...given),
      follow: async (onReading, signal) => {
        // The proxy's other readers report an etcd that does not answer.
        const first = await retryForever(
          () => spec.read(signal),
          RETRY,
          signal,
          () => undefined,
        );
        if (first === undefined) return;
        this.#isDenied = first.value === 'denied';
        if (first.value === 'denied') return routes.follow(onReading, signal);
        this.#see(first.value);
        await Promise.all([
          routes.follow(onReading, signal),
          spec.follow((values) => this.#see(values), signal),
        ]);
      },
    };
  }

  #see(values: Values | undefined): void {
    if (values === undefined || poolsMark(values) === this.#wanted?.mark) return;
    this.#wanted = { values, mark: poolsMark(values) };
    this.#options.use(values);
  }

  async look(signal: AbortSignal): Promise<void> {
    const { describe, mismatch } = this.#options;
    const [wanted, before] = [this.#wanted, this.setup.value];
    const { lacks, ...described } = describe();
    let progress: Pick<PoolSetup, 'applied' | 'error'> =
      before.applied === undefined ? {} : { applied: before.applied };
    if (wanted !== undefined && (wanted.mark !== before.applied || !isDeepStrictEqual(lacks, before.lacks))) {
      wanted.since ??= monotonic();
      const error = await mismatch(wanted.values, signal).catch(describeError);
      if (error === undefined) progress = { applied: wanted.mark };
      else progress = monotonic() - wanted.since < APPLIED_WITHIN ? {} : { error };
    }
    const next = { ...progress, lacks: this.#isDenied ? ['spec', ...lacks] : lacks, ...described };
    if (!isDeepStrictEqual(next, before)) this.setup.set(next);
  }
}
