import { readFileSync, writeFileSync } from 'node:fs';
import type { ClusterName } from './clusters/kinds.js';
import type { AgentName, HostPlan } from './plan.js';

/**
 * With 'losing', a power loss discards the unsynced writes of PostgreSQL, etcd, pgcm and Pacemaker, and the disks can be
 * slow, hang or fail. With 'keeping', nothing is lost.
 */
export type DiskKind = 'keeping' | 'losing';
/** With 'playground', nodes are fenced through a simulated power switch. 'none' disables fencing. */
export type FencingKind = 'playground' | 'none';

/** Settings of Patroni, for example `{ ttl: 20 }`. */
export type PatroniSettings = Readonly<Record<string, string | number | boolean>>;

/**
 * The settings of a playground. `playground up` writes them to world.json, which the playground's daemon reads at
 * startup. All playgrounds share a package cache. Commands that clean up this cache also read world.json, to see which
 * cache folders a playground still uses.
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
   * The script that starts the services of a host, and runs as its PID 1. The path is relative to the checkout.
   */
  readonly start: string;
  /** The Node.js installation folder that the hosts use. It contains bin/node. */
  readonly node: string;
  /** The folder that contains the installed Debian packages of the hosts. It is in the package cache (see layer.ts). */
  readonly layer: string;
  /**
   * Folder in the package cache with a ready-made PostgreSQL data directory. Each new Postgres node starts with a copy
   * of that data directory.
   */
  readonly seed: string;
  /** Code name of the Debian release that the hosts run. */
  readonly release: string;
  readonly cluster: ClusterName;
  /** Used only with Pacemaker. */
  readonly agent: AgentName;
  /** Used only with Patroni. */
  readonly patroni: PatroniSettings;
  /**
   * The workdir for the overlayfs mount of the folder `layer`. The workdir must be on the same file system as `layer`,
   * and must not be shared with another mount.
   */
  readonly layerWork: string;
  readonly disks: DiskKind;
  /** A folder on a real disk, which then holds the hosts' files. Without it, they are in memory. */
  readonly realDisk?: string | undefined;
  readonly fencing: FencingKind;
  readonly hasSessions?: boolean;
  /** The time at which `playground up` ran, in ISO format. */
  readonly since: string;
}

export function writeWorldConfig(file: string, config: WorldConfig): void {
  writeFileSync(file, `${JSON.stringify(config, undefined, 2)}\n`);
}

/** Reads world.json. The file needs no validation: it comes from writeWorldConfig(), and only root can change it. */
export function readWorldConfig(file: string): WorldConfig {
  return JSON.parse(readFileSync(file, 'utf8')) as WorldConfig;
}
