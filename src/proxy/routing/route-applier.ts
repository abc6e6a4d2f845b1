import type { Bouncer } from '../../domain/routing/bouncer.js';
import type { BouncerConfig } from '../../domain/routing/bouncer-config.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { events, type EventName } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Route } from '../../domain/routing/route.js';
import type { RouteStore } from '../../domain/stores.js';
import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { withLinkedSignal } from '../../util/time/deadline.js';
import { formatDuration } from '../../domain/spans.js';
import { Latest } from '../../util/tasks/latest.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { backoffDelay, type Backoff } from '../../util/time/retry.js';
import { runServices, type Service } from '../../util/tasks/service-group.js';
import type { WaitingClients } from '../../util/tasks/waiting-clients.js';
import { Tally } from '../../util/tally.js';
import { BouncerReloader, type AfterReload, type WrittenRoute } from './bouncer-reloader.js';
import { PublishedRoute } from './published-route.js';
import { logStaleTemplate, type RouteViews } from './route-views.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { untilBeat } from '../../util/time/beat.js';

/** A route is the published address of the primary. It is verified once every PgBouncer on this host uses it. */
export interface VerifiedRoute {
  readonly route: Route;
  /** The time at which the proxy verified the route, as an RFC 3339 timestamp. For display only. */
  readonly at: string;
}

/**
 * What the proxy is doing about the newest route:
 *
 *     waiting    There is no route yet.
 *     applying   The proxy points every PgBouncer to the route. Each new route leads to this state.
 *     failing    The attempt has failed. After a delay, the proxy returns to `applying`.
 *     applied    Every PgBouncer uses the route. The proxy returns to `applying` if a PgBouncer points elsewhere, or if
 *                the standbys change.
 */
export type RouteState =
  | { readonly kind: 'waiting' }
  | { readonly kind: 'applying'; readonly route: Route; readonly attempt: number }
  | {
      readonly kind: 'failing';
      readonly route: Route;
      readonly attempt: number;
      readonly problems: readonly string[];
      readonly isBouncerGone?: true;
    }
  | { readonly kind: 'applied'; readonly route: Route; readonly written: WrittenRoute };

export interface RouteApplierOptions {
  readonly routes: RouteStore;
  /** The PgBouncers on this host. They all read the same config file. */
  readonly bouncers: readonly Bouncer[];
  readonly config: BouncerConfig;
  /** The values for the template of the config file. */
  readonly views: Pick<RouteViews, 'of'>;
  /** The newest published state of the cluster that this proxy has read. */
  readonly newest?: Latest<PublishedTopology | undefined>;
  readonly log: Log;
  /** The longest delay between two attempts to apply a route (the option pgbouncer-retry-interval). */
  readonly retryInterval: Milliseconds;
  /** How often the PgBouncers are checked while nothing changes; by default every 3 s. */
  readonly lookInterval?: Milliseconds | undefined;
  /** The minimum time between two changes of the config file when only standbys have changed; by default 3 s. */
  readonly standbyInterval?: Milliseconds;
  readonly afterReload?: AfterReload;
  readonly waitingClients?: WaitingClients;
  /** Called in each iteration of the loop that applies routes, even if the previous attempt failed. */
  readonly onIteration?: (() => void) | undefined;
}

/**
 * The delay between attempts to apply a route. An attempt can fail because PgBouncer is down or the disk is failing.
 * Once the problem is fixed, the proxy must apply the route within 5 s. An attempt takes only a few milliseconds, so a
 * delay of 3 s is short enough. The delay never exceeds 3 s, even if the option pgbouncer-retry-interval is longer.
 */
const BACKOFF: Backoff = { min: 200, max: 3_000 };

/**
 * How often the proxy runs SHOW DATABASES to check that each PgBouncer still uses the route. A PgBouncer can change
 * without the proxy's knowledge, for example when someone restarts it.
 */
const LOOK_INTERVAL: Milliseconds = proxyRounds.route;

/**
 * The minimum time between two changes of the config file when only standbys have changed. This batches a burst of
 * changes, as in a switchover, into one RELOAD.
 */
const STANDBY_INTERVAL: Milliseconds = 3_000;

/**
 * The error that aborts the work on an outdated route. It is created in advance, because constructing an error is slow
 * and would delay the clients that wait for the new route.
 */
const ROUTE_OUTDATED = new PgcmError('aborted', 'there is a newer route');

