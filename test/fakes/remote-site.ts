import { Patroni } from '../../src/managers/patroni/patroni.js';
import { PgcmError } from '../../src/domain/errors.js';
import type { ObservationService } from '../../src/domain/observation/api.js';
import type { NodeApi, NodeService } from '../../src/domain/cluster/node-api.js';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import { remoteDaemon, type RemoteDaemon } from '../../src/daemons/supervise/remote-daemon.js';
import type { SwitchoverContext } from '../../src/operations/switchover/context.js';
import { runWithDeadline, untilAborted, withLinkedSignal } from '../../src/util/time/deadline.js';
import { runServices } from '../../src/util/tasks/service-group.js';
import { Vitals } from '../../src/util/tasks/vitals.js';
import { FakeLog } from './log.js';
import { FakePatroni } from './patroni.js';
import { FakeCluster } from './switchover.js';
import { run } from './switchover-run.js';
import { FakeTopologies } from './topologies.js';
import { spanOf } from '../../src/util/time/limits.js';

/**
 * Simulates a `pgcm supervise` that talks to Patroni remotely, from an application host. The simulation runs in the
 * test process.
 */
export interface FakeSupervise {
  readonly daemon: RemoteDaemon;
  readonly api: NodeApi;
  readonly log: FakeLog;
  /** Stops this daemon. After that, its API does not answer. */
  readonly kill: () => Promise<void>;
}

/** These timeouts are long enough for a busy machine. */
const patient = {
  healthCheckTimeout: 20_000,
  moveTimeout: 20_000,
  promoteTimeout: 20_000,
  resumeTimeout: 5_000,
};

/**
 * Simulates a Patroni cluster with etcd and one proxy. `pgcm supervise` runs on application hosts, not on the members.
 */
export class RemoteSite {
  readonly patroni = new FakePatroni();
  /**
   * Supplies a fake proxy, the failover lock and most etcd data. The nodes of this FakeCluster are unused, because the
   * members come from the fake Patroni.
   */
  readonly cluster = new FakeCluster();
  readonly topologies = new FakeTopologies(this.cluster.routes);
  readonly supervises: FakeSupervise[] = [];

  async start(names: readonly string[]): Promise<void> {
    await this.patroni.start();
    for (const name of names) this.supervises.push(this.#supervise(name));
  }

  async stop(): Promise<void> {
    await Promise.all(this.supervises.map(({ kill }) => kill()));
    await this.patroni.stop();
  }

  /** The published address of the primary. Returns `missing` or `bad` if there is no valid address. */
  get route(): string {
    const { reading } = this.cluster.routes;
    return reading.kind === 'route' ? reading.route.address : reading.kind;
  }

  context(options: Partial<SwitchoverContext['options']> = {}): SwitchoverContext {
    return {
      ...this.cluster.context({ ...patient, ...options }),
      apis: this.supervises.map(({ api }) => api),
      topology: this.topologies,
    };
  }

  failover(options: Partial<SwitchoverContext['options']> = {}): Promise<SwitchoverReport> {
    return run(this.cluster, this.context(options));
  }

  #supervise(name: string): FakeSupervise {
    const { routes } = this.cluster;
    const log = new FakeLog();
    const manager = Patroni.create(this.patroni.config(), log);
    const daemon = remoteDaemon({
      ...{ manager, routes, log, topologies: this.topologies, members: manager.remote, sql: undefined },
      lock: { owner: () => Promise.resolve(undefined), removeDead: () => Promise.resolve('removed') },
      mandates: { verify: () => Promise.resolve() },
      ...{ vitals: new Vitals(), allows: () => true, retryInterval: 20, etcdTimeout: 1_000 },
    });
    const stop = new AbortController();
    const running = runServices(daemon.services, stop.signal);
    return {
      ...{ daemon, log },
      api: apiOf(name, daemon.node, stop.signal),
      kill: async () => {
        stop.abort();
        const [failure] = await running;
        if (failure !== undefined) throw failure.error;
      },
    };
  }
}

/**
 * Returns an API client that calls `node` directly, without a network. The signal `dead` fires when the simulated `pgcm
 * supervise` stops. After that, all calls fail.
 */
function apiOf(endpoint: string, node: Partial<NodeService>, dead: AbortSignal): NodeApi {
  const call = async <
    M extends Exclude<
      keyof NodeService,
      | 'on'
      | 'databases'
      | 'recovery'
      | 'upgradeFile'
      | 'rehearse'
      | 'prepareMove'
      | 'forecastMove'
      | 'mappedBuffers'
      | keyof ObservationService
    >,
  >(
    method: M,
    ...args: Parameters<NodeService[M]>
  ): Promise<Awaited<ReturnType<NodeService[M]>>> => {
    const gone = (): PgcmError => new PgcmError('unavailable', `${endpoint} does not answer`);
    if (dead.aborted) throw gone();
    const service = node[method] as ((...all: typeof args) => ReturnType<NodeService[M]>) | undefined;
    if (service === undefined) throw new PgcmError('unsupported', `${endpoint} has no ${method}`);
    return await withLinkedSignal(dead, new AbortController().signal, (on) =>
      Promise.race([service.apply(node, args), untilAborted(on).then(() => Promise.reject(gone()))]),
    );
  };
  return {
    endpoint,
    healthCheck: (_timeout, signal) => call('healthCheck', signal),
    inspect: (_timeout, signal) => call('inspect', signal),
    unloggedTables: (_timeout, signal) => call('unloggedTables', signal),
    recordSeen: (_timeout, signal) => call('recordSeen', signal),
    pause: (order, mandate, signal) =>
      call('pause', { ...order, timeout: spanOf(order.timeout) }, mandate, signal),
    resume: (target, timeout, mandate, signal) => call('resume', target, spanOf(timeout), mandate, signal),
    migrate: (member, mandate, timeout, signal) =>
      runWithDeadline(endpoint, timeout, signal, (on) => call('migrate', member, mandate, on)),
    unmigrate: (mandate, timeout, signal) =>
      runWithDeadline(endpoint, timeout, signal, (on) => call('unmigrate', mandate, on)),
    probe: (wait, _timeout, signal) => call('probe', wait, signal),
    checkpoint: (mandate, _timeout, signal) => call('checkpoint', mandate, signal),
    prepareTarget: (order, mandate, signal) =>
      call('prepareTarget', { ...order, timeout: spanOf(order.timeout) }, mandate, signal),
    terminate: (order, mandate, _timeout, signal) => call('terminate', order, mandate, signal),
    endSessions: (order, mandate, signal) => call('endSessions', order, mandate, signal),
    rejoin: (order, mandate, signal) =>
      call('rejoin', { ...order, timeout: spanOf(order.timeout) }, mandate, signal),
    on: (member) => apiOf(endpoint, node.on?.(member) ?? {}, dead),
    close: () => undefined,
  };
}
