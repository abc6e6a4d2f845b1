import { createSocket } from 'node:dgram';
import { once } from 'node:events';
import { readFile, readlink } from 'node:fs/promises';
import { isIP } from 'node:net';
import { ownAddresses } from '../../setup/host.js';
import { ipv6Assignments } from '../../util/net/own-addresses.js';

/** What a copy of the disks does not take along. */
export interface Machine {
  /** Differs after each boot, and between containers. Empty if the kernel does not say. */
  boot(): Promise<string>;
  has(address: string): Promise<boolean>;
  addresses(): readonly string[];
}

export const thisMachine: Machine = {
  boot: () =>
    Promise.all([readFile('/proc/sys/kernel/random/boot_id', 'utf8'), readlink('/proc/self/ns/net')]).then(
      ([id, network]) => `${id.trim()} ${network}`,
      () => '',
    ),
  // The list of interfaces leaves out those without a carrier. This sends no packet.
  async has(address) {
    if (isIP(address) === 0) return false;
    // With ip_nonlocal_bind, an IPv6 socket can use any address.
    if (isIP(address) === 6) return ipv6Assignments().some((one) => one.address === address);
    const socket = createSocket('udp4');
    try {
      await once(socket.bind(0, address), 'listening');
      // With ip_nonlocal_bind, only this step fails for a foreign address.
      socket.connect(socket.address().port, address);
      await once(socket, 'connect');
      return true;
    } catch {
      return false;
    } finally {
      socket.close();
    }
  },
  addresses: () => ownAddresses(),
};
