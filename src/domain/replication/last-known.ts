import type { Upstream } from '../server.js';

/**
 * What etcd last told this member. It is stored on the member's disk, for a start while etcd is down. It may be
 * outdated, so it never justifies a claim, a promotion, a rewind or a copy.
 */
export interface LastKnown {
  /** The system identifier, the counter and the highest timeline of the entitlement record. */
  readonly system: string;
  readonly counter: number;
  readonly highest: number;
  /** Undefined during a promotion, or if the primary was not in the list of members. */
  readonly primary: Upstream | undefined;
  readonly entitled: readonly string[];
  readonly maintenance: boolean;
}

export interface LastKnownStore {
  /** Returns undefined if nothing is stored. @throws PgcmError if the stored state cannot be used */
  read(signal: AbortSignal): Promise<LastKnown | undefined>;
  write(known: LastKnown, signal: AbortSignal): Promise<void>;
}
