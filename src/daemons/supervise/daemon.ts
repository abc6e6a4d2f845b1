import type { Address } from '../../domain/address.js';
import type { Bouncer } from '../../domain/routing/bouncer.js';
import type { Doctor } from '../../domain/checks/checkup.js';
import type { BuiltInManager, ClusterManager } from '../../domain/cluster/cluster.js';
import type { Log } from '../../domain/log.js';
import type { MandateCheck } from '../../domain/cluster/mandate.js';
import type { NodeService } from '../../domain/cluster/node-api.js';
import type { Postgres } from '../../domain/postgres.js';
import type { HistoryStore, LockView, RouteStore, TopologyStore } from '../../domain/stores.js';
import type { Milliseconds } from '../../domain/time.js';
import { PauseManager } from '../../adapters/pgbouncer/pausing/pause-manager.js';
import {
  ReplicationManager,
  type ReplicationManagerOptions,
} from '../../member/replication/replication-manager.js';
import type { Service } from '../../util/tasks/service-group.js';
import { STUCK_AFTER, type Vitals } from '../../util/tasks/vitals.js';
import { ClusterWatch } from '../../member/observe/cluster-watch.js';
import { Janitor } from '../../member/api/janitor.js';
import { LocalBouncers, type LocalBouncersOptions } from '../../member/api/local-bouncers.js';
import { MandateGate } from '../../member/api/mandate-gate.js';
import { SuperviseNode } from '../../member/api/node-service.js';
import { OrphanRejoin } from '../../member/api/orphan-rejoin.js';
import { PostgresMonitor } from '../../member/observe/postgres-monitor.js';
import { Publisher } from '../../member/publish/publisher.js';
import { Rejoin, type RejoinParts } from '../../member/api/rejoin.js';
import { TopologyPublisher } from '../../member/publish/topology-publisher.js';

/** What `pgcm supervise` needs: its options, and access to PostgreSQL, PgBouncer, etcd and the cluster manager. */
export interface SuperviseAdapters {
  readonly manager: ClusterManager;
  readonly postgres: Postgres;
  readonly doctor?: Doctor | undefined;
  readonly bouncers: readonly Bouncer[];
  /** The `pgcm proxy` on this host. */
  readonly proxy: LocalBouncersOptions['proxy'];
  readonly routes: RouteStore;
  readonly topologies: TopologyStore;
  readonly lock: LockView;
  readonly mandates: MandateCheck;
  readonly history: HistoryStore;
  readonly entitlement: Pick<
    ReplicationManagerOptions,
    'store' | 'seen' | 'replication' | 'wanted' | 'strict'
  >;
  /** Returns the newest entitlement record (the list of who may be promoted) that this node has ever seen. */
  readonly recordSeen: NodeService['recordSeen'];
  readonly evidence: RejoinParts['evidence'];
  readonly log: Log;
  readonly vitals: Vitals;
  /** Whether the option `route-allow` permits this address. */
  readonly allows: (address: Address) => boolean;
  /** The option `postgres-data-dir`. */
  readonly dataDirectory: string;
  /** The option `host-key-update-retry-interval`. */
  readonly retryInterval: Milliseconds;
  readonly etcdTimeout: Milliseconds;
  readonly postgresTimeout: Milliseconds;
  readonly bouncerTimeout: Milliseconds;
}

export interface SuperviseDaemon extends Publishing {
  /** The API that `pgcm failover` calls on this node. */
  readonly node: NodeService;
  readonly keeper: PauseManager;
  readonly janitor: Janitor;
  readonly longestSilence?: (() => Milliseconds) | undefined;
  readonly coordination?: BuiltInManager['coordination'] | undefined;
  readonly services: readonly Service[];
}

interface Publishing {
  readonly cluster: ClusterWatch;
  readonly monitor: PostgresMonitor;
  readonly publisher: Publisher;
  readonly topologies: TopologyPublisher;
  readonly replication: ReplicationManager;
}

/**
 * ReplicationManager, which manages the synchronous standbys, sometimes waits for a slow CHECKPOINT. So
 * ReplicationManager gets this much extra time before it is considered stuck.
 */
const LONG_CHECKPOINT: Milliseconds = 60_000;

