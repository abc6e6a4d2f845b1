import { createSocket } from 'node:dgram';
import { hostname, networkInterfaces } from 'node:os';
import { PgcmError } from '../domain/errors.js';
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
 * A destination that the kernel reaches through the default IP route. RFC 5737 reserves this address for documentation,
 * so no real network should have a more specific route for it.
 */
const DEFAULT_ROUTE_TARGET = '192.0.2.1';

/**
 * Finds the address at which other hosts reach this host. Resolving the host name does not help: on Debian, the name
 * resolves to the loopback address 127.0.1.1.
 * @param towards the address of another host in the cluster's network
 */
export async function ownAddress(towards: string = DEFAULT_ROUTE_TARGET): Promise<string> {
  const used = await addressTowards(towards);
  if (used !== undefined) return used;
  const found = ownAddresses();
  const [only, ...others] = found;
  if (only !== undefined && others.length === 0) return only;
  const what = only === undefined ? 'no IPv4 address' : `several addresses (${found.join(', ')})`;
  throw new PgcmError(
    'usage',
    `${hostname()} has ${what}. Choose the address at which the other hosts reach it: --member-address ADDRESS`,
  );
}

/**
 * The non-loopback IPv4 addresses of this host, without the virtual address of the cluster.
 * @param ignored matches the names of interfaces to leave out
 */
export function ownAddresses(vip = localVip(), ignored?: RegExp): readonly string[] {
  return Object.entries(networkInterfaces())
    .flatMap(([device, all = []]) => (ignored?.test(device) === true ? [] : all))
    .filter(({ internal, family, address }) => !internal && family === 'IPv4' && address !== vip)
    .map(({ address }) => address);
}

/**
 * Returns the local address from which this host reaches `host`, or undefined if there is no route. Connecting a UDP
 * socket makes the kernel choose this address, without sending a packet.
 */
async function addressTowards(host: string): Promise<string | undefined> {
  const socket = createSocket('udp4');
  return new Promise((resolve) => {
    const end = (address: string | undefined): void => {
      socket.close();
      resolve(address);
    };
    socket.once('error', () => end(undefined));
    socket.once('connect', () => end(socket.address().address));
    socket.connect(9, host);
  });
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
