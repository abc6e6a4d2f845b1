/** The faults of hardware, which both kinds of playground offer. */

/** `data` has PostgreSQL's files, and `state` those of etcd and pgcm. */
export const diskNames = ['data', 'state'] as const;
export type DiskName = (typeof diskNames)[number];

export type DiskHealth =
  | { readonly kind: 'ok' }
  /** Like a cloud's block storage: about 1 ms for a sync, and 125 MB/s. This state survives a power loss. */
  | { readonly kind: 'cloud' }
  /** This state survives a power loss, too. */
  | { readonly kind: 'slow'; readonly flushMs: number }
  /** A hang always has an end, because `sync` waits for it on the whole machine. */
  | { readonly kind: 'hang'; readonly forMs: number }
  /** After its first error, the disk fails until the host loses its power. */
  | { readonly kind: 'fail' };

export interface Hardware {
  /** Changes both disks of a host, or `only` one. The host must have losing disks. */
  setDisks(host: string, health: DiskHealth, only?: DiskName): Promise<void>;
  /** As a hypervisor does it: no process runs, and no packet is answered. The clocks go on. A power loss ends it. */
  pause(host: string): Promise<void>;
  resume(host: string): Promise<void>;
  /** Drops a whole percentage of the host's packets at random, in each direction. This survives a power loss. */
  dropPackets(host: string, percent: number): Promise<void>;
}
