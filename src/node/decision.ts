import type { Topology } from '../domain/cluster.js';
import type { Milliseconds } from '../domain/time.js';
import { monotonic } from '../util/clock.js';

/**
 * The route is the primary's address, as published in etcd. This type names the member that the route should point to,
 * or says why the route stays unchanged. `early` is true if pgcm saw the promotion itself, and does not wait for the
 * cluster manager to report it.
 */
export type WantedRoute =
  | { readonly kind: 'primary'; readonly name: string; readonly early: boolean }
  | { readonly kind: 'keep'; readonly why: string };

/** A view (the state of the cluster, as read from the cluster manager), and the route that follows from it. */
export interface Decision {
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
 * When the PostgreSQL on this node has just been promoted, pgcm may reuse a view from before the promotion. The view
 * must not be older than this limit. If the view rules out a primary on any other node, pgcm publishes this node's
 * address at once. For why this is safe, see docs/decisions/0008-early-publishing.md.
 */
const MAX_VIEW_AGE: Milliseconds = 500;

/** What `pgcm supervise` has observed about the role of the local PostgreSQL. */
export interface WatchedRole {
  /** The time at which `pgcm supervise` saw PostgreSQL change from a standby to a primary that accepts writes. */
  readonly promotedSince: Milliseconds | undefined;
  /** Called when the cluster manager shows the promotion. From then on, only the cluster manager's view counts. */
  settle(): void;
}

/**
 * The entitlement record, which lists who may be promoted. The record is kept in etcd. It exists only if pgcm itself is
 * the cluster manager, or if the cluster uses pgcm's own resource agent.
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
 * Tracks a promotion on this node that `pgcm supervise` has observed itself. pgcm relies on this observation until the
 * cluster manager reports the promotion.
 */
export class OwnPromotion {
  readonly #role: WatchedRole;
  readonly #record: WatchedRecord;

  constructor(role: WatchedRole, record: WatchedRecord) {
    this.#role = role;
    this.#record = record;
  }

  /**
   * Whether PostgreSQL was just promoted, and the entitlement record names this node as the primary. The record takes
   * precedence over the cluster manager's view, which can be outdated. See docs/decisions/0008-early-publishing.md.
   */
  get isConfirmed(): boolean {
    return this.#role.promotedSince !== undefined && this.#record.confirmsUs;
  }

  get isAboutToBeConfirmed(): boolean {
    return this.#role.promotedSince !== undefined && this.#record.claimedByUs;
  }

  /**
   * Whether etcd has an entitlement record. If so, pgcm learns of a promotion from the record, and does not have to
   * poll PostgreSQL and the cluster manager. Polling would slow the promotion down.
   */
  get hasRecord(): boolean {
    return this.#record.exists;
  }

  /**
   * Decides what should be published.
   * @param began when the view of the cluster was requested
   * @param local the name of this node
   */
  wanted(topology: Topology, began: Milliseconds, local: string): WantedRoute {
    const since = this.#role.promotedSince;
    const { primary } = topology;
    // A view can confirm the promotion only if the view was requested after the promotion. An older view may be left
    // over from the previous time that this node was the primary.
    const isLater = since !== undefined && began >= since;
    const isShown = primary.kind === 'one' && primary.name === local;
    if (this.isConfirmed && !(isShown && isLater)) return { kind: 'primary', name: local, early: true };
    const promotedHere = since !== undefined && (isLater || monotonic() - began <= MAX_VIEW_AGE);
    const wanted = wantedPrimary(topology, local, { promotedHere });
    // Once the cluster manager reports the promotion, trust only its view.
    // Otherwise pgcm could publish this node as the primary even after its PostgreSQL has stopped.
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
 * primary. This requires quorum, and every other member must be a standby, stopped, or safely offline (shut down or
 * fenced).
 *
 * @param role `promotedHere` is true if `pgcm supervise` saw the local promotion. It is false if the view was requested
 * before the promotion and is older than MAX_VIEW_AGE.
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
