import { isIPv4 } from 'node:net';
import { z } from 'zod';
import { PgcmError } from '../../domain/errors.js';
import { udpSocketFor } from '../../util/net/own-addresses.js';
import { baseOf, contains, netmaskOf, numberOf, type Network } from '../../util/net/networks.js';
import { canonicalHost, isAddress } from '../../domain/address.js';
import type { Host } from '../host.js';
import { insist } from '../steps.js';
import type { System } from '../system.js';

/** An address on an interface of this host. */
export interface Assignment {
  readonly device: string;
  readonly address: string;
  readonly prefix: number;
  /** Only such an interface can announce that an address has moved. */
  readonly hasArp: boolean;
}

const interfaces = z.array(
  z.object({
    ifname: z.string(),
    flags: z.array(z.string()),
    addr_info: z.array(z.object({ local: z.string(), prefixlen: z.number() })),
  }),
);

/** Unlike `os.networkInterfaces()`, this includes interfaces without a carrier, and does not confuse them with labels. */
export async function assignments(system: Pick<System, 'run'>): Promise<readonly Assignment[]> {
  const found = interfaces.parse(JSON.parse(await system.run('ip', ['-json', 'address', 'show'])));
  return found.flatMap(({ ifname: device, flags, addr_info: addresses }) => {
    const hasArp = !flags.includes('NOARP') && !flags.includes('LOOPBACK');
    return addresses.map(({ local, prefixlen }) => ({ device, address: local, prefix: prefixlen, hasArp }));
  });
}

const networkOf = ({ address, prefix }: Assignment): Network => ({
  address,
  netmask: netmaskOf(address, prefix),
});

const subnetOf = (one: Assignment): string => `${canonicalHost(baseOf(networkOf(one)))}/${one.prefix}`;

/** The first address of a subnet is reserved, and with IPv4 also the last. */
function reservedAs(vip: string, place: Assignment): string | undefined {
  const offset = numberOf(vip) - numberOf(baseOf(networkOf(place)));
  if (offset === 0n) return 'network';
  return isIPv4(vip) && offset === 2n ** BigInt(32 - place.prefix) - 1n ? 'broadcast' : undefined;
}

export function refusal(vip: string, why: string): PgcmError {
  return new PgcmError('refused', `${vip} cannot be the virtual address: ${why}`);
}

/**
 * Chooses the interface for the virtual address. Clients may use another subnet than the members do.
 * @returns the host's own address in the subnet of `vip`
 * @throws PgcmError `refused` if this host cannot have the address
 */
export function placeFor(vip: string, host: Host, all: readonly Assignment[]): Assignment {
  const own = all.filter(({ address, device }) => address !== vip && device !== 'lo' && isAddress(address));
  const isMember = ({ address }: Assignment): number => Number(address === host.address);
  const [place] = own
    .filter((one) => contains(networkOf(one), vip))
    .sort((one, other) => other.prefix - one.prefix || isMember(other) - isMember(one));
  if (place === undefined) {
    const subnets = [...new Set(own.map(subnetOf))].join(', ') || 'none';
    const advice = 'Choose an unused address in the subnet of the database hosts';
    throw refusal(vip, `it is outside the subnet of ${host.name} (${subnets}). ${advice}`);
  }
  const reserved = reservedAs(vip, place);
  if (reserved !== undefined) {
    throw refusal(vip, `it is the ${reserved} address of ${subnetOf(place)}. Choose another address`);
  }
  if (!place.hasArp) {
    const why = `the interface ${place.device} of ${host.name} has no ARP, so clients would not notice a move`;
    throw refusal(vip, `${why}. Choose an address in an Ethernet subnet`);
  }
  // Linux allows characters in this name that have a meaning in keepalived's configuration.
  if (!/^[\w.-]+$/.test(place.device)) {
    throw refusal(vip, `keepalived cannot use the interface ${place.device} of ${host.name}. Rename it`);
  }
  return place;
}

const neighbours = z.array(z.object({ lladdr: z.string().optional(), state: z.array(z.string()) }));

/**
 * Asks with ARP or neighbour discovery who has an address. Unlike a ping, this finds a host behind a firewall. If nobody answers, the kernel
 * gives up after 3 s.
 * @returns the MAC address of the owner
 */
export async function ownerOf(
  address: string,
  { device, address: from }: Assignment,
  system: Pick<System, 'run'>,
  signal: AbortSignal,
): Promise<string | undefined> {
  const which = ['to', address, 'dev', device];
  // The cache may remember an owner that is gone.
  await system.run('ip', ['neighbour', 'flush', ...which]);
  let owner: string | undefined;
  let hasAsked = false;
  const isSettled = async (): Promise<boolean> => {
    const shown = await system.run('ip', ['-json', 'neighbour', 'show', ...which]);
    const [entry] = neighbours.parse(JSON.parse(shown));
    owner = entry?.lladdr;
    if (owner !== undefined || (hasAsked && entry?.state.includes('FAILED') === true)) return true;
    if (entry?.state.includes('INCOMPLETE') !== true) await sendNothing(from, address);
    hasAsked = true;
    return false;
  };
  const advice = `Check the interface: ip link show ${device}`;
  await insist(`asking whether a host has the address ${address}`, 30_000, isSettled, advice, signal);
  return owner;
}

/** Sends an empty datagram to the discard port, which makes the kernel ask for the neighbour. */
function sendNothing(from: string, to: string): Promise<void> {
  const socket = udpSocketFor(to);
  return new Promise<void>((resolve, reject) => {
    const fail = (cause: Error): void =>
      reject(new PgcmError('unavailable', `cannot send a packet from ${from} to ${to}`, { cause }));
    socket.once('error', fail);
    socket.bind(0, from, () => socket.send('', 9, to, (error) => (error ? fail(error) : resolve())));
  }).finally(() => socket.close());
}
