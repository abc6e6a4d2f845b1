/** The failures that the benchmark command `bench loss` can inject, and how to repair the cluster afterwards. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import type { HostStatus } from '../../playground/protocol.js';
import { rebuild } from '../../playground/rejoin.js';
import { waitUntilHealthy } from '../cluster/cluster.js';
import { machineClock } from '../common/clock.js';
import { InstalledCluster } from '../installed/cluster.js';

export const faultNames = ['power', 'postgres', 'cut', 'standby'] as const;
export type FaultName = (typeof faultNames)[number];

export interface Fault {
  /** Describes the failure in the output of the benchmark. */
  readonly words: string;
  /** The role of the node that fails. */
  readonly victim: 'primary' | 'sync';
  /** Prepares the failure. The preparation may take time. @returns a function that causes the failure immediately */
  prepare(playground: Playground, victim: HostStatus): Promise<() => Promise<void>>;
  /** Repairs the host as an administrator would, so that the node can rejoin the cluster. */
  repairHost(playground: Playground, lost: HostStatus, signal: AbortSignal): Promise<void>;
}

const fencedWithinMs = 60_000;

const power: Fault = {
  words: 'power loss of the host',
  victim: 'primary',
  prepare: (playground, { name }) => Promise.resolve(() => playground.kill(name)),
  repairHost: async (playground, lost, signal) => {
    await untilFenced(playground, lost.name, signal);
    await playground.start(lost.name);
  },
};

export const faults: Readonly<Record<FaultName, Fault>> = {
  power,
  standby: { ...power, words: "power loss of the synchronous standby's host", victim: 'sync' },
  postgres: {
    words: 'postmaster killed with SIGKILL',
    victim: 'primary',
    prepare: killPostmaster,
    repairHost: () => Promise.resolve(),
  },
  cut: {
    words: 'network cable of the host unplugged',
    victim: 'primary',
    prepare: (playground, { name }) => Promise.resolve(() => playground.cut(name)),
    repairHost: async (playground, lost, signal) => {
      await untilFenced(playground, lost.name, signal);
      await playground.heal(lost.name);
      await playground.start(lost.name);
    },
  },
};

/** Repairs the cluster. The new primary stays the primary. */
export async function restore(
  playground: Playground,
  name: FaultName,
  lost: HostStatus,
  primary: HostStatus,
  signal: AbortSignal,
): Promise<void> {
  await faults[name].repairHost(playground, lost, signal);
  for (const { name: node } of playground instanceof InstalledCluster
    ? []
    : await playground.hosts('postgres'))
    if (node !== primary.name) await rebuild(playground, node, primary);
  await waitUntilHealthy(playground, signal);
}

/**
 * Returns a function that kills the postmaster. The shell that sends the signal starts in advance, so that its startup
 * time is not measured.
 */
async function killPostmaster(playground: Playground, { name }: HostStatus): Promise<() => Promise<void>> {
  const pidFile = `${playground.postgres.data}/postmaster.pid`;
  const script = `read -r pid <${pidFile}; echo ready; read -r go; kill -9 "$pid"; echo done`;
  const child = await playground.spawn(name, ['sh', '-ec', script], { stdio: ['pipe', 'pipe', 'inherit'] });
  let output = '';
  const waitFor = (word: string): Promise<void> =>
    new Promise((resolve, reject) => {
      const look = (): void => {
        if (output.includes(word)) resolve();
      };
      child.stdout?.on('data', look);
      child.once('close', () => reject(new Error(`${name}: cannot kill the postmaster`)));
      look();
    });
  child.stdout?.setEncoding('utf8').on('data', (chunk: string) => (output += chunk));
  await waitFor('ready');
  return async () => {
    child.stdin?.end('go\n');
    await waitFor('done');
  };
}

/**
 * Waits until the host has been fenced. A host that is powered on too early would be powered off again by the pending
 * fencing. In a cluster without fencing, this function returns immediately.
 */
async function untilFenced(playground: Playground, node: string, signal: AbortSignal): Promise<void> {
  if (!playground.cluster.fences) return;
  const deadline = machineClock() + fencedWithinMs;
  for (;;) {
    const host = (await playground.hosts()).find(({ name }) => name === node);
    if (host?.fenced === true) return;
    if (machineClock() > deadline)
      throw new Error(`${node} was not fenced within ${fencedWithinMs / 1_000} s`);
    await delay(200, undefined, { signal });
  }
}
