import type { Bouncer } from '../../domain/routing/bouncer.js';
import { hasCode } from '../../domain/errors.js';
import type { PublishedTopology } from '../../domain/cluster/published-topology.js';
import type { Milliseconds } from '../../domain/time.js';
import { runWithDeadline } from '../../util/time/deadline.js';
import { anyChanged, type Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import type { RouteState } from '../routing/route-applier.js';
import type { RouteViews } from '../routing/route-views.js';
import type { EndpointApplier } from './endpoint-applier.js';
import { proxyRounds } from '../../util/tasks/rounds.js';
import { untilBeat } from '../../util/time/beat.js';
import type { WaitingClients } from '../../util/tasks/waiting-clients.js';

export interface ReadOnlyEndpointOptions {
  readonly applier: EndpointApplier;
  readonly bouncer: Pick<
    Bouncer,
    'name' | 'untilNoLogins' | 'pause' | 'untilHeld' | 'hold' | 'resume' | 'finishResume'
  >;
  readonly routes: Latest<RouteState>;
  readonly topology: Latest<PublishedTopology | undefined>;
  readonly views: Pick<RouteViews, 'of' | 'lastLost'>;
  /** Whether the pooled clients are paused or held, or are about to be. */
  readonly pausing: Latest<boolean>;
  readonly waitingClients: WaitingClients;
  /** Whether the standbys stop too. */
  readonly outage?: Latest<boolean>;
  /** Whether another process follows this one at once. Paused clients are then left to it. */
  readonly isRestarting?: (() => boolean) | undefined;
  /** Resolves when the proxy knows whether a switchover needs a pause that an earlier process has left. */
  readonly ready: (signal: AbortSignal) => Promise<unknown>;
}

/** Before the first topology, no standby looks healthy. So a proxy that has just started waits this long for it. */
const FIRST_TOPOLOGY: Milliseconds = 2_000;

/**
 * Keeps the read-only endpoint pointed to the healthy standbys. While its fallback is the primary, its clients wait
 * whenever the pooled clients do. Otherwise they never wait.
 */
export class ReadOnlyEndpoint implements Service {
  readonly name = 'read-only endpoint';
  readonly #options: ReadOnlyEndpointOptions;
  /** What PgBouncer was last told. An earlier process may have left it paused. */
  #told: 'open' | 'paused' | 'unknown' = 'unknown';
  /** Whether PgBouncer may still send readers to the primary, although the newest topology does not. */
  #usedPrimary = false;
  /** The servers in the last configuration. */
  #servers: readonly string[] = [];
  /** A RESUME must not overtake a PAUSE. */
  #pause: Promise<unknown> = Promise.resolve();

  constructor(options: ReadOnlyEndpointOptions) {
    this.#options = options;
  }

  get mayBePaused(): boolean {
    return this.#told !== 'open';
  }

  /**
   * Pauses the readers of the primary for a switchover.
   * @throws PgcmError `timed-out` if one of their transactions stays open
   */
  async pause(timeout: Milliseconds, signal: AbortSignal): Promise<void> {
    if (!this.#usedPrimary && !this.#wantsPrimary && this.#options.outage?.value !== true) return;
    const { bouncer } = this.#options;
    this.#told = 'paused';
    const what = `PAUSE on ${bouncer.name}, which waits for open transactions`;
    const pause = Promise.resolve(bouncer.untilNoLogins?.('all', signal)).then(async () => {
      await runWithDeadline(what, timeout, signal, (on) => bouncer.pause('all', on));
      await bouncer.untilHeld?.(timeout, signal);
    });
    this.#pause = pause.catch(() => undefined);
    // A PgBouncer that is down has no clients, and must not prevent a switchover.
    await pause.catch((error: unknown) => {
      if (hasCode(error, 'timed-out', 'aborted')) throw error;
    });
  }

  async run(signal: AbortSignal): Promise<void> {
    const { applier, routes, topology, pausing, outage = pausing, ready } = this.#options;
    if (topology.value === undefined) await topology.changed(FIRST_TOPOLOGY, signal);
    await ready(signal);
    while (!signal.aborted) {
      const next = anyChanged([routes, topology, pausing, outage], signal, untilBeat(proxyRounds.endpoints));
      await applier.reporting(() => this.#follow(signal), signal);
      await next;
      await this.#giveWay(signal);
    }
    if (pausing.value && this.#options.isRestarting?.() === true) return;
    const never = new AbortController().signal;
    if (this.#told !== 'open') await applier.reporting(() => this.#resume(never), never);
    await applier.reporting(async () => this.#options.bouncer.finishResume?.(never), never);
  }

  /** Readers of working standbys lose nothing by a later RELOAD. */
  #giveWay(signal: AbortSignal): Promise<void> {
    const { waitingClients, views, pausing, routes, topology, outage = pausing } = this.#options;
    return waitingClients.giveWay(signal, {
      inputs: [pausing, routes, topology, outage, views.lastLost],
      isUrgent: () =>
        this.#told !== 'open' ||
        this.#usedPrimary ||
        this.#wantsPrimary ||
        this.#hasLostServer ||
        (this.#servers.length === 0 && this.#wantedServers.length > 0) ||
        this.#options.outage?.value === true,
    });
  }

  async #follow(signal: AbortSignal): Promise<void> {
    const { applier, bouncer, pausing } = this.#options;
    await this.#pause;
    // Without a standby, the configuration would turn the waiting readers away.
    if (this.#options.outage?.value === true)
      return this.#told === 'paused' ? bouncer.hold('all', signal) : undefined;
    const wantsPrimary = this.#wantsPrimary;
    this.#usedPrimary ||= wantsPrimary;
    if (pausing.value && wantsPrimary && this.#told !== 'paused') {
      await bouncer.hold('all', signal);
      this.#told = 'paused';
    }
    // Before the first route, only the previous process knows whether the readers use the primary.
    const mayUsePrimary = (): boolean => this.#usedPrimary || !applier.hasApplied;
    const mayResume = (): boolean => this.#told !== 'open' && !(pausing.value && mayUsePrimary());
    try {
      const servers = this.#wantedServers;
      await applier.apply(signal);
      this.#servers = servers;
    } catch (error) {
      if (mayResume()) await this.#resume(signal);
      throw error;
    }
    // A new primary has been published in the meantime. The next round begins at once.
    if (applier.isBehind) return;
    if (this.#route?.kind !== 'applying') this.#usedPrimary = wantsPrimary;
    if (mayResume()) await this.#resume(signal);
  }

  async #resume(signal: AbortSignal): Promise<void> {
    const told = this.#told;
    this.#told = 'open';
    await this.#options.bouncer.resume(signal).catch((error: unknown) => {
      this.#told = told;
      throw error;
    });
  }

  get #route(): Exclude<RouteState, { kind: 'waiting' }> | undefined {
    const { value } = this.#options.routes;
    return value.kind === 'waiting' ? undefined : value;
  }

  get #wantedServers(): readonly string[] {
    const host = this.#route?.route.address;
    return host === undefined ? [] : this.#options.views.of(host).replicas.map(({ address }) => address);
  }

  get #wantsPrimary(): boolean {
    return this.#wantedServers.includes(this.#route?.route.address ?? '');
  }

  /** A standby that was promoted still serves its readers. */
  get #hasLostServer(): boolean {
    const promoted = this.#options.topology.value?.members.find(({ role }) => role === 'primary')?.address;
    const working = [...this.#wantedServers, this.#route?.route.address, promoted];
    return this.#servers.some((server) => !working.includes(server));
  }
}
