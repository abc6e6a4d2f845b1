/**
 * Delays the traffic between hosts. Many kernels lack `tc netem`, so a program does it: the switch stops forwarding
 * between the ports of these hosts, and delay-line.py forwards their frames instead.
 */
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import type { Playground } from './client.js';
import { PlaygroundError } from './errors.js';
import { cleanEnvironment, runChecked } from './exec.js';
import { repository } from './paths.js';
import type { HostPlan } from './plan.js';
import { requireWorld } from './world-process.js';
import { macOf } from './world/links.js';

/**
 * While `work` runs, each frame from one of these hosts to another one arrives `ms` later. Traffic from and to other
 * hosts is not delayed. The hosts must stay on.
 */
export async function withDelay<T>(
  playground: Playground,
  hosts: readonly HostPlan[],
  ms: number,
  work: () => Promise<T>,
): Promise<T> {
  const world = requireWorld(playground.paths);
  const enter = [`--target=${world}`, '--net', '--pid'];
  const isolate = async (state: 'on' | 'off'): Promise<void> => {
    const input = hosts
      .map(({ name }) => `link set dev ${name} type bridge_slave isolated ${state}\n`)
      .join('');
    await runChecked('nsenter', [...enter, '--', 'ip', '-batch', '-'], { input, timeoutMs: 10_000 });
  };
  // The packages of the hosts include Python. This machine may have none.
  const root = `--root=/proc/${world}/root${join(playground.paths.world, 'layer')}`;
  const ports = hosts.map(({ name, address }) => `${name}=${macOf(address)}`);
  const line = await startDelayLine([...enter, root], ms, ports);
  try {
    await isolate('on');
    return await work().finally(() => isolate('off'));
  } finally {
    await line.end();
  }
}

export interface DelayLine {
  /** While `work` runs, no frame arrives. None is lost, so TCP goes on at once afterwards. */
  whileHeld<T>(work: () => Promise<T>): Promise<T>;
  end(): Promise<void>;
}

/**
 * Starts delay-line.py.
 * @param enter the options of nsenter that lead to the network of the ports
 * @param ports each as PORT=MAC
 */
export async function startDelayLine(
  enter: readonly string[],
  ms: number,
  ports: readonly string[],
): Promise<DelayLine> {
  const source = readFileSync(join(repository, 'playground', 'delay-line.py'), 'utf8');
  const line = spawn('nsenter', [...enter, '--', 'python3', '-IBc', source, String(ms), ...ports], {
    detached: true,
    stdio: ['pipe', 'pipe', 'inherit'],
    env: cleanEnvironment(),
  });
  const closed = once(line, 'close');
  const isReady = await Promise.race([once(line.stdout, 'data').then(() => true), closed.then(() => false)]);
  if (!isReady)
    throw new PlaygroundError(
      'cannot delay the network: delay-line.py did not start. It needs the package python3',
    );
  return {
    whileHeld(work) {
      line.stdin.write('h');
      return work().finally(() => line.stdin.write('g'));
    },
    async end() {
      line.stdin.destroy();
      await closed;
    },
  };
}
