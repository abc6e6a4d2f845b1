import { isIP, isIPv4 } from 'node:net';
import { networkInterfaces } from 'node:os';
import type { ProxyState } from '../../domain/cluster/switchover.js';
import type { Bouncer } from '../../domain/routing/bouncer.js';
import { isPublic } from '../../util/net/public-address.js';

/** PgBouncer's setting listen_addr. */

/** The IP addresses in the option `listen` that `localhost` and `*` do not stand for. */
export const singleAddresses = (listen: readonly string[]): readonly string[] =>
  listen.filter((one) => isIP(one) !== 0 && !['127.0.0.1', '::1'].includes(one));

export const listenAddrOf = (listen: readonly string[]): string =>
  listen.includes('*') ? '*' : ['localhost', ...new Set(singleAddresses(listen))].join(', ');

/** Names are not resolved. */
export function covers(listenAddr: string, address: string): boolean {
  const matching = ['*', address, isIPv4(address) ? '0.0.0.0' : '::'];
  return listenAddr.split(',').some((one) => matching.includes(one.trim()));
}

/** The public addresses of this host on which one of these PgBouncers listens. A silent one does not count. */
export async function publicAddressesOf(
  bouncers: readonly Pick<Bouncer, 'setting'>[],
  signal: AbortSignal,
  own: readonly string[] = interfaceAddresses(),
): Promise<readonly string[]> {
  const candidates = own.filter(isPublic);
  if (candidates.length === 0) return [];
  const settings = await Promise.all(
    bouncers.map((one) => one.setting('listen_addr', signal).catch(() => '')),
  );
  return candidates.filter((address) => covers(settings.join(), address));
}

/** The option `listen`, for `pgcm status`. The virtual address is meant to be absent on most hosts. */
export async function listenStateOf(
  listen: readonly string[],
  has: (address: string) => Promise<boolean>,
  vip: () => Promise<string | undefined>,
): Promise<ProxyState['listen']> {
  if (listen.length === 0) return undefined;
  const single = listen.includes('*') ? [] : singleAddresses(listen);
  return Promise.all(
    listen.map(async (address) => ({
      address,
      isAbsent: single.includes(address) && !(await has(address)) && address !== (await vip()),
    })),
  );
}

function interfaceAddresses(): readonly string[] {
  try {
    return Object.values(networkInterfaces()).flatMap((all = []) => all.map(({ address }) => address));
  } catch {
    // A sandbox may forbid netlink.
    return [];
  }
}
