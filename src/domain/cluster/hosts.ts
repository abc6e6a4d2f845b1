import type { ListedMember } from './coordination.js';

export type HostKind = 'database' | 'app';

/** A host that the join service has admitted. */
export interface HostEnrolment {
  readonly kind: HostKind;
  readonly name: string;
  /** A hash of the host's public key. It tells the host from an earlier or later one with the same name. */
  readonly key: string;
  /** The address from which the host asked to join. */
  readonly address: string;
}

/** A host that `pgcm remove` has removed. Its name is free again, but the host itself must stay out. */
export interface Removal {
  readonly kind: HostKind;
  readonly name: string;
  /**
   * For an application host, the common name of its certificate. For a database host, its random ID, or UNKNOWN_HOST if
   * it was not on the member list.
   */
  readonly identity: string;
  /** The address of a database host. Empty if unknown. */
  readonly address: string;
}

export const UNKNOWN_HOST = 'unknown';

/** A removed database host that must not stream from the primary. */
export interface FormerStandby {
  readonly name: string;
  /** Set if a member has the same replication slot now. The address then tells the two hosts apart. */
  readonly address?: string;
}

export interface HostRecords {
  readonly admitted: readonly HostEnrolment[];
  readonly removed: readonly Removal[];
}

export interface HostStore {
  /** @throws PgcmError with the code `unavailable`, `timed-out` or `aborted` */
  read(signal: AbortSignal): Promise<HostRecords>;
  /** Calls `onRecords` with the current state, immediately and after every change. */
  follow(onRecords: (records: HostRecords) => void, signal: AbortSignal): Promise<void>;
  /** Deletes this entry from the member list, unless it belongs to another host by now. */
  unlist(member: ListedMember, signal: AbortSignal): Promise<void>;
}

/** Whether the database host with this random ID has been removed. */
export function isRemovedHost({ removed }: HostRecords, host: string): boolean {
  return removed.some(({ kind, identity }) => kind === 'database' && identity === host);
}
