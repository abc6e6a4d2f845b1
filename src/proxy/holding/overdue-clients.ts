import type { Address } from '../../domain/address.js';
import type { Bouncer, BouncerPool } from '../../domain/routing/bouncer.js';
import { events } from '../../domain/events.js';
import type { HoldState } from '../../domain/routing/hold.js';
import type { Log } from '../../domain/log.js';
import type { Milliseconds } from '../../domain/time.js';
import { leadingTo } from '../../adapters/pgbouncer/pausing/destination.js';
import { anyChanged, type Latest } from '../../util/tasks/latest.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';

export interface OverdueClientsOptions {
  readonly hold: Latest<HoldState>;
  /** Whether the clients are paused on purpose. */
  readonly pausing: Latest<boolean>;
  /** The PgBouncers of all endpoints. */
  readonly bouncers: readonly Bouncer[];
  readonly primary: () => Address | undefined;
  /** The option hold-timeout. */
  readonly timeout: () => Milliseconds;
  readonly log: Log;
}

const OWNER = 'overdue-clients';

const INTERVAL: Milliseconds = 250;

/** Enough for a login to a primary that has just come back. */
const SHORTEST_LIMIT: Milliseconds = 500;

/** The limit stays this far above the waits of the clients of other servers. */
const MARGIN: Milliseconds = 1_000;

/**
 * Gives waiting clients their error when hold-timeout has expired. After a RESUME, PgBouncer refuses only new
 * statements, and lets the others wait for query_wait_timeout. It has no command that ends only these waits. So this
 * class lowers that setting while clients wait for the lost primary.
 */
export class OverdueClients implements Service {
  readonly name = 'ending overdue waits';
  readonly #options: OverdueClientsOptions;
  readonly #problems = new LogOnce();

  constructor(options: OverdueClientsOptions) {
    this.#options = options;
  }

  get #isOver(): boolean {
    return this.#options.hold.value.kind === 'over' && !this.#options.pausing.value;
  }

  get #lowered(): readonly Bouncer[] {
    return this.#options.bouncers.filter(({ overrides }) => overrides.stateOf(OWNER) !== 'none');
  }

  async run(signal: AbortSignal): Promise<void> {
    const { hold, pausing, bouncers } = this.#options;
    while (!signal.aborted) {
      const wasOver = this.#isOver;
      await this.#onEach(wasOver ? bouncers : this.#lowered, (one) => this.#follow(one, signal));
      if (wasOver !== this.#isOver) continue;
      await anyChanged([hold, pausing], signal, wasOver || this.#lowered.length > 0 ? INTERVAL : undefined);
    }
    await this.#onEach(this.#lowered, (one) => one.overrides.withdraw(OWNER, new AbortController().signal));
  }

  async #follow(bouncer: Bouncer, signal: AbortSignal): Promise<void> {
    const limit = this.#isOver ? await this.#limitFor(bouncer, signal) : undefined;
    if (limit === undefined || !this.#isOver) return bouncer.overrides.withdraw(OWNER, signal);
    const lower = (usual: string): string =>
      Number(usual) > 0 && Number(usual) <= limit / 1_000 ? usual : (limit / 1_000).toFixed(1);
    await bouncer.overrides.declare(OWNER, { query_wait_timeout: lower }, signal);
  }

  /** @returns undefined if nobody waits for the lost primary */
  async #limitFor(bouncer: Bouncer, signal: AbortSignal): Promise<Milliseconds | undefined> {
    const waiting = (await bouncer.pools(signal)).filter(({ clientsWaiting }) => clientsWaiting > 0);
    if (waiting.length === 0) return undefined;
    const lost = leadingTo(this.#options.primary(), await bouncer.databases(signal));
    // A pool that has connections may still be moving.
    const isOverdue = ({ database, servers, longestWait }: BouncerPool): boolean =>
      lost.has(database) && (servers === 0 || longestWait >= this.#options.timeout());
    if (!waiting.some(isOverdue)) return undefined;
    const others = waiting.filter(({ database }) => !lost.has(database));
    return Math.max(SHORTEST_LIMIT, ...others.map(({ longestWait }) => longestWait + MARGIN));
  }

  async #onEach(bouncers: readonly Bouncer[], work: (bouncer: Bouncer) => Promise<void>): Promise<void> {
    const onOne = (bouncer: Bouncer): Promise<unknown> =>
      this.#problems.attempt(
        bouncer.name,
        () => work(bouncer),
        (error) => this.#options.log.warn(events.pgbouncerError, { bouncer: bouncer.name, error }),
      );
    await Promise.all(bouncers.map(onOne));
  }
}
