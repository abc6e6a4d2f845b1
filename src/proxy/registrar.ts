import { isDeepStrictEqual } from 'node:util';
import type { Bouncer, PauseScope } from '../domain/routing/bouncer.js';
import type { ClientCopy, ShutOut } from '../domain/routing/client-names.js';
import type { HostRefusals } from '../domain/cluster/refused-roles.js';
import type { EndpointState } from '../domain/routing/endpoints.js';
import type { RelayState } from '../domain/relay/lanes.js';
import type { HoldState } from '../domain/routing/hold.js';
import type { Registration } from '../domain/stores.js';
import type { ProxyHold, ProxyPause, ProxyState, ProxyWaits } from '../domain/cluster/switchover.js';
import type { PooledDatabase, PooledTool } from '../domain/routing/session-use.js';
import type { Limit, Milliseconds } from '../domain/time.js';
import { inspectBouncer, type InspectedBouncer } from '../adapters/pgbouncer/pausing/inspect-bouncer.js';
import type { PauseStatus } from '../adapters/pgbouncer/pausing/pause-manager.js';
import { monotonic } from '../util/time/clock.js';
import { untilAborted } from '../util/time/deadline.js';
import { untilIdle } from '../util/time/idle.js';
import { anyChanged, Latest } from '../util/tasks/latest.js';
import { describeError, hasCode } from '../domain/errors.js';
import { WakeUp } from '../util/tasks/wake-up.js';
import { runServices, type Service } from '../util/tasks/service-group.js';
import { periodically } from '../util/tasks/periodically.js';
import type { RouteState, VerifiedRoute } from './routing/route-applier.js';
import { WriteBudget } from './write-budget.js';
import type { ProxyRehearsal } from '../domain/checks/rehearsal.js';
import { proxyRounds } from '../util/tasks/rounds.js';
import { byDatabase, type PoolSetup } from '../domain/routing/pool-state.js';
import type { LoadWatch } from './pools/load-watch.js';
import type { PoolQueue } from '../domain/routing/pool-waits.js';
import type { WaitingClients } from '../util/tasks/waiting-clients.js';

export interface RegistrarOptions {
  readonly registration: Registration<ProxyState>;
  readonly identity: Pick<ProxyState, 'id' | 'host' | 'instance' | 'version'>;
  readonly routes: {
    readonly states: Latest<RouteState>;
    readonly verified: Latest<VerifiedRoute | undefined>;
  };
  readonly requests: {
    readonly pause: Latest<ProxyPause>;
    readonly waits: Latest<ProxyWaits | undefined>;
    readonly ready: Promise<void>;
  };
  readonly pauses: { readonly status: Latest<PauseStatus> };
  readonly hold: Latest<HoldState>;
  readonly bouncers: readonly Bouncer[];
  readonly follows: () => PauseScope;
  readonly endpoints?: readonly Latest<EndpointState>[];
  readonly backends?: Readonly<Record<'pooled' | 'sessions', Latest<readonly number[]> | undefined>>;
  /** Together, these are `ProxyBackends.carried`. */
  readonly carried?: readonly Latest<readonly number[]>[];
  readonly relay?: Latest<RelayState | undefined> | undefined;
  /** One for each pooled PgBouncer. */
  readonly mostPooled?: readonly Latest<number | undefined>[];
  /** One for each endpoint. */
  readonly slowQueues?: readonly Latest<PoolQueue | undefined>[];
  readonly pools?: Latest<PoolSetup> | undefined;
  readonly loads?: readonly Pick<LoadWatch, 'strain' | 'databases'>[];
  readonly awaitsRoles?: Latest<boolean> | undefined;
  readonly loginsRevision?: Latest<number | undefined> | undefined;
  readonly clientCopy?: Latest<ClientCopy> | undefined;
  readonly shutOut?: Latest<readonly ShutOut[]> | undefined;
  readonly refusals?: Latest<HostRefusals | undefined> | undefined;
  readonly pooledTools?: Latest<readonly PooledTool[]> | undefined;
  readonly pooledDatabases?: Latest<readonly PooledDatabase[]> | undefined;
  readonly rehearsal?: Latest<ProxyRehearsal> | undefined;
  readonly importError?: (() => string) | undefined;
  readonly publicAddresses?: ((signal: AbortSignal) => Promise<readonly string[]>) | undefined;
  readonly listen?: (() => Promise<ProxyState['listen']>) | undefined;
  readonly certificateExpires?: (() => Date | undefined) | undefined;
  /** The time limit for inspecting (reading the status of) one PgBouncer. Comes from pgbouncer-timeout. */
  readonly timeout: Limit;
  /** The time between two inspections; by default 10 s. */
  readonly lookInterval?: Milliseconds;
  readonly waitingClients: WaitingClients;
}

