import { readdir, readFile } from 'node:fs/promises';
import { join } from 'node:path';
import { contains, type Network } from './networks.js';

/**
 * The IPv4 networks whose packets never leave this host: those of its bridges that have only veth ports. They count only
 * if one of the addresses in `listen` is in such a network, because that is how a host is opened to its containers.
 * @param root the directory that has proc and sys
 */
export async function containerNetworks(listen: readonly string[], root = '/'): Promise<readonly Network[]> {
  if (listen.length === 0) return [];
  // Unlike os.networkInterfaces(), the routes also show a bridge whose first container has yet to start.
  const routes = (await readFile(join(root, 'proc/net/route'), 'utf8'))
    .split('\n')
    .slice(1, -1)
    .map((line) => {
      const [device = '', address = '', gateway = '', , , , , netmask = ''] = line.split('\t');
      return { device, isDirect: /^0+$/.test(gateway) && !/^0+$/.test(netmask), address, netmask };
    });
  const networks: Network[] = [];
  for (const { device, address, netmask } of routes) {
    // In a host that is itself a container, the way out is a veth too. A gateway gives such a bridge away.
    const leadsOn = routes.some((other) => other.device === device && !other.isDirect);
    if (!leadsOn && (await isInnerBridge(join(root, 'sys/class/net'), device)))
      networks.push({ address: dotted(address), netmask: dotted(netmask) });
  }
  return networks.some((one) => listen.some((address) => contains(one, address))) ? networks : [];
}

/** The kernel prints an address as a number, in the byte order of the processor. */
const dotted = (hex: string): string =>
  new Uint8Array(Uint32Array.of(Number.parseInt(hex, 16)).buffer).join('.');

async function isInnerBridge(devices: string, name: string): Promise<boolean> {
  const ports = await readdir(join(devices, name, 'brif')).catch(() => undefined);
  if (ports === undefined) return false;
  return (await Promise.all(ports.map((port) => isVeth(join(devices, port))))).every(Boolean);
}

/** sysfs does not name a veth. It has no hardware and no DEVTYPE, as a VLAN, a bond or a VXLAN has, and is no tap or tunnel. */
async function isVeth(device: string): Promise<boolean> {
  try {
    const read = (name: string): Promise<string> => readFile(join(device, name), 'utf8');
    const [entries, uevent, link] = await Promise.all([readdir(device), read('uevent'), read('iflink')]);
    const isOther = entries.some((name) => /^(device|tun_flags|lower_.*)$/.test(name));
    return !isOther && !/^DEVTYPE=/m.test(uevent) && Number(link) > 0;
  } catch {
    // Its container has just stopped.
    return true;
  }
}
