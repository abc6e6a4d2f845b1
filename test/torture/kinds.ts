/** The processes that the torture test can kill or freeze. */

const processes = [
  'postgres',
  'checkpointer',
  'pacemakerd',
  'corosync',
  'etcd',
  'supervise',
  'relay',
] as const;
export type ProcessName = (typeof processes)[number];

/** The cluster managers that this test knows. */
export const clusters = ['pacemaker', 'native'] as const;
export type TortureCluster = (typeof clusters)[number];

export const faultKinds = [
  'power primary',
  'power standby',
  'power primary and standby',
  'power app',
  'cut primary',
  'cut standby',
  'cut app',
  'cut between',
  'cut one way',
  'cut off primary',
  'power at a change',
  'stale successor',
  'lost claim',
  'diverged standby',
  'full disk',
  'slow disk',
  'hanging disk',
  'failing disk',
  'packet loss',
  'move',
  'cold start',
  'freeze host',
  'changed pages',
  'forgetful disk',
  'failover chain',
  'power in checkpoint',
  'power after truncate',
  ...processes.map((name) => `kill ${name}` as const),
  ...processes.map((name) => `stop ${name}` as const),
] as const;
export type FaultKind = (typeof faultKinds)[number];

/** The kinds of faults that are possible with this cluster manager. */
export function kindsWith(cluster: TortureCluster): readonly FaultKind[] {
  const others = cluster === 'native' ? / (pacemakerd|corosync)$/ : /^(freeze host|changed pages|\w+ relay)$/;
  return faultKinds.filter((kind) => !others.test(kind));
}

/**
 * Faults that can be injected only while the cluster is healthy. Each storm (a series of overlapping faults) starts
 * with one of these faults.
 */
export const openers: readonly FaultKind[] = [
  'move',
  'stale successor',
  'lost claim',
  'diverged standby',
  'cut off primary',
  'power at a change',
  'changed pages',
  'forgetful disk',
  'failover chain',
];

/** Returns the minimum and maximum duration of a fault in milliseconds, or [0, 0] if the fault ends by itself. */
export function spanOf(kind: FaultKind): readonly [least: number, most: number] {
  if (/^power|successor|claim|diverged/.test(kind)) return [500, 12_000];
  if (/^(cut|changed)/.test(kind)) return [300, 12_000];
  if (kind.startsWith('stop')) return [300, 12_000];
  // The clocks of a paused host go on, and its init restarts a service that was silent for 10 s. So end earlier.
  if (kind === 'freeze host') return [300, 8_000];
  if (/^(slow|hanging|packet)/.test(kind)) return [1_000, 12_000];
  if (kind === 'full disk' || kind === 'failing disk') return [2_000, 8_000];
  if (kind === 'cold start' || kind === 'failover chain') return [500, 5_000];
  return [0, 0];
}