/** A non-urgent change is published once this process is idle, or after this delay at the latest. */
const LONGEST_DELAY: Milliseconds = 500;

const RETRY_INTERVAL: Milliseconds = 250;

/** Publishes the state of this proxy in etcd. Writes to etcd only when the state has changed. */
export class Registrar implements Service {
  readonly name = 'registrar';
  readonly #options: RegistrarOptions;
  readonly #inspections = new Latest<readonly InspectedBouncer[]>([]);
  readonly #public = new Latest<readonly string[]>([]);
  readonly #listen = new Latest<ProxyState['listen']>(undefined);
  readonly #packetRuleError = new Latest<string | undefined>(undefined);
  readonly #inspectNow = new WakeUp();
  #published: ProxyState | undefined;
  #publishedAt: Milliseconds = -Infinity;
  /** Backends come and go all the time. Thousands of proxies must not write each change to etcd. */
  readonly #backendWrites = new WriteBudget(10, proxyRounds.inspection);

  constructor(options: RegistrarOptions) {
    this.#options = options;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { registration, requests } = this.#options;
    const [failure] = await runServices(
      [
        { name: 'inspecting PgBouncer', run: (on) => this.#inspectForever(on) },
        {
          name: registration.name,
          run: async (on) => {
            // Do not publish the first state yet. The proxy must first check etcd for a switchover's pause request.
            // If there is one, the proxy must also try to pause its clients.
            await Promise.race([requests.ready, untilAborted(on)]);
            await Promise.all([this.#publishForever(on), registration.run(on)]);
          },
        },
      ],
      signal,
    );
    if (failure !== undefined) throw failure.error;
  }

  /** Reports a PgBouncer that has let another command time out. The next regular inspection would be much later. */
  noteError(bouncer: object, error: unknown): void {
    const { bouncers, pauses } = this.#options;
    if (!hasCode(error, 'timed-out') || pauses.status.value.reasons.length > 0) return;
    const failed = (one: InspectedBouncer): InspectedBouncer => ({
      ...one,
      inspection: { ...one.inspection, error: describeError(error) },
    });
    this.#inspections.set(
      this.#inspections.value.map((one, at) => (bouncers[at] === bouncer ? failed(one) : one)),
    );
    this.#inspectNow.now();
  }

  async #inspectForever(signal: AbortSignal): Promise<void> {
    const { bouncers, follows, timeout, pauses, hold, lookInterval = proxyRounds.inspection } = this.#options;
    // pgcm refuses a switchover while a PgBouncer is reported as down, so we must notice quickly when it is back.
    const works = (): boolean => this.#inspections.value.every(({ inspection }) => inspection.error === '');
    const interval = (): Milliseconds => (works() ? lookInterval : RETRY_INTERVAL);
    await periodically({ interval, first: 'at once', wake: this.#inspectNow }, signal, async () => {
      if (this.#inspections.value.length > 0 && works()) await this.#options.waitingClients.giveWay(signal);
      if (signal.aborted) return;
      // During a pause, an inspection could delay the RESUME, so skip it. PauseManager polls the PgBouncers in the
      // meantime. After hold-timeout, query_wait_timeout can be lowered for a moment, which must not be published.
      if (pauses.status.value.reasons.length > 0 || hold.value.kind === 'over') return;
      this.#inspections.set(
        await Promise.all(bouncers.map((one) => inspectBouncer(one, follows, timeout, signal))),
      );
      const found = works() ? await this.#options.publicAddresses?.(signal) : undefined;
      if (found !== undefined && !isDeepStrictEqual(found, this.#public.value)) this.#public.set(found);
      const listen = await this.#options.listen?.();
      if (!isDeepStrictEqual(listen, this.#listen.value)) this.#listen.set(listen);
      // All PgBouncers of a host use the same nft, so one answers for all.
      const ruleError = works() ? await bouncers[0]?.packetRuleError?.(signal) : undefined;
      if (ruleError !== this.#packetRuleError.value) this.#packetRuleError.set(ruleError);
    });
  }

  async #publishForever(signal: AbortSignal): Promise<void> {
    const {
      routes,
      requests,
      pauses,
      hold,
      endpoints = [],
      backends,
      pooledTools,
      rehearsal,
    } = this.#options;
    while (!signal.aborted) {
      const state = this.#state();
      if (
        this.#published === undefined ||
        !isSame(state, this.#published) ||
        this.#hasNewBackends(state) ||
        this.#hasNewUse(state)
      ) {
        await this.#publishWhenDue(state, signal);
        continue;
      }
      await anyChanged(
        [
          routes.states,
          routes.verified,
          requests.pause,
          requests.waits,
          pauses.status,
          ...(this.#options.mostPooled ?? []),
          ...(this.#options.slowQueues ?? []),
          ...(this.#options.loads ?? []).flatMap(({ strain, databases }) => [strain, databases]),
          ...[
            this.#options.shutOut,
            this.#options.refusals,
            this.#options.pooledDatabases,
            this.#options.awaitsRoles,
            this.#options.loginsRevision,
            this.#options.clientCopy,
            this.#options.pools,
            this.#options.relay,
          ].filter((one) => one !== undefined),
          hold,
          this.#inspections,
          this.#public,
          this.#listen,
          this.#packetRuleError,
          ...endpoints,
          ...(this.#options.carried ?? []),
          ...[backends?.pooled, backends?.sessions, pooledTools, rehearsal].filter(
            (latest) => latest !== undefined,
          ),
        ],
        signal,
        isDeepStrictEqual(state.databases, this.#published.databases) ? undefined : proxyRounds.pools,
      );
    }
  }

  async #publishWhenDue(found: ProxyState, signal: AbortSignal): Promise<void> {
    const { waitingClients, requests, routes, pauses, hold, rehearsal, registration } = this.#options;
    if (!this.#isUrgent(found) && !waitingClients.comeFirst) await untilIdle(LONGEST_DELAY);
    let mostWaiting = 0;
    await waitingClients.giveWay(signal, {
      inputs: [
        requests.pause,
        pauses.status,
        routes.states,
        routes.verified,
        hold,
        ...(rehearsal ? [rehearsal] : []),
        ...(this.#options.carried ?? []),
      ],
      isUrgent: () => {
        mostWaiting = Math.max(mostWaiting, pauses.status.value.clientsWaiting);
        return !this.#canWait(this.#state());
      },
    });
    const state = this.#state();
    // The report of the RESUME brings the number that was held back. These clients still wait for their logins.
    const clientsWaiting = Math.max(state.clientsWaiting, waitingClients.comeFirst ? mostWaiting : 0);
    this.#published = { ...state, clientsWaiting };
    this.#publishedAt = monotonic();
    registration.set(this.#published);
  }

  #hasNewBackends(state: ProxyState): boolean {
    const { backends, pause } = state;
    if (pause.kind === 'paused') return this.#hasReadSessions(state);
    return !isDeepStrictEqual(backends, this.#published?.backends) && this.#backendWrites.take(monotonic());
  }

  /** A switchover waits for the sessions that the relay had not read when the pause was confirmed. */
  #hasReadSessions({ backends, pause }: ProxyState): boolean {
    const before = this.#published?.backends?.carried ?? [];
    return pause.kind === 'paused' && (backends?.carried?.length ?? 0) < before.length;
  }

  #hasNewUse({ databases, pause }: ProxyState): boolean {
    const before = this.#published?.databases;
    if (pause.kind === 'paused' || isDeepStrictEqual(databases, before)) return false;
    return monotonic() - this.#publishedAt >= proxyRounds.inspection;
  }

  /**
   * Whether this state must be published immediately. `pgcm failover` waits to hear that clients were paused or
   * resumed, and for the results of its rehearsal. Other changes are not urgent.
   */
  #isUrgent(state: ProxyState): boolean {
    const { pause, rehearsal } = state;
    const before = this.#published;
    if (this.#hasReadSessions(state)) return true;
    return !isDeepStrictEqual(pause, before?.pause) || rehearsal?.answers !== before?.rehearsal?.answers;
  }

  /** Trouble is reported also while clients wait. So is the route of a running proxy, which a switchover may wait for. */
  #canWait(state: ProxyState): boolean {
    const before = this.#published;
    if (this.#isUrgent(state) || state.error !== before?.error) return false;
    if (state.hold.kind !== 'none' || before.hold.kind !== 'none') return false;
    return state.pause.kind === 'paused' || state.route?.revision === before.route?.revision;
  }

  #state(): ProxyState {
    const { identity, routes, requests, pauses, hold, endpoints = [], backends } = this.#options;
    const { value: verified } = routes.verified;
    const { value: status } = pauses.status;
    const isPaused = status.reasons.length > 0;
    const inspections = this.#inspections.value;
    const waiting = inspections.reduce((sum, { clientsWaiting }) => sum + clientsWaiting, 0);
    const pooled = sorted(backends?.pooled);
    const sessions = sorted(backends?.sessions);
    const carried = this.#options.carried?.flatMap(sorted) ?? [];
    const relay = this.#options.relay?.value;
    const pooledTools = this.#options.pooledTools?.value ?? [];
    const pooledDatabases = this.#options.pooledDatabases?.value ?? [];
    const most = this.#options.mostPooled?.flatMap(({ value }) => value ?? []) ?? [];
    const slowQueues = this.#options.slowQueues?.flatMap(({ value }) => value ?? []) ?? [];
    const shutOut = this.#options.shutOut?.value ?? [];
    const expires = this.#options.certificateExpires?.();
    return {
      ...identity,
      ...(expires && { certificateExpires: expires.toISOString() }),
      route: verified && {
        address: verified.route.address,
        revision: verified.route.revision,
        appliedAt: verified.at,
      },
      pause: requests.pause.value,
      hold: toProxyHold(hold.value),
      clientsWaiting: isPaused ? status.clientsWaiting : waiting,
      // The longest client wait is not known until the pause ends, so keep the previous value until then.
      longestWait: isPaused ? (this.#published?.longestWait ?? 0) : status.longestWait,
      ...(this.#options.importError && { importError: this.#options.importError() }),
      waits: requests.waits.value,
      bouncers: inspections.map(({ inspection }) => inspection),
      ...(endpoints.length > 0 ? { endpoints: endpoints.map(({ value }) => value) } : {}),
      ...(pooled.length + sessions.length + carried.length > 0 && {
        backends: { pooled, sessions, ...(carried.length > 0 && { carried }) },
      }),
      ...(relay && { relay }),
      ...(slowQueues.length > 0 ? { slowQueues } : {}),
      ...(this.#options.pools && { pools: this.#options.pools.value }),
      ...loadOf(this.#options.loads ?? []),
      ...(this.#options.refusals?.value && { refusals: this.#options.refusals.value }),
      ...(pooledTools.length > 0 ? { pooledTools } : {}),
      ...(pooledDatabases.length > 0 ? { pooledDatabases } : {}),
      ...(most.length > 0 ? { mostPooled: most.reduce((sum, one) => sum + one) } : {}),
      ...(this.#public.value.length > 0 ? { publicAddresses: this.#public.value } : {}),
      ...(this.#listen.value && { listen: this.#listen.value }),
      ...(this.#options.awaitsRoles?.value === true && { awaitsRoles: true }),
      ...(this.#options.loginsRevision?.value !== undefined && {
        loginsRevision: this.#options.loginsRevision.value,
      }),
      clientCopy: this.#options.clientCopy?.value ?? { mode: 'none' },
      ...(shutOut.length > 0 ? { shutOut } : {}),
      ...(inspections.some(({ cannotPrepare }) => cannotPrepare) ? { preparesStatements: false } : {}),
      ...(this.#packetRuleError.value !== undefined && { packetRuleError: this.#packetRuleError.value }),
      ...(this.#options.rehearsal && { rehearsal: this.#options.rehearsal.value }),
      ...troubleOf(routes.states.value),
    };
  }
}

/**
 * Converts the hold state (whether clients are waiting for a primary) to the form published in etcd. Leaves out the
 * time at which the hold began, because the monotonic clock of this process means nothing on other hosts.
 */
function toProxyHold(state: HoldState): ProxyHold {
  return state.kind === 'none' ? { kind: 'none' } : { kind: state.kind, why: state.why };
}

function sorted(pids: Latest<readonly number[]> | undefined): readonly number[] {
  return pids?.value.toSorted((one, other) => one - other) ?? [];
}

function loadOf(loads: Required<RegistrarOptions>['loads']): Pick<ProxyState, 'strain' | 'databases'> {
  const full = loads.flatMap(({ strain }) => strain.value.full);
  const saturated = loads.flatMap(({ strain }) => strain.value.saturated);
  const databases = byDatabase(loads.flatMap((one) => one.databases.value));
  return {
    ...(full.length + saturated.length > 0 && { strain: { full, saturated } }),
    ...(databases.length > 0 && { databases }),
  };
}

function troubleOf(state: RouteState): Pick<ProxyState, 'error' | 'errorCode'> {
  if (state.kind !== 'failing') return { error: '' };
  return {
    error: state.problems.join('; '),
    errorCode: state.isBouncerGone === true ? 'bouncer-gone' : 'route-failed',
  };
}

/**
 * Compares two states. The number of waiting clients changes all the time, so only a change from zero or to zero counts
 * as a difference. The backends and the databases are compared separately.
 */
function isSame(one: ProxyState, other: ProxyState): boolean {
  const compared = (state: ProxyState): unknown => ({
    ...state,
    clientsWaiting: state.clientsWaiting > 0,
    backends: undefined,
    databases: undefined,
  });
  return isDeepStrictEqual(compared(one), compared(other));
}
