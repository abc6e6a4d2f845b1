import { parseAddress, type Address } from '../../src/domain/address.js';
import type { Located, TopologyMember } from '../../src/domain/cluster/topology.js';
import { PgcmError } from '../../src/domain/errors.js';
import type {
  NodeApi,
  NodeHealth,
  PartHealth,
  PauseOrder,
  Probe,
  RejoinOutcome,
  TargetState,
} from '../../src/domain/cluster/node-api.js';
import type {
  NodeInspection,
  OpenTransaction,
  PostgresInspection,
} from '../../src/domain/checks/inspection.js';
import type { FailoverLock, FoundLock, HeldLock, HistoryStore } from '../../src/domain/stores.js';
import type { ProxyState, SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import { newContext, type SwitchoverContext } from '../../src/operations/switchover/context.js';
import { runWithDeadline, sleep } from '../../src/util/time/deadline.js';
import { reportOf } from './history.js';
import { FakeLog } from './log.js';
import { FakePauseRequests } from './pause-requests.js';
import { FakeProxyRegistry, proxyOf } from './proxies.js';
import { FakeRoutes } from './routes.js';
import type { Failure } from '../../src/domain/checks/rehearsal.js';
import type { Limit } from '../../src/domain/time.js';

/**
 * One action that the fake cluster has recorded. There are two kinds:
 * - The switchover calls a node, takes or releases the failover lock, or writes to the history.
 * - A proxy pauses or resumes its clients.
 * Examples: `pause pg01`, `resume pg01 10.77.0.12` and `lock`.
 */
export type Deed = string;

/**
 * A cluster of three nodes with their APIs, and the proxy of an application host. At first, pg01 is the primary and
 * pg02 is the synchronous standby.
 */
export class FakeCluster {
  /** All actions so far, in order. */
  readonly deeds: Deed[] = [];
  readonly log = new FakeLog();
  readonly routes = new FakeRoutes();
  readonly requests = new FakePauseRequests();
  readonly proxies = new FakeProxyRegistry();
  readonly reports: SwitchoverReport[] = [];
  /** Reports of earlier switchovers, which are in the history before the test begins. */
  earlier: readonly SwitchoverReport[] = [reportOf('earlier')];
  /** The nodes and proxies whose PgBouncer is paused. */
  readonly paused = new Set<string>();
  readonly names = ['pg01', 'pg02', 'pg03'] as const;
  primary = 'pg01';
  timeline = 1;
  /** Makes a node fail its health check. The key is the node name, and the value is the failing component. */
  readonly illness = new Map<string, PartHealth>();
  /** Functions that modify what a node's `inspect()` returns. The key is the name of the node. */
  readonly inspections = new Map<string, (found: NodeInspection) => NodeInspection>();
  transactions: readonly OpenTransaction[] = [];
  /** How the proxies answer a pause request. If this is undefined, they never answer. */
  proxyAnswer: 'paused' | 'failed' | undefined = 'paused';
  /** If this is true, a proxy cannot pause while `transactions` is not empty. It says so at once. */
  transactionsBlock = false;
  /** Whether the proxies confirm an order to close their sessions. */
  closesSessions = true;
  /** The backends of the sessions that the primary finds idle. */
  idleSessions: readonly number[] = [];
  rejoined: RejoinOutcome = { kind: 'streaming', already: false };
  targetState: TargetState = 'ready';
  constraint = false;
  locked = false;
  /** A lock that another switchover holds. */
  found: FoundLock | undefined;
  readonly lockLost = new AbortController();
  /**
   * Hooks that run before an action takes effect. A hook can make the action fail or hang. The map key is a prefix of
   * the action: `pause` matches `pause pg01`.
   */
  readonly faults = new Map<string, (signal: AbortSignal) => Promise<void>>();
  /** Proxies that ignore pause requests and new addresses of the primary. */
  readonly deaf = new Set<string>();
  /** If set, the proxies that join rehearse when they are asked to, with this result. */
  proxyFailures: ((proxy: string) => readonly Failure[]) | undefined;
  /** What the rehearsal of each node finds. */
  nodeFailures: (node: string, maxAge: number) => readonly Failure[] = () => [];
  /** Called after a request to move the primary was accepted. By default, the target is promoted at once. */
  onMove = (target: string): void => this.promote(target);
  /** Called after a node has paused its PgBouncer. */
  onPause: (name: string, order: PauseOrder) => void = () => undefined;

  constructor() {
    this.routes.put(this.addressOf('pg01'));
    this.join('app01');
    void this.requests.follow(() => this.#obey(), new AbortController().signal);
    void this.routes.follow(() => this.#obey(), new AbortController().signal);
  }

  addressOf(name: string): Address {
    return parseAddress(`10.77.0.1${name.slice(-1)}`);
  }

  promote(name: string): void {
    this.primary = name;
    this.timeline += 1;
    this.routes.put(this.addressOf(name));
  }

  /** Registers a proxy. If a pause has already been requested, the proxy obeys that request. */
  join(id: string): void {
    const rehearsal = this.proxyFailures && { rehearsal: { failures: [] } };
    this.proxies.put(proxyOf(id, { route: this.#route(), ...rehearsal }));
    this.#obey();
  }

  #route(): { readonly address: string; readonly revision: bigint; readonly appliedAt: string } | undefined {
    const { reading } = this.routes;
    return reading.kind === 'route' ? { ...reading.route, appliedAt: '2026-01-01T00:00:00Z' } : undefined;
  }

  /**
   * Lets the proxies react to the pause request and to the route (the published address of the primary). The proxies
   * apply a new route at once.
   */
  #obey(): void {
    const request = this.requests.current;
    void this.proxies.list().then(({ proxies }) => {
      for (const proxy of proxies.filter(({ id }) => !this.deaf.has(id))) {
        const route = this.#route();
        const running = { ...proxy, route, pause: { kind: 'running' } as const };
        const released =
          request?.phase === 'abort' ||
          (request?.phase === 'release' && (route?.revision ?? 0n) >= (request.release ?? 0n));
        if (request?.rehearsal !== undefined && proxy.rehearsal !== undefined) {
          const rehearsal = { failures: this.proxyFailures?.(proxy.id) ?? [], answers: request.rehearsal };
          this.proxies.put({ ...proxy, rehearsal });
        } else if (request === undefined || released) {
          if (this.paused.delete(proxy.id)) this.deeds.push(`resume ${proxy.id} ${route?.address ?? ''}`);
          this.#tell(proxy, running);
        } else if (request.phase === 'pause' && proxy.pause.kind === 'running') {
          if (request.only?.includes(proxy.id) === false) continue;
          const answer = { request: request.id, attempt: request.attempt };
          if (this.transactionsBlock && this.transactions.length > 0) {
            const failure = { error: 'PAUSE timed out', busy: true };
            this.#tell(proxy, { ...running, pause: { kind: 'failed', ...answer, ...failure } });
          } else if (this.proxyAnswer === 'paused') {
            this.paused.add(proxy.id);
            this.deeds.push(`pause ${proxy.id}`);
            this.#tell(proxy, { ...running, pause: { kind: 'paused', ...answer } });
          } else if (this.proxyAnswer === 'failed') {
            const error = 'a transaction stayed open';
            this.#tell(proxy, { ...running, pause: { kind: 'failed', request: request.id, error } });
          }
        } else if (
          request.closeSessions &&
          this.closesSessions &&
          proxy.pause.kind === 'paused' &&
          !proxy.pause.closesSessions
        ) {
          this.deeds.push(`close ${proxy.id}`);
          this.proxies.put({ ...proxy, pause: { ...proxy.pause, closesSessions: true } });
        } else this.#tell(proxy, { ...proxy, route });
      }
    });
  }

  #tell(before: ProxyState, now: ProxyState): void {
    const same = before.pause.kind === now.pause.kind && before.route?.revision === now.route?.revision;
    if (!same) this.proxies.put(now);
  }

  context(options: Partial<SwitchoverContext['options']> = {}): SwitchoverContext {
    return newContext(
      {
        apis: this.names.map((name) => this.#api(name)),
        lock: this.#lock(),
        lockView: {
          owner: () => Promise.resolve(this.found),
          removeDead: () =>
            Promise.reject(new Error('a switchover must not remove the lock of another switchover')),
        },
        routes: this.routes,
        requests: this.requests,
        proxies: this.proxies,
        topology: {
          read: () =>
            Promise.resolve({
              systemIdentifier: '1',
              timeline: this.timeline,
              members: this.names.map((name) => ({
                name,
                address: this.addressOf(name),
                role: name === this.primary ? ('primary' as const) : ('standby' as const),
                syncState: 'sync' as const,
                lag: 0,
                up: true,
              })),
              primary: { state: 'up' as const, name: this.primary, since: '2026-01-01T00:00:00Z' },
            }),
        },
        history: this.#history(),
        log: this.log,
      },
      {
        healthCheckTimeout: 1_000,
        lockTimeout: 200,
        checkpointTimeout: 1_000,
        quietTimeout: 30_000,
        catchUpTimeout: 1_000,
        handoverTimeout: 1_000,
        pauseTimeout: 1_000,
        pauseExpiry: 5_000,
        resumeTimeout: 200,
        moveTimeout: 1_000,
        promoteTimeout: 1_000,
        rejoinTimeout: 1_000,
        etcdTimeout: 1_000,
        to: undefined,
        force: false,
        terminateBlockers: undefined,
        maxLag: 16 * 1_024 ** 2,
        ...options,
      },
      { id: 'test', host: 'client', pid: 1, since: '2026-01-01T00:00:00Z' },
    );
  }

  /**
   * Returns one API per host name in `speakers`. Each API simulates a `pgcm supervise` that runs outside the database
   * hosts and answers on behalf of all members. This setup is possible with Patroni.
   */
  speakers(...speakers: readonly string[]): readonly NodeApi[] {
    return speakers.map((speaker) => {
      const on = (member: string): NodeApi => {
        const api = this.#api(member, speaker);
        const inspect: NodeApi['inspect'] = async (timeout, signal) => ({
          ...(await api.inspect(timeout, signal)),
          bouncers: [],
        });
        return { ...api, endpoint: `${speaker}:8080`, inspect };
      };
      const inspect: NodeApi['inspect'] = async (timeout, signal) => {
        const found = await on('pg01').inspect(timeout, signal);
        return { ...found, node: '', postgres: undefined, members: this.names };
      };
      return { ...on('pg01'), inspect, on };
    });
  }

  #history(): HistoryStore {
    return {
      add: async (report, signal) => {
        await this.#do('history', signal);
        this.reports.unshift(report);
      },
      list: () => Promise.resolve({ reports: [...this.reports, ...this.earlier], problems: [] }),
    };
  }

  #inspection(name: string): NodeInspection {
    const found: NodeInspection = {
      node: name,
      proxy: '',
      manager: {
        topology: {
          quorum: true,
          primary: { kind: 'one', name: this.primary },
          members: this.names.map((member) => this.#member(member)),
        },
        obstacles: [],
        moves: this.constraint ? ['test'] : [],
      },
      postgres: this.#postgres(name),
      bouncers: [{ name: '6432', error: '', sessionPooled: [], queryWaitTimeout: 120_000 }],
      problems: [],
    };
    return this.inspections.get(name)?.(found) ?? found;
  }

  /** The synchronous standby: pg02, or pg01 if pg02 is the primary. */
  get #sync(): string {
    return this.primary === 'pg02' ? 'pg01' : 'pg02';
  }

  #member(name: string): TopologyMember {
    const primary = name === this.primary;
    return {
      name,
      role: primary ? 'primary' : 'standby',
      syncState: primary ? 'unknown' : name === this.#sync ? 'sync' : 'async',
      online: true,
      unclean: false,
    };
  }

  #postgres(name: string): PostgresInspection {
    const primary = name === this.primary;
    const standbys = this.names.filter((other) => other !== name);
    return {
      systemIdentifier: '1',
      inRecovery: !primary,
      timeline: this.timeline,
      receiving: !primary,
      senders: !primary
        ? []
        : standbys.map((standby) => ({
            name: standby,
            address: this.addressOf(standby),
            state: 'streaming',
            syncState: standby === this.#sync ? 'sync' : 'async',
            lag: 0,
            stale: undefined,
          })),
      transactions: primary ? this.transactions : [],
    };
  }

  async #do(deed: Deed, signal: AbortSignal): Promise<void> {
    this.deeds.push(deed);
    const fault = [...this.faults].find(([prefix]) => deed.startsWith(prefix))?.[1];
    await fault?.(signal);
  }

  /** @param via - The host whose `pgcm supervise` answers the calls. */
  #api(name: string, via = name): NodeApi {
    const act = (what: string, signal: AbortSignal): Promise<void> => this.#do(what, signal);
    const within = (what: string, timeout: Limit, signal: AbortSignal): Promise<void> =>
      runWithDeadline(what, timeout, signal, (on) => act(what, on));
    return {
      endpoint: `${name}:8080`,
      unloggedTables: () => Promise.resolve({ names: [], count: 0, skipped: [] }),
      rehearse: (maxAge) => Promise.resolve({ failures: this.nodeFailures(name, maxAge), untried: 0 }),
      recordSeen: () => Promise.resolve(undefined),
      healthCheck: async (_timeout, signal): Promise<NodeHealth> => {
        await act(`health ${name}`, signal);
        const ill = this.illness.get(name);
        return { healthy: ill === undefined, node: name, parts: ill === undefined ? [] : [ill] };
      },
      pause: async (order: PauseOrder, _mandate, signal) => {
        await act(`pause ${name}`, signal);
        this.paused.add(name);
        this.onPause(name, order);
      },
      resume: async (target, _timeout, _mandate, signal) => {
        await act(`resume ${name} ${target ?? 'anywhere'}`, signal);
        this.paused.delete(name);
      },
      migrate: async (member, _mandate, timeout, signal): Promise<Located> => {
        await within(`migrate via ${via}`, timeout, signal);
        this.constraint = true;
        const target = member ?? this.#sync;
        setImmediate(() => this.onMove(target));
        return { name: target, address: this.addressOf(target) };
      },
      unmigrate: async (_mandate, timeout, signal) => {
        await within(`unmigrate via ${via}`, timeout, signal);
        this.constraint = false;
      },
      probe: async (wait, _timeout, signal): Promise<Probe> => {
        await act(`probe ${name}`, signal);
        for (let ms = 0; ms < wait && this.primary !== name && !signal.aborted; ms += 5)
          await sleep(5, signal);
        return {
          inRecovery: this.primary !== name,
          timeline: this.timeline,
          takesWrites: this.primary === name,
        };
      },
      inspect: async (_timeout, signal) => {
        await act(`inspect ${name}`, signal);
        return this.#inspection(name);
      },
      checkpoint: async (_mandate, timeout, signal) => {
        await within(`checkpoint ${name}`, timeout, signal);
      },
      prepareTarget: async ({ member }, _mandate, signal) => {
        await act(`prepare ${member}`, signal);
        return this.targetState;
      },
      terminate: async ({ olderThan }, _mandate, _timeout, signal) => {
        await act(`terminate ${name}`, signal);
        const ended = this.transactions.filter(({ age }) => age >= olderThan);
        this.transactions = this.transactions.filter(({ age }) => age < olderThan);
        return ended.map(({ pid, user, age }) => ({ pid, user, age }));
      },
      endSessions: async ({ pids }, _mandate, signal) => {
        await act(`end sessions ${name}`, signal);
        return pids.filter((pid) => !this.idleSessions.includes(pid));
      },
      rejoin: async (_order, _mandate, signal): Promise<RejoinOutcome> => {
        await act(`rejoin ${name}`, signal);
        return this.rejoined;
      },
      close: () => undefined,
    };
  }

  #lock(): FailoverLock {
    return {
      acquire: async (_holder, signal): Promise<HeldLock> => {
        await this.#do('lock', signal);
        if (this.locked) throw new PgcmError('lock-held', 'the failover lock is held by somebody');
        this.locked = true;
        return {
          revision: 7n,
          lost: this.lockLost.signal,
          release: async (on) => {
            await this.#do('unlock', on);
            this.locked = false;
          },
        };
      },
    };
  }
}

/** A hook for `FakeCluster.faults`. It makes a call hang until `signal` is aborted. */
export function hang(signal: AbortSignal): Promise<void> {
  return new Promise((_, reject) => {
    if (signal.aborted) reject(signal.reason as Error);
    signal.addEventListener('abort', () => reject(signal.reason as Error), { once: true });
  });
}

export function fail(code: ConstructorParameters<typeof PgcmError>[0], message: string): () => Promise<void> {
  return () => Promise.reject(new PgcmError(code, message));
}
