import type { TopologyMember, Topology } from '../../domain/cluster/topology.js';
import { no, MAX_STATE_AGE, yes, type HealthAnswer } from '../../domain/checks/health.js';
import type { RouteReading } from '../../domain/stores.js';
import { monotonic } from '../../util/time/clock.js';
import { formatDuration } from '../../domain/spans.js';
import { formatSize } from '../../util/text/sizes.js';
import type { BouncerReading } from '../observe/bouncer-watch.js';
import type { ClusterWatch } from '../observe/cluster-watch.js';
import type { ReplicaReading, RoleReading } from '../observe/postgres-monitor.js';

export interface NodeAnswersParts {
  readonly postgres: { readonly role: RoleReading; readonly replication: ReplicaReading };
  readonly bouncers: { readonly reading: BouncerReading };
  readonly publisher: {
    readonly published: RouteReading | undefined;
    readonly localName: string | undefined;
    /**
     * True if the entitlement record (the list in etcd of who may be promoted) confirms that this node was promoted.
     * The cluster manager might not show this promotion yet.
     */
    readonly isConfirmed: boolean;
  };
  readonly cluster: Pick<ClusterWatch, 'recent' | 'known'>;
}

/**
 * Answers a load balancer's health checks for this node. The checks use only what PostgreSQL and the cluster manager
 * answered in the last two seconds. If the state is unknown, the check fails. It is better to turn a client away than
 * to send it to an old primary.
 *
 * The two-second limit does not apply to the route (the address of the primary in etcd). The last known route is used
 * even if etcd has not answered for a long time. So the health checks still pass during an etcd outage. An old route
 * is safe, because the checks also consult the cluster manager. If the cluster manager on this node has quorum and
 * reports this node as the primary, then no other node can be primary.
 */
export class NodeAnswers {
  readonly #known: NodeAnswersParts;

  constructor(known: NodeAnswersParts) {
    this.#known = known;
  }

  primary(): HealthAnswer {
    const { publisher, cluster } = this.#known;
    const why = this.#whyNot(false) ?? this.#whyOtherPrimary();
    if (why !== undefined) return no(why);
    const local = publisher.localName ?? '';
    const address = cluster.known(local);
    const { published } = publisher;
    if (address === undefined) return no('the address of this node is not known');
    if (published?.kind !== 'route') return no('no route is published');
    const { route } = published;
    if (route.address !== address)
      return no(`the published route points to ${route.address}, not to ${address}`);
    return yes(`primary at ${address}, published with revision ${route.revision}`);
  }

  /** @param mostLag the maximum replication lag, in bytes */
  replica(mostLag: number): HealthAnswer {
    const why = this.#whyNot(true);
    if (why !== undefined) return no(why);
    if (this.#member()?.closed === true) return no('a standby that sorts text otherwise than the primary');
    const { replication: reading } = this.#known.postgres;
    if (reading.kind === 'unknown')
      return no(`it is not known whether this standby receives WAL: ${reading.why}`);
    const age = monotonic() - reading.at;
    if (age > MAX_STATE_AGE)
      return no(`this standby last reported its replication state ${formatDuration(Math.round(age))} ago`);
    const { receiving, lag } = reading.replication;
    if (!receiving) return no('a standby that receives no WAL now');
    if (lag === undefined) return no('a standby whose lag is not known yet');
    if (lag > mostLag)
      return no(`a standby that is ${lag} bytes behind (the limit is ${formatSize(mostLag)})`);
    return yes(`a standby that is ${lag} bytes behind`);
  }

  /** @param mostLag the maximum replication lag, in bytes */
  sync(mostLag: number): HealthAnswer {
    const replica = this.replica(mostLag);
    if (!replica.ok) return replica;
    const state = this.#member()?.syncState ?? 'unknown';
    return state === 'sync'
      ? yes(`the synchronous standby: ${replica.text}`)
      : no(`not the synchronous standby: the cluster manager reports the state ${state}`);
  }

  /** @param mostLag the maximum replication lag, in bytes */
  readOnly(mostLag: number): HealthAnswer {
    const primary = this.primary();
    if (primary.ok) return primary;
    const replica = this.replica(mostLag);
    return replica.ok
      ? replica
      : no(`not the primary (${primary.text}), and not a usable replica (${replica.text})`);
  }

  /**
   * Ready means three things: the primary is known, the cluster manager has quorum, and the PgBouncers on this host
   * answer.
   */
  ready(): HealthAnswer {
    const { publisher, bouncers, cluster } = this.#known;
    const ready = clusterReady(publisher.published, cluster);
    const { reading } = bouncers;
    if (!ready.ok) return ready;
    if (reading.kind === 'unknown') return no('the PgBouncers were not asked yet');
    if (reading.problems.length > 0) return no(reading.problems.join('; '));
    return ready;
  }

  /**
   * Checks the role of PostgreSQL on this node, and whether the cluster manager has quorum.
   * @param standby true if the node should be a standby, false if it should be the primary
   * @returns what is wrong, or undefined
   */
  #whyNot(standby: boolean): string | undefined {
    const { role: reading } = this.#known.postgres;
    if (reading.kind === 'never-asked') return 'PostgreSQL was not asked yet';
    if (reading.kind === 'silent') return `PostgreSQL does not answer: ${reading.why}`;
    const age = monotonic() - reading.at;
    if (age > MAX_STATE_AGE) return `PostgreSQL last answered ${formatDuration(Math.round(age))} ago`;
    if (reading.inRecovery !== standby)
      return standby
        ? 'not a standby: PostgreSQL is not in recovery'
        : 'a standby: PostgreSQL is in recovery';
    return whyNoQuorum(this.#known.cluster);
  }

  /**
   * Returns an error message if the cluster manager reports another node as the primary, or several primaries. This
   * check is skipped if the entitlement record confirms that this node was promoted, because the cluster manager may
   * still report the old primary.
   */
  #whyOtherPrimary(): string | undefined {
    if (this.#known.publisher.isConfirmed) return undefined;
    const primary = this.#recentTopology()?.primary;
    if (primary?.kind === 'several')
      return `the cluster manager names several primaries: ${primary.names.join(', ')}`;
    return primary?.kind === 'one' && primary.name !== this.#known.publisher.localName
      ? `the cluster manager's primary is ${primary.name}`
      : undefined;
  }

  #member(): TopologyMember | undefined {
    return this.#recentTopology()?.members.find(({ name }) => name === this.#known.publisher.localName);
  }

  #recentTopology(): Topology | undefined {
    return this.#known.cluster.recent(MAX_STATE_AGE)?.topology;
  }
}

/** Whether the primary is known, and the cluster manager has quorum. */
export function clusterReady(
  published: RouteReading | undefined,
  cluster: Pick<ClusterWatch, 'recent'>,
): HealthAnswer {
  if (published === undefined) return no('etcd has not sent the published route yet');
  if (published.kind !== 'route') return no('no primary is published');
  const noQuorum = whyNoQuorum(cluster);
  return noQuorum === undefined ? yes(`ready: the primary is ${published.route.address}`) : no(noQuorum);
}

/**
 * Returns undefined if this node is known to have quorum. Otherwise returns an error message. Quorum matters: if this
 * node has lost it, the other nodes might have promoted another primary.
 */
function whyNoQuorum(cluster: Pick<ClusterWatch, 'recent'>): string | undefined {
  const look = cluster.recent(MAX_STATE_AGE)?.topology;
  if (look === undefined)
    return `the cluster manager did not answer in the last ${formatDuration(MAX_STATE_AGE)}`;
  return look.quorum ? undefined : 'this partition of the cluster has no quorum';
}