/** Writes each new route to pgbouncer.ini, reloads every PgBouncer of this host, and checks the result. */
export class RouteApplier implements Service {
  readonly name = 'proxy';
  readonly states = new Latest<RouteState>({ kind: 'waiting' });
  /** The last verified route. It is kept while a newer route is being applied, or while a PgBouncer is down. */
  readonly verified = new Latest<VerifiedRoute | undefined>(undefined);
  /** The number of reloads of each PgBouncer. */
  readonly reloads: Tally;
  readonly failures = new Tally(['config', 'bouncer']);
  readonly #options: RouteApplierOptions;
  readonly #log: Log;
  readonly #published: PublishedRoute;
  readonly #reloaders: readonly BouncerReloader[];
  readonly #backoff: Backoff;
  readonly #problems = new LogOnce();
  /** Aborts the work on a route that is no longer the newest. */
  #applying = new AbortController();
  #writes = 0;
  #writtenAt: Milliseconds = Number.NEGATIVE_INFINITY;
  #ledAt: Milliseconds | undefined;
  #leadsElsewhere = false;

  constructor(options: RouteApplierOptions) {
    const { routes, bouncers, newest = new Latest<PublishedTopology | undefined>(undefined), log } = options;
    this.#options = options;
    this.#log = log;
    this.#published = new PublishedRoute(routes, newest, () => this.#applying.abort(ROUTE_OUTDATED), log);
    this.reloads = new Tally(bouncers.map(({ name }) => name));
    this.#reloaders = bouncers.map((bouncer) => new BouncerReloader(bouncer, options.afterReload));
    this.#backoff = { min: BACKOFF.min, max: Math.min(options.retryInterval, BACKOFF.max) };
  }

  get state(): RouteState {
    return this.states.value;
  }

  get published(): Route | undefined {
    return this.#published.latest.value;
  }

  get publishedAt(): Milliseconds | undefined {
    return this.#published.since;
  }

  /** The last time that all PgBouncers were seen pointing to the published primary. Initially undefined. */
  get ledAt(): Milliseconds | undefined {
    return this.#ledAt;
  }

  /**
   * The last time that all PgBouncers were seen pointing to the published primary. Undefined if a PgBouncer pointed
   * elsewhere or did not answer in the latest check.
   */
  get verifiedAt(): Milliseconds | undefined {
    return this.#leadsElsewhere ? undefined : this.#ledAt;
  }

  get writes(): number {
    return this.#writes;
  }

