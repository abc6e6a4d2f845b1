import type { Topology } from '../domain/cluster.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/clock.js';

/**
 * The route is the address of the primary that is published in etcd. This type names the member that the route should
 * point to, or says why the route stays unchanged. `early`: the cluster manager might not show this primary yet.
 */
export type Wanted =
  | { readonly kind: 'primary'; readonly name: string; readonly early: boolean }
  | { readonly kind: 'keep'; readonly why: string };

/** A view of the cluster, and what should be published because of this view. */
export interface Decision {
  readonly topology: Topology;
  readonly wanted: Wanted;
}

/**
 * On the node of the primary, `pgcm supervise` publishes a change immediately. On the other nodes, `pgcm supervise`
 * waits for this time, and publishes the change only if this is still necessary. During the wait, a newer view may show
 * that there was no change.
 */
export const PRIMARY_HEAD_START: Milliseconds = 1_000;

/**
 * pgcm may publish a promotion on this node even if its newest view of the cluster is from shortly before the
 * promotion. This view must have been requested at most this long ago. It must also show that no other member can be
 * the primary. docs/decisions/0008-early-publishing.md explains why this is safe.
 */
const RECENT: Milliseconds = 500;

/** PostgreSQL on this node. */
export interface WatchedRole {
  /** When supervise saw PostgreSQL change from a standby to a primary that accepts writes. */
  readonly promotedSince: Milliseconds | undefined;
  /** Called when the cluster manager shows the promotion. From then on, only the cluster manager's view counts. */
  settle(): void;
}

/**
 * The entitlement record, which lists who may be promoted. It is kept in etcd, and exists only if pgcm runs PostgreSQL:
 * natively, or with pgcm's own resource agent.
 */
export interface WatchedRecord {
  /** Whether the record exists. Without a record, pgcm itself never promotes a member. */
  readonly exists: boolean;
  /**
   * Whether the record reserves the current timeline of the local PostgreSQL for this node. Normally, the record names
   * this node as the primary a moment later.
   */
  readonly claimedByUs: boolean;
  /**
   * Whether the record names this node as the primary, with the current timeline of the local PostgreSQL. False while a
   * member is being promoted.
   */
  readonly confirmsUs: boolean;
}

/**
 * What supervise itself knows about a promotion on this node. pgcm uses this knowledge until the cluster manager shows
 * the promotion.
 */
export class OwnPromotion {
  readonly #role: WatchedRole;
  readonly #record: WatchedRecord;

  constructor(role: WatchedRole, record: WatchedRecord) {
    this.#role = role;
    this.#record = record;
  }

  /**
   * Whether the record confirms the promotion. The record is a better proof than any view of the cluster. See
   * 0008-early-publishing.md.
   */
  get isConfirmed(): boolean {
    return this.#role.promotedSince !== undefined && this.#record.confirmsUs;
  }

  get isAboutToBeConfirmed(): boolean {
    return this.#role.promotedSince !== undefined && this.#record.claimedByUs;
  }

  /**
   * Whether there is a record. If there is one, it will show the promotion, so pgcm does not have to poll PostgreSQL
   * and the cluster manager. Polling would slow the promotion down.
   */
  get hasRecord(): boolean {
    return this.#record.exists;
  }

  /**
   * Decides what should be published.
   * @param began when the view of the cluster was requested
   * @param local the name of this node
   */
  wanted(topology: Topology, began: Milliseconds, local: string): Wanted {
    const since = this.#role.promotedSince;
    const { primary } = topology;
    // A view that was requested before the promotion does not prove the promotion. Such a view may date from an earlier
    // time when this node was also the primary.
    const isLater = since !== undefined && began >= since;
    const isShown = primary.kind === 'one' && primary.name === local;
    if (this.isConfirmed && !(isShown && isLater)) return { kind: 'primary', name: local, early: true };
    const promotedHere = since !== undefined && (isLater || monotonic() - began <= RECENT);
    const wanted = wantedPrimary(topology, local, { promotedHere });
    // The cluster manager shows the promotion now. From now on, only the view of the cluster manager counts.
    // Otherwise pgcm could publish this node even after PostgreSQL on this node was stopped.
    if (isShown && isLater && wanted.kind === 'primary') this.#role.settle();
    return wanted;
  }
}

/**
 * Decides what should be published, according to one view of the cluster. The published route stays if there is no
 * quorum, no primary, or more than one primary. For clients, it is better to wait than to be sent to the wrong server.
 *
 * A promotion on this node may be published before the cluster manager shows the promotion. There are two conditions:
 * this node has quorum, and no other member can be a primary. So every other member must be a standby, stopped, or
 * offline and clean. Offline and clean means that the node was shut down or fenced.
 *
 * @param role `promotedHere`: supervise has seen the promotion of PostgreSQL on this node, and the view is recent
 * enough
 */
export function wantedPrimary(
  topology: Topology,
  local: string,
  role: { readonly promotedHere: boolean },
): Wanted {
  if (!topology.quorum) return { kind: 'keep', why: 'this partition of the cluster has no quorum' };
  const { primary } = topology;
  switch (primary.kind) {
    case 'one':
      return { kind: 'primary', name: primary.name, early: false };
    case 'several':
      return { kind: 'keep', why: `several nodes are promoted: ${primary.names.join(', ')}` };
    case 'none':
      return role.promotedHere && nobodyElseCanBePrimary(topology, local)
        ? { kind: 'primary', name: local, early: true }
        : { kind: 'keep', why: primary.why };
  }
}

function nobodyElseCanBePrimary(topology: Topology, local: string): boolean {
  return topology.members.every((member) => {
    if (member.unclean) return false;
    if (member.name === local) return member.online;
    return !member.online || member.role === 'standby' || member.role === 'stopped';
  });
}
