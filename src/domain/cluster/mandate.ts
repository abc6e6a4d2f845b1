import type { Revision } from '../routing/route.js';
import type { Milliseconds } from '../time.js';

/** The default of the option handover-timeout. It also applies to callers that send no such limit. */
export const DEFAULT_HANDOVER_TIMEOUT: Milliseconds = 1_000;

/**
 * Identifies the switchover that sends a request to `pgcm supervise`. Only the holder of the failover lock in etcd may
 * change the cluster, so `pgcm supervise` first checks that the switchover still holds this lock. Without this check, a
 * switchover could hang, lose its lock, and later wake up and disturb the next switchover.
 */
export interface Mandate {
  /** The id of the switchover, a UUID. The cluster manager may store it with the request to move the primary. */
  readonly switchover: string;
  /** The etcd revision at which the lock's key was created. */
  readonly lockRevision: Revision;
  /** The switchover was started with --no-rejoin: `pgcm supervise` must not start the old primary as a standby. */
  readonly noRejoin?: true;
  /** The option handover-timeout. Absent if the command is too old to know it. */
  readonly handover?: Milliseconds;
  /**
   * pgcm cannot log in to the primary, and --force was given. The move then runs no query there. The entitlement record
   * protects the acknowledged commits, as in a failover.
   */
  readonly withoutLogin?: true;
}

/**
 * The sender of a request. `unnamed-run` stands for the failover command of pgsql-cluster-manager (the predecessor of
 * pgcm). That command holds the failover lock, but sends no Mandate. `undefined` stands for any other sender without a
 * mandate.
 */
export type OnBehalfOf = Mandate | 'unnamed-run' | undefined;

/** Checks in etcd whether a request is allowed now. */
export interface MandateCheck {
  /**
   * Whether the request is accepted depends on `whom`:
   * - A mandate is accepted if its switchover holds the failover lock.
   * - `unnamed-run` is accepted if pgsql-cluster-manager holds the lock.
   * - `undefined` is accepted if the lock is free, or if pgsql-cluster-manager holds it.
   * @throws PgcmError with the code `lock-lost` if the request is refused (the message names the lock holder's host).
   * If etcd does not answer, the code is `unavailable` or `timed-out`.
   */
  verify(whom: OnBehalfOf, signal: AbortSignal): Promise<void>;
}