  /** Runs until the signal is aborted. Errors from etcd, PgBouncer or the disk do not stop it. */
  async run(signal: AbortSignal): Promise<void> {
    const applying = { name: 'applying routes', run: (on: AbortSignal) => this.#applyForever(on) };
    const [failure] = await runServices([...this.#published.services, applying], signal);
    if (failure !== undefined) throw failure.error;
  }

  async #applyForever(signal: AbortSignal): Promise<void> {
    let attempt = 0;
    const { latest } = this.#published;
    const { lookInterval = LOOK_INTERVAL, onIteration } = this.#options;
    while (!signal.aborted) {
      onIteration?.();
      const route = latest.value;
      if (route === undefined) {
        await latest.changed(lookInterval, signal);
        continue;
      }
      this.#applying = new AbortController();
      const number = attempt;
      const succeeded = await withLinkedSignal(signal, this.#applying.signal, (on) =>
        this.#attempt(route, number, on),
      );
      attempt = succeeded ? 0 : attempt + 1;
      // A new route may have arrived during the attempt. Check now, because `latest.changed()` only sees later changes.
      if (latest.value !== route) {
        attempt = 0;
        continue;
      }
      const delay = succeeded ? untilBeat(lookInterval) : backoffDelay(attempt - 1, this.#backoff);
      if ((await latest.changed(delay, signal)) === 'changed') attempt = 0;
    }
  }

  /** @returns whether every PgBouncer uses this route */
  async #attempt(route: Route, number: number, signal: AbortSignal): Promise<boolean> {
    const before = this.states.value;
    const started = monotonic();
    if (before.kind === 'applied' && before.route === route && (await this.#isInPlace(before, signal))) {
      this.#ledAt = started;
      return true;
    }
    if (this.#published.latest.value !== route) return false;
    this.states.set({ kind: 'applying', route, attempt: number });
    const attempt: Attempt = { signal, retryIn: backoffDelay(number, this.#backoff), problems: [] };
    const writing = monotonic();
    const written = await this.#try(attempt, 'config', this.#options.config.name, () =>
      this.#writeConfig(route, signal),
    );
    if (written !== undefined) {
      const reload = (reloader: BouncerReloader): Promise<unknown> =>
        this.#try(attempt, 'bouncer', reloader.bouncer.name, () => this.#reload(reloader, written, signal));
      await Promise.all(this.#reloaders.map(reload));
    }
    // An attempt that was interrupted by a newer route or by shutdown does not count as a failure.
    if (signal.aborted) return false;
    if (written === undefined || attempt.problems.length > 0) {
      const { problems, isBouncerGone } = attempt;
      this.states.set({
        kind: 'failing',
        route,
        attempt: number,
        problems,
        ...(isBouncerGone && { isBouncerGone }),
      });
      return false;
    }
    this.#ledAt = writing;
    this.#leadsElsewhere = false;
    // Each update of `this.verified` causes a write to etcd. To avoid needless writes, update it only for a new route.
    if (this.verified.value?.route !== route) this.verified.set({ route, at: new Date().toISOString() });
    this.states.set({ kind: 'applied', route, written });
    this.#log.info(events.routeApplied, {
      host: route.address,
      revision: route.revision,
      elapsed: formatDuration(Math.round(monotonic() - writing)),
    });
    return true;
  }

  async #isInPlace(
    { route, written }: RouteState & { kind: 'applied' },
    signal: AbortSignal,
  ): Promise<boolean> {
    const { config, views, waitingClients, standbyInterval = STANDBY_INTERVAL } = this.#options;
    const mayChange = monotonic() - this.#writtenAt >= standbyInterval;
    if (mayChange && !config.isCurrent(views.of(route.address))) {
      // The route that the clients wait for aborts this, and its RELOAD brings the standbys too.
      await waitingClients?.giveWay(signal);
      return false;
    }
    const checks = this.#reloaders.map((reloader) => reloader.check(written, signal).catch(describeError));
    const allLead = (await Promise.all(checks)).every((mismatch) => mismatch === undefined);
    this.#leadsElsewhere = !allLead;
    return allLead;
  }

  /** Writes a new route to pgbouncer.ini. For the details, see `PgBouncerIni.write`. */
  async #writeConfig({ address }: Route, signal: AbortSignal): Promise<WrittenRoute> {
    const { config, views } = this.#options;
    const { outcome, leads, staleTemplate } = await config.write(views.of(address), signal);
    if (outcome === 'written') {
      this.#writes += 1;
      this.#writtenAt = monotonic();
    }
    logStaleTemplate(staleTemplate, this.#problems, this.#log);
    return { address, leads, version: this.#writes };
  }

  async #reload(reloader: BouncerReloader, written: WrittenRoute, signal: AbortSignal): Promise<void> {
    if ((await reloader.update(written, signal)) === 'up-to-date') return;
    const { name } = reloader.bouncer;
    this.reloads.add(name);
    this.#log.info(events.pgbouncerReload, { host: written.address, bouncer: name });
  }

  /** @returns the result of `work`, or undefined if it throws. A repeated error is logged only once. */
  async #try<T>(
    attempt: Attempt,
    part: keyof typeof ERROR_EVENTS,
    subject: string,
    work: () => Promise<T>,
  ): Promise<T | undefined> {
    const { signal, retryIn, problems } = attempt;
    try {
      const result = await work();
      this.#problems.settle(subject);
      return result;
    } catch (thrown) {
      if (signal.aborted && hasCode(thrown, 'aborted')) return undefined;
      const error = describeError(thrown);
      problems.push(error);
      if (part === 'bouncer' && findsNoListener(thrown)) attempt.isBouncerGone = true;
      this.failures.add(part);
      if (this.#problems.isNew(subject, error))
        this.#log.error(ERROR_EVENTS[part], { error, retry_in: formatDuration(retryIn) });
      return undefined;
    }
  }
}

const ERROR_EVENTS = {
  config: events.routeError,
  bouncer: events.pgbouncerError,
} as const satisfies Record<string, EventName>;

interface Attempt {
  readonly signal: AbortSignal;
  /** If this attempt fails, the next attempt begins after this delay. */
  readonly retryIn: Milliseconds;
  readonly problems: string[];
  isBouncerGone?: true;
}

const findsNoListener = (error: unknown): boolean =>
  error instanceof Error &&
  (('code' in error && (error.code === 'ENOENT' || error.code === 'ECONNREFUSED')) ||
    findsNoListener(error.cause));
