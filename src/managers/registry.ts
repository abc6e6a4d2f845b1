// Creates the adapter through which pgcm talks to the cluster manager. A process imports only the adapter that it uses.
import type { ClusterManager } from '../domain/cluster/cluster.js';
import type { OtherManager } from '../domain/cluster/other-manager.js';
import type { FormerManager } from '../domain/move/former-manager.js';
import type { Log } from '../domain/log.js';
import type { ClusterConfig } from './pacemaker/cluster-config.js';
import type { OwnAgentConfig, OwnAgentParts } from './pacemaker/own-agent.js';
import type { PacemakerConfig } from './pacemaker/pacemaker.js';
import { toolsInstead as pacemakerTools } from './pacemaker/tools-instead.js';
import type { PatroniConfig } from './patroni/patroni.js';
import { toolsInstead as patroniTools } from './patroni/tools-instead.js';
import type { Director } from '../member/director.js';

export { clusterConfigHelp } from './pacemaker/help.js';
export { equivalents } from './patroni/equivalents.js';

/** To add a cluster manager, create a folder for its adapter beside this file. Then add one line to this list. */
const managers = {
  pacemaker: async ({ config }) => new (await import('./pacemaker/pacemaker.js')).Pacemaker(config),
  patroni: async ({ config, log }) => (await import('./patroni/patroni.js')).Patroni.create(config, log),
} satisfies Record<string, (given: Given) => Promise<ClusterManager>>;

type ManagerName = keyof typeof managers | 'native';

/** The values of the option cluster-manager. A native cluster has none. */
export const managerNames = [...Object.keys(managers), 'native'] as ManagerName[];

/** For a command that needs a native cluster: what to do with this cluster manager. Undefined if the command works. */
export function toolInstead(name: ManagerName, task: keyof typeof patroniTools): string | undefined {
  if (name === 'native') return undefined;
  const tools = { pacemaker: pacemakerTools, patroni: patroniTools }[name];
  return `this command needs a native cluster, but cluster-manager is "${name}" on this host. ${tools[task]}`;
}

/** The components that an adapter needs if `pgcm supervise` starts and stops PostgreSQL on this host. */
export type LocalParts = OwnAgentParts;

interface Given {
  readonly config: PacemakerConfig & PatroniConfig;
  readonly log: Log;
}

export function createManager(name: keyof typeof managers, given: Given): Promise<ClusterManager> {
  return managers[name](given);
}

/** @returns undefined unless this cluster manager leaves it to pgcm to start, stop and promote PostgreSQL */
export async function directing(
  name: keyof typeof managers,
  config: PacemakerConfig & OwnAgentConfig,
): Promise<((parts: LocalParts) => Director) | undefined> {
  if (name !== 'pacemaker' || config['pacemaker-agent'] !== 'pgcm') return undefined;
  const { agentDirector } = await import('./pacemaker/own-agent.js');
  return (parts) => agentDirector(config, parts);
}

/** Why `pgcm adopt` has nothing to do with this cluster manager. */
export function whyNoRecord(name: ManagerName): string | undefined {
  return name === 'patroni'
    ? 'cluster-manager is "patroni" on this host, so pgcm keeps no record of the members that may be promoted. ' +
        'To choose the primary, use: patronictl failover CLUSTER --candidate MEMBER'
    : undefined;
}

/** Creates the adapter for Pacemaker, the default cluster manager. */
export async function createDefaultManager(config: PacemakerConfig): Promise<ClusterManager> {
  return new (await import('./pacemaker/pacemaker.js')).Pacemaker(config);
}

/** The output of `pgcm cluster-config`. Only Pacemaker needs such a configuration. */
export async function clusterConfig(
  config: ClusterConfig,
  flags: ReadonlySet<string>,
  signal: AbortSignal,
): Promise<string> {
  return (await import('./pacemaker/cluster-config.js')).renderClusterConfig(config, flags, signal);
}

/** The cluster manager whose clusters `pgcm move-in` takes over. */
export async function formerManager(): Promise<FormerManager> {
  return (await import('./patroni/former.js')).formerPatroni;
}

/** The cluster managers whose servers `pgcm init --existing` must not take over. */
export async function otherManagers(): Promise<readonly OtherManager[]> {
  const { repmgrSigns, autoFailoverSigns } = await import('./unsupported-managers.js');
  return [
    (await import('./patroni/signs.js')).patroniSigns,
    (await import('./pacemaker/signs.js')).pacemakerSigns,
    repmgrSigns,
    autoFailoverSigns,
  ];
}
