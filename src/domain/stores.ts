import type { Address } from './address.js';
import type { Revision, Route } from './routing/route.js';
import type { PublishedTopology } from './cluster/published-topology.js';
import type { PauseRequest, ProxyState, SeenProxy, SwitchoverReport } from './cluster/switchover.js';

/**
 * The result of reading the route (the address of the primary) from etcd. An invalid address does not cause an
 * exception: the result then has `kind: 'bad'`.
 */
export type RouteReading = (
  | { readonly kind: 'route'; readonly route: Route }
  | { readonly kind: 'missing'; readonly revision: 0n }
  | { readonly kind: 'bad'; readonly why: string; readonly revision: Revision }
) & {
  /**
   * True if etcd was restored from a backup after the previous read. The route may then point to a former primary until
   * `pgcm supervise` publishes it again. Do not compare the revision of this reading with earlier revisions.
   */
  readonly restored?: true;
};

export function revisionOf(reading: RouteReading): Revision {
  return reading.kind === 'route' ? reading.route.revision : reading.revision;
}

/** The published route: one key whose value is the IP address of the primary. */
export interface RouteStore {
  /** The name of the etcd key, for use in messages. */
  readonly key: string;

  /** Reads the current route (linearizable). @throws PgcmError with the code `unavailable`, `timed-out` or `aborted` */
  read(signal: AbortSignal): Promise<RouteReading>;

  /**
   * Writes the address if the key still has the revision `expected`. Without this check, a process that was frozen
   * could wake up and publish a stale address. If the key must not exist yet, pass `0n` as `expected`. The call is safe
   * to retry if the reply was lost.
   * @throws PgcmError with the code `unavailable`, `timed-out` or `aborted`. The caller can retry with the same
   * revision.
   */
  publish(address: Address, expected: Revision, signal: AbortSignal): Promise<PublishOutcome>;

  /**
   * Reports the route immediately and after every change, until the signal is aborted. `follow` watches the key. It
   * also reads the key after every poll interval, and after each problem with the watch. It never reports an older
   * state after a newer state, unless etcd was restored from a backup. On an etcd error, it logs the error and keeps
   * running.
   *
   * @param written a function that returns the revision of the caller's last `publish`, if any. If etcd later reports a
   * lower revision, `follow` knows that etcd was restored from a backup. This works even if the watch never saw the
   * caller's write.
   */
  follow(
    onReading: (reading: RouteReading) => void,
    signal: AbortSignal,
    written?: () => Revision | undefined,
  ): Promise<void>;
}

export type PublishOutcome =
  | { readonly kind: 'published'; readonly revision: Revision }
  /** Somebody else has written the key: read the key again. */
  | { readonly kind: 'changed' };

/** Identifies the holder of the failover lock. It is stored as JSON in the lock's etcd key. */
export interface LockHolder {
  /** The switchover's id. */
  readonly id: string;
  readonly host: string;
  readonly pid: number;
  /** Who has asked for the switchover. */
  readonly by?: string | undefined;
  /** An RFC 3339 timestamp, used only for display. */
  readonly since: string;
  readonly isCancelled?: boolean | undefined;
  /** Set by `pgcm cleanup`, which holds the lock under the id of a dead switchover. */
  readonly isCleanup?: boolean | undefined;
}

/**
 * Only one switchover at a time can hold this lock. The older tool pgsql-cluster-manager, which pgcm replaces, takes
 * the same lock for its failovers.
 */
export interface FailoverLock {
  /**
   * Waits until this switchover gets the lock, or until the signal is aborted.
   * @throws PgcmError `lock-held` (naming the holder) if the wait is aborted; `unavailable` if etcd is unreachable
   */
  acquire(holder: LockHolder, signal: AbortSignal): Promise<HeldLock>;
}

export interface HeldLock {
  /** The etcd revision at which the lock's key was created. A later holder has a larger revision. */
  readonly revision: Revision;
  /**
   * If the lock is lost, this signal is aborted with a `lock-lost` error. That happens before another process can
   * acquire the lock. `lost` is a getter: every access checks whether the lock's etcd lease has expired. A signal that
   * is kept in a variable skips this check, and may be aborted too late. So access `lost` again before each action that
   * needs the lock.
   */
  readonly lost: AbortSignal;
  /** Aborted by `pgcm cancel`. The lock stays. */
  readonly cancelled?: AbortSignal;
  /** @throws PgcmError if etcd does not confirm the release */
  release(signal: AbortSignal): Promise<void>;
}

/** A lock that another process holds. */
export interface FoundLock {
  /** Undefined if the holder did not identify itself, as is the case with pgsql-cluster-manager. */
  readonly holder: LockHolder | undefined;
  readonly revision: Revision;
  readonly key: string;
}

/** Shows whether a switchover is running. */
export interface LockView {
  /** Who holds the lock now. A linearizable read. */
  owner(signal: AbortSignal): Promise<FoundLock | undefined>;
  /**
   * Deletes the lock if its holder is dead. The holder counts as dead if it does not renew the lock's etcd lease within
   * half of the lease's TTL. pgcm uses a TTL of 10 s, so this call waits 5 s for a renewal.
   * @returns `alive` if the lease was renewed; the lock is then left in place
   * @throws PgcmError if the signal was aborted before the result was known
   */
  removeDead(lock: FoundLock, signal: AbortSignal): Promise<'removed' | 'gone' | 'alive'>;
}

