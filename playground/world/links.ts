import { runChecked, run } from '../exec.js';

/**
 * The playground's network: one switch (a Linux bridge), and a cable (a veth pair) to each host. Each host has its own
 * network namespace, and the switch is in another namespace.
 */

const bridge = 'switch0';
const timeoutMs = 10_000;

export async function makeSwitch(): Promise<void> {
  // No spanning tree and no forwarding delay: a port forwards as soon as it is up.
  await ip('link', 'add', bridge, 'type', 'bridge', 'stp_state', '0', 'forward_delay', '0');
  await ip('link', 'set', bridge, 'up');
}

/**
 * Connect a host's eth0 to the switch. `pid` is the PID of the host's first process. The switch port has the name of
 * the host.
 */
export async function plugIn(host: string, address: string, pid: number, connected: boolean): Promise<void> {
  await unplug(host);
  const peer = ['name', 'eth0', 'address', macOf(address), 'netns', String(pid)];
  await ip('link', 'add', host, 'type', 'veth', 'peer', ...peer);
  await ip('link', 'set', host, 'master', bridge, ...(connected ? ['up'] : []));
}

/**
 * Derives the MAC address from the IP address, so that a host has the same MAC address after a reboot. Otherwise, the
 * ARP caches of the other hosts would be wrong for up to 45 s.
 */
export function macOf(address: string): string {
  const bytes = address.split('.').map((byte) => Number(byte).toString(16).padStart(2, '0'));
  return ['02', '00', ...bytes].join(':');
}

/** Remove the cable of a host. The kernel also does this when a host has shut down, but not immediately. */
export async function unplug(host: string): Promise<void> {
  await ipIfThere('remove', host, 'del', 'dev', host);
}

/** Cut the network of a host at once. This also succeeds if the host has just shut down and its cable is gone. */
export async function silence(host: string): Promise<void> {
  await ipIfThere('take down', host, 'set', 'dev', host, 'down');
}

export async function setPort(host: string, connected: boolean): Promise<void> {
  await ip('link', 'set', 'dev', host, connected ? 'up' : 'down');
}

async function ipIfThere(what: string, host: string, ...args: string[]): Promise<void> {
  const result = await run('ip', ['link', ...args], { timeoutMs });
  if (result.status !== 0 && !/Cannot find device/.test(result.stderr)) {
    throw new Error(`cannot ${what} the link ${host}: ${result.stderr.trim()}`);
  }
}

async function ip(...args: string[]): Promise<void> {
  await runChecked('ip', args, { timeoutMs });
}
