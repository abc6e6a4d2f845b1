import type { ClusterKind } from './kind.js';
import { native } from './native.js';
import { pacemaker } from './pacemaker.js';
import { patroni } from './patroni.js';

/**
 * The kinds of clusters that the playground can run. If you add a kind here, also add its services to
 * docker/services.toml, and its boot steps to docker/node-start.
 */
export const clusterKinds = { pacemaker, patroni, native } as const satisfies Readonly<
  Record<string, ClusterKind>
>;

export type ClusterName = keyof typeof clusterKinds;

export const clusterNames = Object.keys(clusterKinds) as readonly ClusterName[];