/**
 * The pause request, with which a switchover asks all proxies to pause their clients. The request has the same etcd
 * lease as the failover lock. When the lease ends, etcd deletes both.
 */
export interface PauseRequests {
  /** A linearizable read. @throws PgcmError `invalid-answer` if the pause request in etcd is invalid */
  read(signal: AbortSignal): Promise<PauseRequest | undefined>;

  /**
   * Reports the request immediately and after every change, like RouteStore.follow. The callback receives undefined if
   * there is no request. Invalid requests are logged and ignored.
   */
  follow(onRequest: (request: PauseRequest | undefined) => void, signal: AbortSignal): Promise<void>;

  /**
   * Writes the request if this switchover still holds the lock.
   * @returns the revision of the write
   * @throws PgcmError `lock-lost`
   */
  write(request: PauseRequest, held: HeldLock, signal: AbortSignal): Promise<Revision>;

  /**
   * Deletes the request, even if a crashed switchover wrote it. The caller must hold the lock.
   * @returns whether there was a request
   */
  clear(held: HeldLock, signal: AbortSignal): Promise<boolean>;
}

/** The registered proxies. */
export interface ProxyRegistry {
  /** A linearizable read. */
  list(signal: AbortSignal): Promise<ProxyListing>;
  /** Reports the full list of proxies immediately and after every change, like RouteStore.follow. */
  follow(onListing: (listing: ProxyListing) => void, signal: AbortSignal): Promise<void>;
  /** All proxies that have ever registered, except the proxies that were removed with `forget`. */
  seen(signal: AbortSignal): Promise<readonly SeenProxy[]>;
  /** Removes a retired proxy from the list that `seen()` returns. @returns whether the proxy was known */
  forget(id: string, signal: AbortSignal): Promise<boolean>;
}

export interface ProxyListing {
  readonly proxies: readonly ProxyState[];
  /** One message for each proxy entry that pgcm could not parse. */
  readonly problems: readonly string[];
}

/**
 * Publishes the state of this process in etcd. Failed writes are retried. The key has a lease, so etcd deletes the key
 * if the process dies. If the lease is lost, the state is written again under a new lease.
 */
export interface Registration<T> {
  readonly name: string;
  /** Sets the state to publish. Rapid updates may be coalesced, so that only the latest is written. */
  set(state: T): void;
  /** Publishes the state until the signal is aborted. Then deletes the key. Problems are logged. */
  run(signal: AbortSignal): Promise<void>;
}

/** The topology (the state of all members), as `pgcm supervise` publishes it. */
export interface TopologyStore {
  /** A linearizable read. @throws PgcmError `invalid-answer` for an invalid topology */
  read(signal: AbortSignal): Promise<PublishedTopology | undefined>;

  /**
   * Reports the topology immediately and after every change, like RouteStore.follow. The callback receives undefined if
   * the topology is missing or invalid. An invalid topology is logged. `follow` also caches the topology, which lets
   * `publish` skip a read and finish in one round trip.
   */
  follow(onTopology: (topology: PublishedTopology | undefined) => void, signal: AbortSignal): Promise<void>;

  /**
   * Writes the topology and optionally the route in one transaction. Nothing is written if etcd already holds a newer
   * topology (see `refusalToPublish`), or if the route's key no longer has the revision `route.expected`. The call is
   * safe to retry if the reply was lost.
   * @throws PgcmError `unavailable`, `timed-out`, `aborted`
   */
  publish(
    topology: PublishedTopology,
    route: RouteChange | undefined,
    signal: AbortSignal,
  ): Promise<TopologyOutcome>;
}

export interface RouteChange {
  readonly address: Address;
  /** The revision that the key of the route must still have, as in RouteStore.publish. */
  readonly expected: Revision;
}

export type TopologyOutcome =
  /**
   * `published`: the topology was written. If the caller passed a route, the route was written at the same revision.
   * `changed`: somebody else has written the route.
   */
  | PublishOutcome
  /** etcd already holds a newer topology. Nothing was written. */
  | { readonly kind: 'refused'; readonly why: string };

/** The result of `HistoryFeed.since()`: the switchover reports that are new to the caller. */
export interface HistoryUpdate {
  /** Oldest first. */
  readonly reports: readonly SwitchoverReport[];
  /** Pass this to the next call of `since`. */
  readonly revision: Revision;
}

/** Lets a process poll for new switchover reports. */
export interface HistoryFeed {
  /**
   * Returns the reports that were added after the given revision. Without a revision, returns only the newest report.
   */
  since(after: Revision | undefined, signal: AbortSignal): Promise<HistoryUpdate>;
}

/** The reports of the last 100 switchovers. */
export interface HistoryStore {
  /** Adds a report, and deletes the oldest ones if there are more than 100. */
  add(report: SwitchoverReport, signal: AbortSignal): Promise<void>;
  list(signal: AbortSignal): Promise<HistoryListing>;
}

export interface HistoryListing {
  /** Newest first. */
  readonly reports: readonly SwitchoverReport[];
  /** One message for each report that pgcm could not read. */
  readonly problems: readonly string[];
}
