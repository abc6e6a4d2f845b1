import type { ClientCopy, ShutOut } from '../routing/client-names.js';
import type { HostRefusals } from './refused-roles.js';
import type { EndpointState, ProxyBackends } from '../routing/endpoints.js';
import type { BouncerInspection } from '../checks/inspection.js';
import type { RelayState } from '../relay/lanes.js';
import type { Revision } from '../routing/route.js';
import type { PooledDatabase, PooledTool } from '../routing/session-use.js';
import type { Milliseconds } from '../time.js';
import type { ProxyRehearsal } from '../checks/rehearsal.js';
import type { Finding } from '../checks/finding.js';
import type { PoolSetup, PoolStrain } from '../routing/pool-state.js';
import type { DatabaseUse, PoolQueue } from '../routing/pool-waits.js';

/*
 * The records that pgcm keeps in etcd. The schemas in src/adapters/etcd/stores/ convert them to JSON, and the compiler checks
 * that the schemas match these types. docs/reference/records.md describes every field.
 */

/**
 * A switchover uses this request to pause and resume the clients of every proxy. `phase` tells the proxies what to do:
 *
 *     pause    pause the clients, and report when they are paused
 *     release  let clients continue once PgBouncer uses the route to the new primary (see the field `release`)
 *     abort    let clients continue without waiting for a new route
 */
export interface PauseRequest {
  readonly id: string;
  readonly phase: 'pause' | 'release' | 'abort';
  /**
   * The etcd revision of the route to the new primary. Clients continue once PgBouncer uses this route or a later one.
   * This field is only set in phase `release`.
   */
  readonly release: Revision | undefined;
  /**
   * An etcd revision. As soon as PgBouncer uses a route with this revision or a later one, clients continue, even in
   * phase `pause`. Continuing so early is safe only in clusters where the new primary accepts writes before its route
   * is published. In other clusters, this field is undefined, and clients wait for phase `release`.
   */
  readonly next: Revision | undefined;
  /** The time limit for the pause. Each proxy starts its timer when it first sees the `id` of this request. */
  readonly duration: Milliseconds | 'never';
  /** How long PgBouncer may wait for open transactions to end. */
  readonly timeout: Milliseconds;
  /**
   * A switchover can try several times to pause the clients. It counts its attempts from 1. Each attempt has its own
   * `duration`.
   */
  readonly attempt?: number | undefined;
  /**
   * If set, only the proxies with these ids pause. The others follow when the same attempt is written without this
   * field.
   */
  readonly only?: readonly string[] | undefined;
  /** Set in phase `pause` once the move is certain. The proxies then close the sessions of their session endpoints. */
  readonly closeSessions?: boolean | undefined;
  /** All members will stop, for a major upgrade. So readers wait too, and PgBouncer's own limits for a wait do not apply. */
  readonly isOutage?: boolean | undefined;
  /** Asks each proxy to rehearse now, and to report this id with the results. */
  readonly rehearsal?: string | undefined;
  /** With the rehearsal before a move: the address of the target, to which the relays then log in. */
  readonly target?: string | undefined;
}

/** The most ids in `PauseRequest.only`. A request has a size limit. */
export const MOST_PAUSED_FIRST = 16;

/** A request with the attempt 0 asks only for a rehearsal, and is no pause request in any other respect. */
export function pauseIn(request: PauseRequest | undefined): PauseRequest | undefined {
  return request?.attempt === 0 ? undefined : request;
}

/** How a proxy has reacted to a pause request. */
export type ProxyPause =
  | { readonly kind: 'running' }
  | {
      readonly kind: 'paused';
      readonly request: string;
      readonly attempt?: number | undefined;
      /** The answer to `closeSessions`. */
      readonly closesSessions?: boolean | undefined;
    }
  /** The pause failed, so the clients of this proxy continue. `busy`: PAUSE timed out, so another attempt may work. */
  | {
      readonly kind: 'failed';
      readonly request: string;
      readonly error: string;
      readonly attempt?: number | undefined;
      readonly busy?: boolean | undefined;
    };

