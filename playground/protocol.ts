/**
 * The protocol between the playground command and the daemon that controls the hosts (world/main.ts). Each connection
 * to the Unix socket control.sock carries one request and one reply, each a line of JSON.
 */
import type { DiskHealth, DiskName } from './hardware.js';
import type { HostKind } from './plan.js';

export type ControlRequest =
  | { readonly command: 'status' }
  | { readonly command: 'kill' | 'start' | 'cut' | 'heal' | 'pause' | 'resume'; readonly host: string }
  | {
      readonly command: 'disk';
      readonly host: string;
      readonly health: DiskHealth;
      readonly only: DiskName | undefined;
    }
  | { readonly command: 'drop'; readonly host: string; readonly percent: number }
  | { readonly command: 'fencing'; readonly works: boolean };

export type ControlReply =
  | { readonly ok: true; readonly world: WorldStatus }
  | { readonly ok: false; readonly error: string };

export interface HostStatus {
  readonly name: string;
  readonly kind: HostKind;
  readonly address: string;
  readonly power: 'off' | 'booting' | 'on';
  /** Why the host is off. */
  readonly reason?: string;
  /**
   * Whether the cluster has fenced (powered off) this host since the host last started. If you kill a host in a cluster
   * with fencing, restart the host only after `fenced` has become true. Otherwise, a pending fencing request could
   * switch the host off again.
   */
  readonly fenced: boolean;
  /** The PID of the host's init process, in the PID namespace of the playground. */
  readonly pid?: number;
  /** Whether all services of the host have been started since the host booted. */
  readonly started: boolean;
  readonly cable: 'plugged' | 'cut';
  /** The share of its packets that the cable drops. */
  readonly droppedPercent?: number;
  readonly paused?: boolean;
  /** The time of the last change of `power`, in ISO format. */
  readonly since: string;
}

export interface WorldStatus {
  readonly name: string;
  readonly since: string;
  readonly phase: 'preparing' | 'ready' | 'failed';
  readonly error?: string;
  /** If false, the simulated fencing device refuses to switch off hosts, so the cluster cannot fence a node. */
  readonly fencingWorks: boolean;
  /** How many fencing requests have been refused since the playground was started. */
  readonly fencingRefused: number;
  readonly hosts: readonly HostStatus[];
}
