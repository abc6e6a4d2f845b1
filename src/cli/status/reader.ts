import { duringMove } from '../../checks/during-move.js';
import { clusterStatus, type ClusterStatus } from '../../checks/status.js';
import { ask, valueOf } from '../../checks/observe.js';
import { patienceOf } from '../../checks/slow-node.js';
import type { ConfigOf } from '../../config/options.js';
import type { Log } from '../../domain/log.js';
import type { MoveIn } from '../../domain/move/move-in.js';
import type { JournalEntry } from '../../domain/operations/operation.js';
import type { Milliseconds } from '../../domain/time.js';
import { askVoters } from '../../adapters/etcd/voters.js';
import { etcdAlarms } from '../../adapters/etcd/alarms.js';
import type { Etcd } from '../../adapters/etcd/client/client.js';
import { EtcdHistoryStore } from '../../adapters/etcd/stores/switchover/history-store.js';
import { EtcdMoveInStore } from '../../adapters/etcd/stores/hosts/move-in-store.js';
import { EtcdJournal } from '../../adapters/etcd/stores/operations/journal.js';
import { EtcdLockView } from '../../adapters/etcd/stores/switchover/lock-view.js';
import {
  adviceAfterReturn,
  describeLostCommits,
  type LostCommits,
} from '../../domain/replication/recovery.js';
import { readReturned } from '../../adapters/etcd/stores/cluster/recovery-records.js';
import { nodeApi, type ClientIdentity } from '../../adapters/grpc/client.js';
import { monotonic } from '../../util/time/clock.js';
import { statusNotices } from '../../setup/vip/state.js';
import {
  apiEndpoints,
  careSources,
  coordinationStore,
  entitlementStore,
  pauseRequests,
  proxyRegistry,
  routeStore,
  topologyStore,
} from '../../daemons/parts.js';
import { eventsOf, type ClusterEvent } from './events.js';
import { MOST_STRETCH } from '../../adapters/etcd/client/pace.js';

export type StatusConfig = Pick<ConfigOf<'status'>, keyof ConfigOf<'status'> & keyof ConfigOf<'report'>>;

export interface StatusReading {
  readonly status: ClusterStatus;
  /** If etcd does not answer, the events that it returned last. */
  readonly events: readonly ClusterEvent[] | undefined;
}

/** How long a problem that often ends by itself must last before a single look reports it. */
export const SETTLE_TIME: Milliseconds = 3_000;

/** PgBouncer logs each probe of the virtual address. */
const VIP_INTERVAL: Milliseconds = 30_000;

/** Reads the status of a cluster, once or again and again. It keeps its connections open until `close`. */
export class StatusReader {
  readonly #config: StatusConfig;
  readonly #etcd: Etcd;
  readonly #identity: ClientIdentity;
  readonly #log: Log;
  readonly #apis = new Map<string, ReturnType<typeof nodeApi>>();
  #endpoints: readonly string[] | undefined;
  #events: StatusReading['events'];
  #vip: { readonly at: Milliseconds; readonly notices: Promise<readonly string[]> } | undefined;

  constructor(config: StatusConfig, etcd: Etcd, identity: ClientIdentity, log: Log) {
    this.#config = config;
    this.#etcd = etcd;
    this.#identity = identity;
    this.#log = log;
  }

