import { execFile } from 'node:child_process';
import { readFile } from 'node:fs/promises';
import { promisify } from 'node:util';
import { z } from 'zod';
import { contains, type Network } from './networks.js';

const links = z.array(
  z.object({
    ifname: z.string(),
    master: z.string().optional(),
    linkinfo: z.object({ info_kind: z.string().optional() }).optional(),
  }),
);

/**
 * The IPv4 networks whose packets never leave this host: those of its bridges that have only veth ports. They count only
 * if one of the addresses in `listen` is in such a network, because that is how a host is opened to its containers.
 */
export async function containerNetworks(listen: readonly string[]): Promise<readonly Network[]> {
  if (listen.length === 0) return [];
  // In a host that is itself a container, sysfs can show the devices of another network namespace.
  const { stdout } = await promisify(execFile)('ip', ['-json', '-details', 'link'], {
    timeout: 5_000,
    maxBuffer: 2 ** 26,
  });
  // Unlike os.networkInterfaces(), the routes also show a bridge whose first container has yet to start.
  return containerNetworksIn(await readFile('/proc/net/route', 'utf8'), stdout, listen);
}

/** @param table the content of /proc/net/route @param json the output of ip link */
export function containerNetworksIn(
  table: string,
  json: string,
  listen: readonly string[],
): readonly Network[] {
  const devices = links.parse(JSON.parse(json));
  const routes = table
    .split('\n')
    .slice(1, -1)
    .map((line) => {
      const [device = '', address = '', gateway = '', , , , , netmask = ''] = line.split('\t');
      return { device, isDirect: /^0+$/.test(gateway) && !/^0+$/.test(netmask), address, netmask };
    });
  const isInner = (name: string): boolean =>
    devices.some(({ ifname, linkinfo }) => ifname === name && linkinfo?.info_kind === 'bridge') &&
    devices.every(({ master, linkinfo }) => master !== name || linkinfo?.info_kind === 'veth') &&
    // The way out of a host can be a veth too. A gateway gives such a bridge away.
    routes.every(({ device, isDirect }) => device !== name || isDirect);
  const networks = routes
    .filter(({ device }) => isInner(device))
    .map(({ address, netmask }) => ({ address: dotted(address), netmask: dotted(netmask) }));
  return networks.some((one) => listen.some((address) => contains(one, address))) ? networks : [];
}

/** The kernel prints an address as a number, in the byte order of the processor. */
const dotted = (hex: string): string =>
  new Uint8Array(Uint32Array.of(Number.parseInt(hex, 16)).buffer).join('.');
