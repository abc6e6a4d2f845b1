/** What etcd says about this member, as far as it matters for the WAL archive. */
export interface ArchiveStanding {
  /** The timeline of the confirmed primary. Undefined if etcd has no record that can be trusted. */
  readonly timeline: number | undefined;
  /**
   * The system identifier of the data whose unarchived files pgcm may move in the background. Undefined in maintenance
   * mode, and if this member belongs to no cluster.
   */
  readonly managedSystem?: string | undefined;
  readonly isPrimary: boolean;
  /** Whether this member may be promoted. */
  readonly isEntitled: boolean;
  /** Whether a promotion of this member is under way. */
  readonly isClaiming: boolean;
  /** Whether another member works as the confirmed primary. */
  readonly hasOtherPrimary: boolean;
  /** Whether this member's WAL files may have the names of the cluster's, but other content. */
  readonly isUncompared?: boolean;
}

export interface ArchiveKeeping {
  /**
   * Looks after the WAL archive until the signal is aborted.
   * @param standing returns undefined until etcd has been read
   * @param note adds an entry to the cluster's history
   * @param waitingClients each round gives way to them
   */
  run(
    standing: () => ArchiveStanding | undefined,
    signal: AbortSignal,
    note?: (kind: string, text: string) => void,
    waitingClients?: { giveWay(signal: AbortSignal): Promise<void> },
  ): Promise<void>;
}