  /** Throws only if the caller aborts. What does not answer is part of the status. */
  async read(settle: Milliseconds, signal: AbortSignal): Promise<StatusReading> {
    // Later looks use the members of the previous one, so that a lost etcd costs one timeout instead of two.
    const listing = apiEndpoints(this.#config, this.#etcd, this.#log, signal, this.#endpoints);
    const journal = this.#journal(signal);
    const [endpoints, found, notices, returned, entries, move] = await Promise.all([
      listing,
      Promise.resolve(this.#endpoints ?? listing).then((known) =>
        this.#status(known, journal, settle, signal),
      ),
      this.#vipNotices(signal),
      this.#returned(signal),
      journal,
      this.#move(signal),
    ]);
    this.#endpoints = endpoints;
    this.#events = eventsOf(found.history, entries) ?? this.#events;
    const aboutReturned = returned.map((one) => {
      const advice = adviceAfterReturn(
        one,
        found.members.some(({ name }) => name === one.name),
      );
      return `A host that was declared lost has returned: ${describeLostCommits(one)}. ${advice}`;
    });
    const status = duringMove(found, move, this.#config['cluster-manager'] === 'native');
    return {
      status: { ...status, notes: [...status.notes, ...notices, ...aboutReturned] },
      events: this.#events,
    };
  }

  close(): void {
    this.#connect([]);
  }

  #status(
    endpoints: readonly string[],
    entries: Promise<readonly JournalEntry[] | undefined>,
    settle: Milliseconds,
    signal: AbortSignal,
  ): Promise<ClusterStatus> {
    const [config, etcd, log] = [this.#config, this.#etcd, this.#log];
    return clusterStatus(
      {
        routes: routeStore(etcd, config, log),
        topology: topologyStore(etcd, config, log),
        proxies: proxyRegistry(etcd, config, log),
        lockView: new EtcdLockView(etcd, config['etcd-postgres-master-key']),
        requests: pauseRequests(etcd, config, log),
        history: new EtcdHistoryStore(etcd),
        entitlements: entitlementStore(etcd, config, log),
        coordination: coordinationStore(etcd, config, log),
        etcdMembers: { voters: (on) => askVoters(etcd, on) },
        alarms: etcdAlarms(etcd),
        ...careSources(etcd, this.#identity.tls),
        entries,
        apis: this.#connect(endpoints),
      },
      {
        etcd: MOST_STRETCH * config['etcd-timeout'],
        inspection: config['health-check-timeout'],
        settle,
        patience: patienceOf(settle > 0 ? 'command' : 'view'),
      },
      () => new Date(),
      signal,
    );
  }

  /** Closes the connections to all other endpoints. */
  #connect(endpoints: readonly string[]): readonly ReturnType<typeof nodeApi>[] {
    for (const [endpoint, api] of this.#apis) {
      if (endpoints.includes(endpoint)) continue;
      api.close();
      this.#apis.delete(endpoint);
    }
    return endpoints.map((endpoint) => {
      const api = this.#apis.get(endpoint) ?? nodeApi(endpoint, this.#identity);
      this.#apis.set(endpoint, api);
      return api;
    });
  }

  /** The etcd role of an earlier release may not read the journal. That is no problem of the cluster. */
  async #journal(signal: AbortSignal): Promise<readonly JournalEntry[] | undefined> {
    const journal = new EtcdJournal(this.#etcd);
    return valueOf(await ask((on) => journal.entries(on), 'etcd', this.#config['etcd-timeout'], signal));
  }

  async #move(signal: AbortSignal): Promise<MoveIn | undefined> {
    const store = new EtcdMoveInStore(this.#etcd);
    return valueOf(await ask((on) => store.read(on), 'etcd', this.#config['etcd-timeout'], signal));
  }

  async #returned(signal: AbortSignal): Promise<readonly LostCommits[]> {
    if (this.#config['cluster-manager'] !== 'native') return [];
    const answer = await ask(
      (on) => readReturned(this.#etcd, on),
      'etcd',
      this.#config['etcd-timeout'],
      signal,
    );
    return valueOf(answer) ?? [];
  }

  #vipNotices(signal: AbortSignal): Promise<readonly string[]> {
    if (this.#vip === undefined || monotonic() - this.#vip.at > VIP_INTERVAL) {
      const sources = { etcd: this.#etcd, log: this.#log, known: this.#config.vip };
      this.#vip = { at: monotonic(), notices: statusNotices(sources, signal) };
    }
    return this.#vip.notices;
  }
}
