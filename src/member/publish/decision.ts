import type { Topology } from '../../domain/cluster/topology.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';

/**
 * The route is the primary's address, as published in etcd. This type names the member that the route should point to,
 * or says why the route stays unchanged. `early` is true if pgcm publishes a newly promoted member before the cluster
 * manager has reported the promotion.
 */
export type WantedRoute =
  | { readonly kind: 'primary'; readonly name: string; readonly early: boolean }
  | { readonly kind: 'keep'; readonly why: string };

/** A view (the state of the cluster, as read from the cluster manager), and the route that follows from it. */
export interface RouteDecision {
  readonly topology: Topology;
  readonly wanted: WantedRoute;
}

/**
 * On the node of the primary, `pgcm supervise` publishes a new route immediately. On the other nodes, `pgcm supervise`
 * waits this long, and writes only if the route is still wrong. The wait keeps a node with an outdated view from
 * overwriting a correct route.
 */
export const PRIMARY_HEAD_START: Milliseconds = 1_000;

/**
 * Requesting a new view takes time, and clients are waiting. So after a promotion on this node, pgcm may reuse a view
 * from before the promotion, up to this age. If that view shows that no other node can be the primary, pgcm publishes
 * this node's address at once. docs/developers/architecture.md explains why this is safe.
 */
const MAX_VIEW_AGE: Milliseconds = 500;

/** The role of the local PostgreSQL, as observed by `pgcm supervise`. */
export interface WatchedRole {
  /** The time at which `pgcm supervise` saw PostgreSQL change from a standby to a primary that accepts writes. */
  readonly promotedSince: Milliseconds | undefined;
  /** Called when the cluster manager shows the promotion. From then on, only the cluster manager's view counts. */
  settle(): void;
}

/**
 * The entitlement record, which lists who may be promoted. The record is kept in etcd. With an external cluster
 * manager, it exists only if the cluster uses pgcm's own resource agent.
 */
export interface WatchedRecord {
  /** Whether the record exists. Without a record, pgcm itself never promotes a member. */
  readonly exists: boolean;
  /**
   * True if the record says that this node is being promoted, and the local PostgreSQL is already on the new timeline.
   * Normally, `confirmsUs` becomes true a moment later.
   */
  readonly claimedByUs: boolean;
  /**
   * Whether the record names this node as the primary, and has the same timeline as the local PostgreSQL. False while a
   * member is being promoted.
   */
  readonly confirmsUs: boolean;
}

/**
 * Tracks a promotion of the local PostgreSQL by an external cluster manager. `pgcm supervise` can see the promotion
 * before the cluster manager reports it. Until that report arrives, `pgcm supervise` relies on its own observation.
 */
export class WatchedPromotion {
  readonly #role: WatchedRole;
  readonly #record: WatchedRecord;

  constructor(role: WatchedRole, record: WatchedRecord) {
    this.#role = role;
    this.#record = record;
  }

  /**
   * Whether PostgreSQL was just promoted, and the entitlement record names this node as the primary. The record takes
   * precedence over the cluster manager's view, which can be outdated. See docs/developers/architecture.md.
   */
  get isConfirmed(): boolean {
    return this.#role.promotedSince !== undefined && this.#record.confirmsUs;
  }

  get isAboutToBeConfirmed(): boolean {
    return this.#role.promotedSince !== undefined && this.#record.claimedByUs;
  }

  /**
   * Whether etcd has an entitlement record. If so, pgcm learns of a promotion from the record. If not, pgcm must poll
   * PostgreSQL and the cluster manager frequently, which slows the promotion down.
   */
  get hasRecord(): boolean {
    return this.#record.exists;
  }

  /**
   * Decides what should be published.
   * @param began the time at which the view (`topology`) was requested
   * @param local the name of this node
   */
  wanted(topology: Topology, began: Milliseconds, local: string): WantedRoute {
    const since = this.#role.promotedSince;
    const { primary } = topology;
    // A view can confirm the promotion only if the view was requested after the promotion. An older view may show
    // this node as the primary only because the node was also the primary in the past.
    const isLater = since !== undefined && began >= since;
    const isShown = primary.kind === 'one' && primary.name === local;
    if (this.isConfirmed && !(isShown && isLater)) return { kind: 'primary', name: local, early: true };
    const promotedHere = since !== undefined && (isLater || monotonic() - began <= MAX_VIEW_AGE);
    const wanted = wantedPrimary(topology, local, { promotedHere });
    // Once the cluster manager reports the promotion, trust only its view. The entitlement record keeps naming this
    // node as the primary even if PostgreSQL stops here, so the record could make pgcm publish a stopped server.
    if (isShown && isLater && wanted.kind === 'primary') this.#role.settle();
    return wanted;
  }
}

/**
 * Decides what should be published, according to one view of the cluster. The published route stays unchanged if there
 * is no quorum, no primary, or more than one primary. For clients, it is better to wait than to be sent to the wrong
 * server.
 *
 * There is one exception. After a local promotion, pgcm can publish this node's address while the view still shows no
 * primary. The view must show that:
 * - there is quorum, and
 * - every other member is a standby, is stopped, or is safely offline (shut down or fenced).
 *
 * The exception applies only if `role.promotedHere` is true. The caller sets this flag if `pgcm supervise` saw the
 * local promotion and the view is recent: requested after the promotion, or at most MAX_VIEW_AGE ago.
 */
export function wantedPrimary(
  topology: Topology,
  local: string,
  role: { readonly promotedHere: boolean },
): WantedRoute {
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
