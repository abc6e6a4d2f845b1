import type { Milliseconds } from '../time.js';

/** A request to move the primary. The request is only valid while `from` is the primary on `timeline`. */
export interface MoveRequest {
  /** The id of the switchover. */
  readonly id: string;
  readonly from: string;
  readonly timeline: number;
  readonly to: string;
  /** How long the shutdown of `from` may take. `to` had all commits of `from` when the request was written. */
  readonly handover: Milliseconds;
  /** The etcd key of the failover lock under which the request was made. The request is void without this key. */
  readonly lock?: string | undefined;
}
