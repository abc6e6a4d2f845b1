import { lookup } from 'node:dns/promises';
import { isIPv4 } from 'node:net';
import { hostname, networkInterfaces } from 'node:os';
import { PgcmError } from '../domain/errors.js';
import { ipv6Assignments, sourceFor } from '../util/net/own-addresses.js';
import { isAddress } from '../domain/address.js';
import { etcdOfHost } from './etcd/binary.js';
import type { System } from './system.js';
import { localVip } from './programs/virtual-address.js';
import { platform } from '../util/this-platform.js';
import { installedVersions, VERSION_PLACEHOLDER } from '../adapters/postgres/process/programs.js';

/** This host, as the other hosts see it. */
export interface Host {
  readonly name: string;
  readonly address: string;
  /** Only in `pgcm init` and `pgcm join`: the name that was resolved to the address. */
  readonly dnsName?: string;
}

/**
 * Destinations that the kernel reaches through its default routes. They are reserved for documentation, so no real
 * network should have a more specific route for them.
 */
const DEFAULT_ROUTE_TARGETS = ['192.0.2.1', '2001:db8::1'];

/**
 * Finds the address at which other hosts reach this host. Resolving the host name does not help: on Debian, the name
 * resolves to the loopback address 127.0.1.1.
 * @param towards the address of another host in the cluster's network
 */
export async function ownAddress(towards?: string): Promise<string> {
  const sources = await Promise.all(
    (towards === undefined ? DEFAULT_ROUTE_TARGETS : [towards]).map(sourceFor),
  );
  const used = sources.find((one) => one !== undefined && isAddress(one));
  if (used !== undefined) return requireLasting(used);
  const found = ownAddresses();
  const [only, ...others] = found;
  if (only !== undefined && others.length === 0) return only;
  const what = only === undefined ? 'no address' : `several addresses (${found.join(', ')})`;
  throw new PgcmError(
    'usage',
    `${hostname()} has ${what}. Choose the address at which the other hosts reach it: --member-address ADDRESS`,
  );
}

/** etcd and the primary know a host by the source address of its connections. */
function requireLasting(address: string): string {
  const device = ipv6Assignments().find((one) => one.address === address && one.isTemporary)?.device;
  if (device === undefined) return address;
  throw new PgcmError(
    'refused',
    `${hostname()} connects from the temporary address ${address}, which changes daily. Turn off the IPv6 privacy extensions of ${device}, also for later boots: sysctl net/ipv6/conf/${device}/use_tempaddr=0`,
  );
}

/**
 * The addresses at which other hosts could reach this host for good, without the virtual address of the cluster.
 * @param ignored matches the names of interfaces to leave out
 */
export function allOwnAddresses(vip = localVip(), ignored?: RegExp): readonly string[] {
  const passing = ipv6Assignments().flatMap(({ address, isTemporary }) => (isTemporary ? address : []));
  return Object.entries(networkInterfaces())
    .flatMap(([device, all = []]) => (ignored?.test(device) === true ? [] : all))
    .filter(
      ({ internal, address }) => !internal && isAddress(address) && ![vip, ...passing].includes(address),
    )
    .map(({ address }) => address);
}

/** A cluster uses IPv4 where it can, unless it is told otherwise. */
function preferred(addresses: readonly string[]): readonly string[] {
  return addresses.some(isIPv4) ? addresses.filter(isIPv4) : addresses;
}

export const ownAddresses = (vip = localVip()): readonly string[] => preferred(allOwnAddresses(vip));

/** The addresses of a name in the family that this host would use for it. */
export async function addressesOf(name: string): Promise<readonly string[]> {
  const all = (await lookup(name, { all: true })).map(({ address }) => address);
  const sources = await Promise.all(all.map(sourceFor));
  const reachable = all.filter((_, at) => sources[at] !== undefined);
  return preferred(reachable.length > 0 ? reachable : all);
}

/** The major versions of the PostgreSQL servers that are installed, the newest first. */
export async function installedPostgres(root = platform.postgresRoot): Promise<readonly string[]> {
  const found = await installedVersions([`${root(VERSION_PLACEHOLDER)}/bin`]);
  return found.map(({ version }) => String(version));
}

/** Returns the minor version of this host's etcd, such as `3.5`, or undefined if it has none. */
export async function installedEtcd(system: System): Promise<string | undefined> {
  return (await etcdOfHost(system))?.version.replace(/\.\d+$/, '');
}