/** The longest wait of a proxy's clients in one switchover, over all attempts up to `attempt`. */
export interface ProxyWaits {
  readonly request: string;
  readonly attempt: number;
  readonly longest: Milliseconds;
}

/**
 * Whether the proxy makes clients wait because the primary is lost. `held`: the clients wait. `over`: the time limit
 * `hold-timeout` has expired, so they no longer wait.
 */
export type ProxyHold = { readonly kind: 'none' } | { readonly kind: 'held' | 'over'; readonly why: string };

/** The state that a proxy publishes. */
export interface ProxyState {
  /** The value of the option `proxy-id`. It stays the same across restarts. */
  readonly id: string;
  readonly host: string;
  /** An id that changes each time the proxy starts. */
  readonly instance: string;
  readonly version: string;
  /** The route that the proxy has applied and verified on all its PgBouncers. Undefined until it has applied one. */
  readonly route:
    | { readonly address: string; readonly revision: Revision; readonly appliedAt: string }
    | undefined;
  readonly pause: ProxyPause;
  readonly hold: ProxyHold;
  readonly clientsWaiting: number;
  /** The longest time that a client waited during the last completed pause. */
  readonly longestWait: Milliseconds;
  /** The end of the certificate with which the proxy logs in to etcd. */
  readonly certificateExpires?: string | undefined;
  /** Why the proxy cannot follow an import, or ''. */
  readonly importError?: string | undefined;
  /** Set once the clients that a switchover had paused have been served. */
  readonly waits?: ProxyWaits | undefined;
  readonly bouncers: readonly BouncerInspection[];
  readonly endpoints?: readonly EndpointState[] | undefined;
  /** Exact in the answer to a pause request. At other times, it can be some seconds old. */
  readonly backends?: ProxyBackends | undefined;
  /** Absent on a host that was set up without the relay. */
  readonly relay?: RelayState | undefined;
  /** For each endpoint, the worst queue that has been slow for a while. */
  readonly slowQueues?: readonly PoolQueue[] | undefined;
  /** Absent in 0.6.0. */
  readonly pools?: PoolSetup | undefined;
  readonly strain?: PoolStrain | undefined;
  /** The use of all endpoints. It can be some seconds old. */
  readonly databases?: readonly DatabaseUse[] | undefined;
  /** The pooled clients that have recently needed a session. */
  readonly pooledTools?: readonly PooledTool[] | undefined;
  readonly pooledDatabases?: readonly PooledDatabase[] | undefined;
  /** How many connections to PostgreSQL the present pools of the pooled PgBouncers can take. */
  readonly mostPooled?: number | undefined;
  /** True from the start of the proxy until it has copied the roles to PgBouncer. */
  readonly awaitsRoles?: boolean | undefined;
  /** The last change of a password by `pgcm database` that all its PgBouncers have read. */
  readonly loginsRevision?: number | undefined;
  /** Missing in release 0.7.0. */
  readonly clientCopy?: ClientCopy | undefined;
  /** The roles and databases that clients cannot use through PgBouncer, because of their names. */
  readonly shutOut?: readonly ShutOut[] | undefined;
  readonly refusals?: HostRefusals | undefined;
  /** The public addresses on which an endpoint listens. */
  readonly publicAddresses?: readonly string[] | undefined;
  /** The option `listen`, if it is set. */
  readonly listen?: readonly { readonly address: string; readonly isAbsent: boolean }[] | undefined;
  /** Why the proxy cannot set the rule of the option delay-packets. */
  readonly packetRuleError?: string | undefined;
  /** False if a PgBouncer with transaction pooling cannot pool prepared statements. */
  readonly preparesStatements?: boolean | undefined;
  readonly rehearsal?: ProxyRehearsal | undefined;
  /** The current error, or an empty string if there is none. */
  readonly error: string;
  /** With an `error`: `bouncer-gone` if nothing listens on a PgBouncer's socket, or else `route-failed`. */
  readonly errorCode?: string | undefined;
}