/** Wires up the components of `pgcm supervise`. Most of them are defined in this folder. */
export function superviseDaemon(outside: SuperviseAdapters): SuperviseDaemon {
  const { manager, postgres, routes, lock, history, evidence, log, etcdTimeout } = outside;
  const localName = (signal: AbortSignal): Promise<string> => manager.localName(signal);
  const publishing = publishingParts(outside, localName);
  const { cluster, monitor, publisher, topologies, replication } = publishing;
  const { bouncers, keeper } = pausingParts(outside, publisher);
  const gate = new MandateGate(outside.mandates, etcdTimeout);
  const dataDirectory = (signal: AbortSignal): Promise<string> => monitor.dataDirectory(signal);
  const rejoin = new Rejoin({ postgres, manager, dataDirectory, evidence, log });
  const orphanRejoin = new OrphanRejoin({
    ...{ lock, history, postgres, rejoin, localName, cluster, log, etcdTimeout },
    pass: (signal) => gate.pass(undefined, signal),
  });
  const janitor = new Janitor({ manager, lock, log, etcdTimeout });
  const node = new SuperviseNode({
    ...{ manager, cluster, routes, bouncers, postgres, gate, rejoin, log },
    recordSeen: outside.recordSeen,
    upgradeFile: manager.builtIn?.upgradeFile,
    rehearse: manager.builtIn?.rehearse,
    doctor: outside.doctor,
    prefer: (member) => replication.prefer(member),
    onPrepared: (mandate) => orphanRejoin.serves(mandate),
    onDemotion: () => publisher.expectDemotion(),
    promotion: {
      expect: () => {
        if (publisher.expectPromotion()) monitor.expectPromotion();
      },
      happened: (ms, signal) => monitor.promoted(ms, signal),
    },
  });
  manager.builtIn?.onPromotion(() => monitor.now());
  manager.builtIn?.onRecord((reading) => replication.see(reading));
  const builtIn = manager.builtIn === undefined ? [] : [manager.builtIn.service];
  const services = [...builtIn, publisher, topologies, monitor, keeper, janitor, orphanRejoin, replication];
  const { longestSilence, coordination } = manager.builtIn ?? {};
  return { ...publishing, node, keeper, janitor, services, longestSilence, coordination };
}

/** Creates the components that detect the primary and publish its address. */
function publishingParts(
  outside: SuperviseAdapters,
  localName: (signal: AbortSignal) => Promise<string>,
): Publishing {
  const { manager, postgres, routes, dataDirectory, log, vitals } = outside;
  const { retryInterval, etcdTimeout, postgresTimeout } = outside;
  const cluster = new ClusterWatch(manager, outside.allows);
  const monitor = new PostgresMonitor({
    ...{ postgres, manager, dataDirectory, log },
    observed: manager.builtIn?.observedRole,
    onChange: () => publisher.hurry(),
    onLost: () => {
      if (manager.builtIn?.handover?.isUnderWay !== true) topologies.onLost();
    },
    onTurn: vitals.watch('asking PostgreSQL', STUCK_AFTER + 10 * postgresTimeout),
  });
  const topologies = new TopologyPublisher({
    ...{ topologies: outside.topologies, routes, cluster, postgres, localName, log, etcdTimeout },
    local: monitor,
  });
  const replication = new ReplicationManager({
    ...outside.entitlement,
    ...{ role: monitor, localName, log },
    addressOf: (member) => cluster.known(member),
    couldTakeOver: manager.builtIn?.couldTakeOver,
    standbyHosts: manager.builtIn?.standbyHosts,
    serving: manager.builtIn?.serving,
    policy: manager.builtIn?.syncPolicy,
    onConfirmed: () => publisher.hurry(),
    onTurn: vitals.watch(
      'managing the standbys',
      STUCK_AFTER + LONG_CHECKPOINT + 20 * postgresTimeout + 2 * etcdTimeout,
    ),
  });
  const publisher: Publisher = new Publisher({
    ...{ manager, cluster, routes, log, retryInterval, etcdTimeout },
    writer: topologies,
    role: monitor,
    record: {
      get exists() {
        return replication.exists;
      },
      get confirmsUs() {
        return replication.confirms(monitor.systemIdentifier);
      },
      get claimedByUs() {
        return replication.claims(monitor.systemIdentifier);
      },
    },
    onTurn: vitals.watch('publishing', STUCK_AFTER + manager.maxSilence + 10 * etcdTimeout),
  });
  return { cluster, monitor, publisher, topologies, replication };
}

/** Creates the components that pause and resume the PgBouncers on this host. */
function pausingParts(
  { bouncers: all, proxy, bouncerTimeout, log }: SuperviseAdapters,
  publisher: Publisher,
): { readonly bouncers: LocalBouncers; readonly keeper: PauseManager } {
  const keeper = new PauseManager({
    ...{ bouncers: all, timeout: bouncerTimeout, log },
    // If PgBouncer is paused when `pgcm supervise` starts, resume it only if no `pgcm proxy` runs on this host. If a
    // proxy runs, it may have paused PgBouncer to hold clients. A proxy that is too busy to answer counts as running.
    mayLift: (signal) =>
      bouncers.proxyId(signal).then(
        (id) => id === '',
        () => false,
      ),
  });
  const primary = (): Address | undefined =>
    publisher.published?.kind === 'route' ? publisher.published.route.address : undefined;
  const bouncers: LocalBouncers = new LocalBouncers({ proxy, keeper, bouncers: all, primary });
  return { bouncers, keeper };
}
