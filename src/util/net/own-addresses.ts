import { createSocket, type Socket } from 'node:dgram';
import { once } from 'node:events';
import { existsSync, readFileSync } from 'node:fs';
import { isIPv6 } from 'node:net';
import { canonicalHost } from '../../domain/address.js';

export const udpSocketFor = (address: string): Socket => createSocket(isIPv6(address) ? 'udp6' : 'udp4');

/**
 * The local address from which this host reaches `host`, or undefined if there is no route. Connecting a UDP socket
 * makes the kernel choose it, without sending a packet.
 */
export async function sourceFor(host: string): Promise<string | undefined> {
  const socket = udpSocketFor(host);
  try {
    socket.connect(9, host);
    await once(socket, 'connect');
    return socket.address().address;
  } catch {
    return undefined;
  } finally {
    socket.close();
  }
}

export interface Ipv6Assignment {
  readonly address: string;
  readonly device: string;
  /** The privacy extensions replace such an address regularly. */
  readonly isTemporary: boolean;
}

/** A kernel without IPv6 lacks it. */
const TABLE = '/proc/self/net/if_inet6';
const IFA_F_TEMPORARY = 1;

/** Unlike `os.networkInterfaces()`, this includes interfaces without a carrier. */
export function ipv6Assignments(
  table: string = existsSync(TABLE) ? readFileSync(TABLE, 'utf8') : '',
): readonly Ipv6Assignment[] {
  return [...table.matchAll(/^(\w{32}) \w+ \w+ \w+ (\w+) +(\S+)$/gm)].map(
    ([, digits = '', flags = '', device = '']) => ({
      address: canonicalHost(digits.replace(/.{4}(?!$)/g, '$&:')),
      device,
      isTemporary: (Number.parseInt(flags, 16) & IFA_F_TEMPORARY) !== 0,
    }),
  );
}
