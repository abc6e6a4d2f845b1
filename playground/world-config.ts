import { readFileSync, writeFileSync } from 'node:fs';
import type { ClusterName } from './clusters/kinds.js';
import type { AgentName, HostPlan } from './plan.js';

/**
 * 'losing': in a power loss, the data directory, etcd and Pacemaker lose everything that was not synced.
 * 'keeping': nothing is lost.
 */
export type DiskKind = 'keeping' | 'losing';
/** 'playground': the power switch of the playground fences nodes. 'none': the cluster has no fencing. */
export type FencingKind = 'playground' | 'none';

/** Settings of Patroni, for example `{ ttl: 20 }`. */
export type PatroniSettings = Readonly<Record<string, string | number | boolean>>;

/**
 * The settings of a playground. `up` writes it to world.json, and the daemon of the playground reads this file when it
 * starts. Commands that delete old folders of the package cache also read this file, because they must keep the folders
 * that the playground uses.
 */
export interface WorldConfig {
  readonly name: string;
  readonly hosts: readonly HostPlan[];
  /** Mount point of the playground's tmpfs. */
  readonly world: string;
  readonly logs: string;
  readonly controlSocket: string;
  readonly powerSocket: string;
  readonly repository: string;
  /**
   * Path of the script that starts the services of a host, relative to the checkout. The script runs as PID 1 of the
   * host.
   */
  readonly start: string;
  /** The folder of the Node.js that the hosts use. It contains bin/node. */
  readonly node: string;
  /** Folder in the package cache that contains the Debian packages of the hosts (see layer.ts). */
  readonly layer: string;
  /** Folder in the package cache that contains the data directory that new Postgres nodes copy. */
  readonly seed: string;
  /** Code name of the Debian release that the hosts run. */
  readonly release: string;
  readonly cluster: ClusterName;
  /** Used only with Pacemaker. */
  readonly agent: AgentName;
  /** Used only with Patroni. */
  readonly patroni: PatroniSettings;
  /**
   * The playground mounts the layer as an overlay. This is the workdir of that overlay. It must be on the same file
   * system as the layer, and no other mount may use it.
   */
  readonly layerWork: string;
  readonly disks: DiskKind;
  readonly fencing: FencingKind;
  /** When `up` ran, as an ISO date. */
  readonly since: string;
}

export function writeWorldConfig(file: string, config: WorldConfig): void {
  writeFileSync(file, `${JSON.stringify(config, undefined, 2)}\n`);
}

/** Does not validate the file, because only writeWorldConfig() writes it, and only root can change it. */
export function readWorldConfig(file: string): WorldConfig {
  return JSON.parse(readFileSync(file, 'utf8')) as WorldConfig;
}