/** A proxy that has registered in etcd at least once. It may no longer be running. */
export interface SeenProxy {
  readonly id: string;
  readonly host: string;
  /** The time at which the proxy last registered (RFC 3339). */
  readonly since: string;
  /** The member on the same host. By default, the id is the host's full name, so the two can differ. */
  readonly member?: string | undefined;
}

export interface StepReport {
  readonly name: string;
  readonly ms: Milliseconds;
  /** Empty if the step succeeded. */
  readonly error: string;
  /** `error` without the words of another program. See `Problem`. */
  readonly publicText?: string | undefined;
}

/** These step names must not change, because pgcm looks for them in the stored reports of earlier switchovers. */
export const reportedSteps = { release: 'release', rejoin: 'rejoin' } as const;

/** The possible values of `SwitchoverReport.outcome`. */
export const switchoverOutcomes = [
  'done',
  'refused',
  'rolled-back',
  'interrupted',
  'failed-after-move',
  'cleanup-left',
  'unexpected',
] as const;

/** The report of a finished or failed switchover. */
export interface SwitchoverReport {
  readonly id: string;
  /** The host on which `pgcm failover` ran. */
  readonly host: string;
  readonly pid: number;
  /** Who has asked for it. */
  readonly by?: string | undefined;
  /** A timestamp in RFC 3339 format. */
  readonly startedAt: string;
  readonly elapsed: Milliseconds;
  readonly outcome: string;
  /** The exit status of `pgcm failover`. */
  readonly status: number;
  /** Which result `message` describes. Reports of 0.6.0 have none. */
  readonly code?: string | undefined;
  /** The result, and the state of the cluster afterwards. */
  readonly message: string;
  /** `message` without the words of another program. See `Problem`. */
  readonly publicText?: string | undefined;
  readonly from: { readonly name: string; readonly address: string } | undefined;
  readonly to: { readonly name: string; readonly address: string } | undefined;
  readonly steps: readonly StepReport[];
  readonly findings: readonly Finding[];
  /** The positions in `findings` of those that have refused the switchover. */
  readonly refusedBy?: readonly number[] | undefined;
  /** Whether the switchover was started with --force. */
  readonly forced: boolean;
  /** The time from the start of the last pause until all clients had resumed, or 0 if no client was paused. */
  readonly pause: Milliseconds;
  /** The lengths of the pauses before the last one. pgcm gave them up, because transactions stayed open. */
  readonly earlierPauses?: readonly Milliseconds[] | undefined;
  /** The longest time that any client waited in any of the pauses, if known. */
  readonly longestWait: Milliseconds | undefined;
}

/** What a switchover would do now. The result of --dry-run. */
export interface SwitchoverPlan {
  /** The exit status: 3 if the switchover would be refused. */
  readonly status: number;
  readonly from: string | undefined;
  readonly to: string | undefined;
  /** The steps in the order in which they would run. Empty if the switchover would be refused. */
  readonly steps: readonly { readonly name: string; readonly text: string }[];
  /** The findings that would make pgcm refuse the switchover. */
  readonly refusals: readonly Finding[];
  /** All other findings. */
  readonly findings: readonly Finding[];
  /**
   * How long clients would be paused, estimated from earlier switchovers. The estimate uses only switchovers that
   * paused and released their clients without an error. Undefined if there is no such switchover.
   */
  readonly expected: ExpectedPause | undefined;
}

/** How long clients were paused in recent switchovers. */
export interface ExpectedPause {
  readonly median: Milliseconds;
  readonly longest: Milliseconds;
  /** The number of switchovers from which these times were calculated. */
  readonly count: number;
}
