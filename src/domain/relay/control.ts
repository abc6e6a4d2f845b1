import type { Milliseconds } from '../time.js';
import type { LaneName, LaneQueue, LaneReport, LaneRoute, LaneServer } from './lanes.js';

/**
 * The lines of JSON between `pgcm proxy` and the relay. An update does not restart the relay, so a later release may only
 * add fields.
 */

/** An order replaces only the fields that it has. */
export interface LaneOrders extends Partial<Omit<LaneRoute, 'settings'>> {
  /** Whether any server will do, and a session may end its transaction on one that has left the list. */
  readonly isForReaders?: boolean;
  /** The texts of the files, and PgBouncer's server_tls_sslmode. */
  readonly tls?: {
    readonly mode: string;
    readonly ca?: string;
    readonly cert?: string;
    readonly key?: string;
  };
  readonly keepAlive?: { readonly initialDelay: number; readonly interval: number; readonly count: number };
  readonly secrets?: readonly (readonly [role: string, secret: string])[];
  readonly isPaused?: boolean;
  /** At most one. */
  readonly next?: readonly LaneServer[];
}

export interface LaneState extends Pick<LaneRoute, 'servers' | 'detours'> {
  readonly isPaused: boolean;
  /** Whether it has ever been told how to verify its servers. */
  readonly hasTls: boolean;
}

/** For each request: what it carries, and its result. */
export interface RelayCalls {
  order: [LaneOrders, LaneState];
  settle: [{ readonly limit: Milliseconds; readonly surveys?: boolean }, boolean];
  report: [object, LaneReport];
  queues: [object, readonly LaneQueue[]];
  /** Concerns the whole process. `build` is the proxy's: a relay of another build exits once it has no session. */
  check: [{ readonly build: string }, { readonly build: string; readonly processorTime: Milliseconds }];
}

export type RelayRequest = {
  [Call in keyof RelayCalls]: {
    readonly id: number;
    readonly lane: LaneName;
    readonly call: Call;
    readonly given: RelayCalls[Call][0];
  };
}[keyof RelayCalls];

export interface RelayReply {
  readonly id: number;
  readonly result?: unknown;
  readonly error?: string;
}
