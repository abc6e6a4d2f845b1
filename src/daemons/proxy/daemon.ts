import type { Address } from '../../domain/address.js';
import { endpointChecks, type EndpointChecks } from '../../proxy/endpoints/endpoint-checks.js';
import { ProxyAnswers } from '../../proxy/proxy-answers.js';
import type { Bouncer } from '../../domain/routing/bouncer.js';
import type { BouncerConfig } from '../../domain/routing/bouncer-config.js';
import type { ServerConnections } from '../../domain/routing/endpoints.js';
import { extraSilence } from '../../domain/cluster/host-probe.js';
import type { Log } from '../../domain/log.js';
import type { Output } from '../../domain/routing/output.js';
import type { PrimaryProbe, RouteProbe } from '../../domain/routing/route-probe.js';
import type { PauseRequests, Registration, RouteStore, TopologyStore } from '../../domain/stores.js';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { PauseManager } from '../../adapters/pgbouncer/pausing/pause-manager.js';
import { sleep } from '../../util/time/deadline.js';
import type { Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import { ClientList, type ClientListOptions } from '../../proxy/pools/client-list.js';
import { ProxyControl } from '../../proxy/control.js';
import { endpoints, type EndpointParts } from '../../proxy/endpoints/endpoints.js';
import { isDenied } from '../../adapters/etcd/client/failure.js';
import { ClaimWatch, type ClaimWatchOptions } from '../../proxy/holding/claim-watch.js';
import { HoldWatch, type HoldWatchOptions } from '../../proxy/holding/hold-watch.js';
import { Outage } from '../../proxy/holding/outage.js';
import { OutputUpdater, type OutputState } from '../../proxy/outputs/output-updater.js';
import { OverdueClients } from '../../proxy/holding/overdue-clients.js';
import { PauseRequestHandler } from '../../proxy/holding/pause-request-handler.js';
import { overrideChore } from '../../proxy/pools/override-chore.js';
import { PoolKeeper } from '../../proxy/pools/pool-keeper.js';
import { RefusalWatch, type RefusalSource } from '../../proxy/pools/refusal-watch.js';
import { PoolRenewal } from '../../proxy/pools/pool-renewal.js';
import type { LoginSource } from '../../domain/routing/renewal.js';
import { PooledWatch } from '../../proxy/pools/pooled-watch.js';
import { skippedWhile, type Chore } from '../../util/tasks/chores.js';
import { Registrar } from '../../proxy/registrar.js';
import { RouteApplier } from '../../proxy/routing/route-applier.js';
import { RouteViews, type ReplicaRules } from '../../proxy/routing/route-views.js';
import { StandbyWatch, type StandbyWatchOptions } from '../../proxy/routing/standby-watch.js';
import { TopologyFeed } from '../../proxy/routing/topology-feed.js';
import { isLost, TroubleWatch } from '../../proxy/holding/trouble-watch.js';
import type { ProxyRehearsal, ProxyTrials } from '../../domain/checks/rehearsal.js';
import { ProxyRehearser } from '../../proxy/rehearsal/rehearsal.js';
import type { DetourFeed } from '../../proxy/routing/detour-feed.js';
import { poolRound } from '../../proxy/pools/pool-round.js';
import { LoadWatch, type LoadWatchOptions } from '../../proxy/pools/load-watch.js';
import type { PoolFeed } from '../../proxy/pools/pool-feed.js';
import { QueueWatch } from '../../proxy/pools/queue-watch.js';
import { PathCheck, type PathTools } from '../../proxy/endpoints/path-check.js';
import { RelayWatch, type RelayParts } from '../../proxy/relay/relay-watch.js';
import { WaitingClients } from '../../util/tasks/waiting-clients.js';
import { waitingWatch } from '../../proxy/holding/waiting-watch.js';

export interface ProxyParts {
  readonly identity: Pick<ProxyState, 'id' | 'host' | 'instance' | 'version'>;
  readonly certificateExpires?: () => Date | undefined;
  /** Looks for a new certificate for clients, which `config` then names. */
  readonly siteCopy?: Chore | undefined;
  readonly routes: RouteStore;
  readonly detours?: DetourFeed;
  readonly topologies: Pick<TopologyStore, 'follow'>;
  readonly record?: ClaimWatchOptions['record'];
  readonly requests: PauseRequests;
  readonly registration: Registration<ProxyState>;
  readonly bouncers: readonly Bouncer[];
  /** The connections of `bouncers` to PostgreSQL. */
  readonly connections?: readonly ServerConnections[];
  /** Writes pgbouncer.ini. See pgbouncer/pgbouncer-ini.ts. */
  readonly config: BouncerConfig;
  readonly endpoints?: EndpointParts | undefined;
  readonly relay?: RelayParts | undefined;
  readonly pools?: PoolFeed;
  readonly processorTime?: LoadWatchOptions['processorTime'];
  /** Set if other parts of this process need the signal too. */
  readonly waitingClients?: WaitingClients;
  readonly replicas: ReplicaRules;
  /** Config files of other programs, such as HAProxy. */
  readonly outputs: readonly Output[];
  /** If set, the proxy writes the list of users for PgBouncer (auth_file). */
  readonly clients?:
    | Pick<ClientListOptions, 'file' | 'admin' | 'ask' | 'copyRules' | 'changes' | 'logOut' | 'consoleUsers'>
    | undefined;
  readonly logins?: LoginSource | undefined;
  readonly refusals?: RefusalSource | undefined;
  readonly probe: RouteProbe | undefined;
  readonly probeStandby?: StandbyWatchOptions['probe'];
  readonly paths?: PathTools;
  readonly isEtcdSilent?: () => boolean;
  readonly trials?: ProxyTrials;
  readonly publicAddresses?: (
    bouncers: readonly Bouncer[],
    signal: AbortSignal,
  ) => Promise<readonly string[]>;
  readonly listen?: (() => Promise<ProxyState['listen']>) | undefined;
  readonly hold: HoldParts;
  readonly holdMemory?: HoldWatchOptions['memory'];
  /** Whether another process follows this one at once. Paused clients are then left to it. */
  readonly isRestarting?: (() => boolean) | undefined;
  readonly log: Log;
  /** The option pgbouncer-timeout. */
  readonly timeout: Limit;
  /** The option pgbouncer-retry-interval. */
  readonly retryInterval: Milliseconds;
  /**
   * After a restart of `pgcm proxy`, clients may still be paused. The proxy asks etcd whether a switchover still needs
   * this pause. If etcd does not answer within this timeout (option etcd-get-timeout), the proxy resumes the clients.
   */
  readonly firstReadTimeout: Milliseconds;
  /** See RouteApplierOptions. */
  readonly lookInterval?: Milliseconds | undefined;
  readonly onIteration?: (() => void) | undefined;
}

/** What is needed to hold clients (make them wait) while the primary is lost. */
export interface HoldParts extends Pick<HoldWatchOptions, 'isHostSilent'> {
  readonly probe: PrimaryProbe;
  /** The option probe-interval. */
  readonly interval: Milliseconds;
  /** Whether the probe keeps its connection, and the administrator has not asked for fewer probes. */
  readonly mayProbeOften?: boolean;
  /** The option hold-timeout. */
  readonly timeout: Milliseconds | 'auto';
  /** Closes the connections of this host to a primary that is lost or was replaced. The promise never rejects. */
  readonly cut: (address: Address, signal: AbortSignal) => Promise<void>;
}

/** The parts of `pgcm proxy`, except for its control socket and its HTTP server. */
export interface ProxyDaemon {
  readonly services: readonly Service[];
  readonly control: ProxyControl;
  readonly proxy: RouteApplier;
  readonly pauses: PauseManager;
  readonly hold: HoldWatch;
  readonly answers: ProxyAnswers;
  readonly checks: EndpointChecks;
  readonly outputs: readonly Latest<OutputState>[];
  readonly waiting: readonly QueueWatch[];
  readonly loads: readonly LoadWatch[];
  readonly rehearsal: Latest<ProxyRehearsal> | undefined;
  readonly topology: TopologyFeed['latest'];
}

/** How long clients wait for a new primary when hold-timeout is `auto` and the cluster's failover time is unknown. */
const HOLD_TIMEOUT: Milliseconds = 30_000;

/**
 * When `pgcm supervise` asks for a health check, the proxy waits this long for each PgBouncer. Keep this value below
 * PROXY_TIMEOUT (member/api/local-bouncers.ts), or `pgcm supervise` may give up before the proxy answers.
 */
const HEALTH_TIMEOUT: Milliseconds = 1_500;

/**
 * Creates the parts of `pgcm proxy`, and wires them together. A route is the address of the primary, as published in
 * etcd.
 *
 *     RouteApplier         writes each new route from etcd to pgbouncer.ini, and reloads PgBouncer
 *     OutputUpdater        writes each new route to the config file of another program, and reloads that program
 *     PauseRequestHandler  pauses the clients when a switchover asks for it
 *     HoldWatch            probes the primary, and pauses the clients while the primary is lost
 *     ClaimWatch           tells HoldWatch that the primary is being replaced
 *     OverdueClients       gives waiting clients their error when hold-timeout has expired
 *     TroubleWatch         makes HoldWatch probe immediately when there are signs of a lost primary
 *     ProxyControl         pauses the clients when `pgcm supervise` on this host asks for it
 *     ClientList           copies the clients' login roles from PostgreSQL to PgBouncer's auth_file
 *     PauseManager         the only part that sends PAUSE and RESUME. Every pause above goes through it
 *     SessionEndpoint      lets the PgBouncer for sessions follow the route, the pauses and the holds
 *     RelayWatch           checks the relay, prepares its sessions for a switchover, and counts them afterwards
 *     ReadOnlyEndpoint     points the PgBouncer for readers to the healthy standbys
 *     StandbyWatch         frees the readers of a standby whose host is silent
 *     PooledWatch          lists the pooled connections to PostgreSQL, and the clients that need a session
 *     PoolRenewal          replaces the connections of pools whose login or prepared statements are outdated
 *     PoolKeeper           keeps all pools of a PgBouncer together at their limit
 *     QueueWatch           measures how long clients wait for their pools
 *     LoadWatch            finds pools that stay full, and a PgBouncer that saturates its processor
 *     PoolFeed             passes on the pools of `pgcm config`, and verifies that PgBouncer uses them
 *     PathCheck            tries the servers of an endpoint for the health checks, if nothing else can tell
 *     Outage               lifts PgBouncer's limits for a wait during a major upgrade
 *     Rehearsal            tries whether this host's clients could use each member
 *     Registrar            publishes the state of this proxy in etcd
 */
export function proxyDaemon(parts: ProxyParts): ProxyDaemon {
  const { bouncers, config, log, timeout, detours, retryInterval, holdMemory, isRestarting } = parts;
  const { waitingClients = new WaitingClients() } = parts;
  const detoured = detours?.around(parts.routes) ?? parts.routes;
  const routes = parts.pools?.around(detoured) ?? detoured;
  // Before the first route, `config` can only guess, and would also pause the readers of standbys.
  const follows = (): BouncerConfig['follows'] =>
    (proxy.verified.value === undefined ? holdMemory?.inherited?.scope : undefined) ?? config.follows;
  const ready = (signal: AbortSignal): Promise<unknown> =>
    Promise.race([requests.ready, sleep(parts.firstReadTimeout, signal)]);
  const pauses: PauseManager = new PauseManager({
    bouncers,
    timeout,
    log,
    scope: follows,
    isRestarting,
    alongside: (limit, signal): Promise<void> | undefined => others.readOnly?.pause(limit, signal),
    mayLift: async (signal) => {
      await ready(signal);
      return true;
    },
  });
  const topologies = new TopologyFeed(parts.topologies, log);
  const views = new RouteViews(topologies.latest, { ...parts.replicas, detour: () => detours?.detour }, log);
  const outage: Outage = new Outage(() => all, log);
  const afterReload = (bouncer: Bouncer, on: AbortSignal): Promise<void> => pauses.afterReload(bouncer, on);
  const proxy: RouteApplier = new RouteApplier({
    routes,
    bouncers,
    config,
    views,
    newest: topologies.newest,
    log,
    retryInterval,
    lookInterval: parts.lookInterval,
    onIteration: parts.onIteration,
    afterReload,
    waitingClients,
  });
  const { verified } = proxy;
  const primary = (): Address | undefined => verified.value?.route.address;
  const signs = { routes: proxy.states, topology: topologies.latest, pausing: pauses.pausing };
  const others = endpoints(parts.endpoints ?? {}, {
    ...signs,
    views,
    waitingClients,
    outage: outage.isOn,
    ready,
    isRestarting,
    log,
  });
  const all = [...bouncers, ...others.bouncers];
  const clients =
    parts.clients &&
    new ClientList({
      ...parts.clients,
      route: verified,
      waitingClients,
      bouncers: all,
      primary,
      log,
      afterReload: async (bouncer, on) => (bouncers.includes(bouncer) ? afterReload(bouncer, on) : undefined),
      // After hold-timeout, only OverdueClients may change query_wait_timeout.
      isPaused: (): boolean => pauses.pausing.value || hold.state.value.kind === 'over',
    });
  const standbys =
    parts.probeStandby &&
    new StandbyWatch({ views, primary, bouncers: all, probe: parts.probeStandby, cut: parts.hold.cut, log });
  const relay =
    parts.relay &&
    new RelayWatch({
      ...parts.relay,
      isMoving: (): boolean => requests.phase !== undefined,
      hasClients: (name): boolean =>
        loads.some(
          ({ endpoint, databases }) =>
            endpoint === name && databases.value.some(({ servers }) => servers > 0),
        ),
    });
  const requests: PauseRequestHandler = new PauseRequestHandler({
    id: parts.identity.id,
    requests: parts.requests,
    pauses,
    verified,
    probe: parts.probe,
    holdIfLost: (): Promise<void> => hold.holdIfLost(),
    sessions: others.session,
    onMoved: (id) => void relay?.count(id),
    outage,
    log,
  });
  const holdTimeout = (): Milliseconds => {
    const { timeout: chosen } = parts.hold;
    const { replacedWithin, silenceTimeout } = topologies.latest.value ?? {};
    return chosen === 'auto' ? (replacedWithin ?? HOLD_TIMEOUT + extraSilence(silenceTimeout)) : chosen;
  };
  const hold = new HoldWatch({
    ...parts.hold,
    get timeout() {
      return holdTimeout();
    },
    verified,
    pauses,
    pause: requests.pause,
    memory: holdMemory,
    firstReadTimeout: parts.firstReadTimeout,
    isLost: () => isLost(topologies.latest.value),
    isReplaced: (route): boolean => claims?.isReplaced(route) === true,
    // Unless silence-timeout is raised, the claim tells as early as a probe would.
    watchesClosely: (): boolean =>
      parts.hold.mayProbeOften === true &&
      trouble.isInUse &&
      extraSilence(topologies.latest.value?.silenceTimeout) > 0,
    log,
  });
  const claims =
    parts.record &&
    new ClaimWatch({
      record: parts.record,
      isDenied,
      topology: topologies.latest,
      onClaim: (...claim) => void hold.onClaim(...claim),
      log,
    });
  const overdue = new OverdueClients({
    hold: hold.state,
    pausing: pauses.pausing,
    timeout: holdTimeout,
    bouncers: all,
    primary: () => primary() ?? holdMemory?.inherited?.route.address,
    log,
  });
  const trouble = new TroubleWatch({
    topology: topologies.latest,
    bouncers,
    follows,
    isPaused: () => pauses.paused,
    onTrouble: () => hold.probeNow(),
  });
  const pooled =
    parts.connections &&
    new PooledWatch({
      writers: bouncers.map((bouncer, at) => ({ bouncer, connections: parts.connections?.[at] })),
      readers: parts.endpoints?.readOnly,
      bouncers: all,
      isPaused: () => pauses.paused,
      log,
    });
  const keeperOf = (bouncer: Bouncer | undefined): readonly PoolKeeper[] =>
    bouncer?.poolReader === undefined
      ? []
      : [
          new PoolKeeper({
            bouncer,
            reader: bouncer.poolReader,
            // The read-only endpoint resumes after the pooled one.
            isPaused: () =>
              pauses.pausing.value || (!bouncers.includes(bouncer) && others.readOnly?.mayBePaused === true),
            areLoginsSlow: () => clients?.areLoginsSlow === true,
          }),
        ];
  const keepers = bouncers.flatMap(keeperOf);
  const byEndpoint = [
    { endpoint: 'pooled', file: config.name, bouncers },
    ...[parts.endpoints?.session, parts.endpoints?.readOnly].flatMap((one) =>
      one ? { endpoint: one.name, file: one.config.name, bouncers: [one.bouncer] } : [],
    ),
  ];
  const isPaused = (): boolean => pauses.pausing.value || hold.state.value.kind !== 'none';
  const renewal =
    parts.logins &&
    new PoolRenewal({
      source: parts.logins,
      primary,
      bouncers: all,
      readers: parts.endpoints?.readOnly?.bouncer,
      mustWait: () => isPaused() || others.readOnly?.mayBePaused === true || clients?.areLoginsSlow === true,
      log,
    });
  const refused = parts.refusals && new RefusalWatch({ source: parts.refusals, bouncers: all, primary });
  const waiting = byEndpoint.map((one) => new QueueWatch({ ...one, isPaused }));
  const loads = byEndpoint.map(
    (one) => new LoadWatch({ ...one, isPaused, processorTime: parts.processorTime }),
  );
  const rehearsal =
    parts.trials &&
    new ProxyRehearser({
      trials: parts.trials,
      verified,
      topology: topologies.latest,
      asked: requests.rehearsal,
      log,
      viewOf: (host) => views.of(host),
      phase: () => requests.phase,
      prepare(on) {
        // An address from etcd gets the sessions' logins only if it is a member's.
        const [host, { target }] = [primary(), requests];
        const member = host && views.of(host).members.find(({ address }) => address === target);
        return member ? relay?.prepare(member.address, on) : undefined;
      },
      holdTimeout,
      isPaused: () => pauses.paused || waitingClients.comeFirst,
    });
  const { identity, registration, publicAddresses } = parts;
  const registrar = new Registrar({
    registration,
    waitingClients,
    identity,
    certificateExpires: parts.certificateExpires,
    importError: detours && (() => detours.error),
    routes: proxy,
    requests,
    pauses,
    hold: hold.state,
    bouncers,
    follows,
    endpoints: others.appliers.map(({ state }) => state),
    publicAddresses: publicAddresses && ((on) => publicAddresses(all, on)),
    listen: parts.listen,
    backends: {
      pooled: pooled?.backends,
      sessions: others.session?.sessions,
    },
    carried: [others.session?.carried, relay?.carried].filter((one) => one !== undefined),
    relay: relay?.state,
    mostPooled: keepers.map(({ most }) => most),
    slowQueues: waiting.map(({ lasting }) => lasting),
    pools: parts.pools?.setup,
    loads,
    awaitsRoles: clients?.awaitsRoles,
    loginsRevision: clients?.revision,
    clientCopy: clients?.copy,
    shutOut: clients?.shutOut,
    refusals: refused?.refusals,
    pooledTools: pooled?.tools,
    pooledDatabases: pooled?.databases,
    rehearsal: rehearsal?.state,
    timeout,
  });
  const control = new ProxyControl({
    id: identity.id,
    bouncers,
    pauses,
    primary,
    timeout: HEALTH_TIMEOUT,
  });
  // No probe watches the standbys all the time, so any sign of trouble counts.
  const mayLackStandbys = (): boolean =>
    hold.state.value.kind === 'over' ||
    (rehearsal?.state.value.failures.length ?? 0) > 0 ||
    waiting.some(
      ({ endpoint, queues }) => endpoint === 'read-only' && queues.some(({ servers }) => servers === 0),
    );
  const isUnsure = (endpoint: string): boolean => {
    if (proxy.published === undefined) return true;
    const isEtcdSilent = parts.isEtcdSilent?.() === true;
    if (endpoint === 'read-only' && (isEtcdSilent || mayLackStandbys())) return true;
    if (parts.hold.timeout === 0) return isEtcdSilent || isLost(topologies.latest.value);
    return !hold.isProbeTrusted;
  };
  const paths = new Map(
    byEndpoint.map((one) => [
      one.endpoint,
      parts.paths &&
        new PathCheck({
          ...one,
          ...parts.paths,
          hasRoute: () => proxy.published !== undefined,
          isNeeded: () => isUnsure(one.endpoint),
          isPaused: () =>
            pauses.pausing.value && (one.endpoint !== 'read-only' || others.readOnly?.mayBePaused === true),
        }),
    ]),
  );
  const answers = new ProxyAnswers({
    proxy,
    reasons: () => pauses.status.value.reasons,
    withoutRoute: () => paths.get('pooled')?.answer,
  });
  const checks = endpointChecks({
    pooled: (oldest) => answers.leads(oldest),
    appliers: others.appliers,
    path: (endpoint) => paths.get(endpoint)?.answer,
    primary: () => proxy.published?.address,
    replicas: () =>
      proxy.published ? views.of(proxy.published.address).replicas.map(({ address }) => address) : [],
    hold: hold.state,
    pausing: pauses.pausing,
    outage: outage.isOn,
  });
  const holding = parts.hold.timeout === 0 ? [] : [hold, ...(claims ? [claims] : []), overdue, trouble];
  const outputs = parts.outputs.map(
    (output) => new OutputUpdater({ output, states: proxy.states, views, log }),
  );
  return {
    // Start the PauseManager first: until it has started, it refuses requests from the other services.
    services: [
      pauses,
      waitingWatch(waitingClients, signs),
      proxy,
      topologies,
      requests,
      outage,
      ...holding,
      registrar,
      ...others.services,
      poolRound(
        [
          holding.length > 0 ? trouble : undefined,
          standbys,
          relay && waitingClients.deferring(relay),
          pooled && waitingClients.deferring(pooled),
          renewal && waitingClients.deferring(renewal),
          refused && skippedWhile(() => isPaused() || waitingClients.comeFirst, refused),
          ...waiting,
          ...loads,
          parts.pools && skippedWhile(() => isPaused() || waitingClients.comeFirst, parts.pools),
          ...paths.values(),
          // Its RELOAD can wait until the clients are resumed.
          parts.siteCopy &&
            skippedWhile(() => pauses.pausing.value || waitingClients.comeFirst, parts.siteCopy),
          ...[
            ...keepers,
            ...keeperOf(parts.endpoints?.readOnly?.bouncer),
            ...all.map((bouncer) => overrideChore(bouncer, () => pauses.pausing.value)),
          ].map((one) => waitingClients.deferring(one)),
        ],
        undefined,
        (bouncer, error) => registrar.noteError(bouncer, error),
      ),
      ...outputs,
      ...(clients ? [clients] : []),
      ...(rehearsal ? [rehearsal] : []),
    ],
    control,
    answers,
    checks,
    waiting,
    loads,
    proxy,
    pauses,
    hold,
    outputs: outputs.map(({ state }) => state),
    rehearsal: rehearsal?.state,
    topology: topologies.latest,
  };
}
