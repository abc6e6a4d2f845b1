import { isIP } from 'node:net';

/** A network as pg_hba.conf has it. The mask need not be contiguous, and the address may have bits outside of it. */
export interface Network {
  readonly address: string;
  readonly netmask: string;
}

/** The mask for a prefix of this many bits, in the family of the address. */
export function netmaskOf(address: string, bits: number): string {
  const [length, width] = isIP(address) === 4 ? [4, 8] : [8, 16];
  const ones = (at: number): number => Math.min(width, Math.max(0, bits - at * width));
  return joined(Array.from({ length }, (_, at) => 2 ** width - 2 ** (width - ones(at))));
}

/** The network that has only this address. */
export const wholeAddress = (address: string): Network => ({ address, netmask: netmaskOf(address, 128) });

export function contains(network: Network, address: string): boolean {
  return isIP(address) === isIP(network.address) && baseOf({ ...network, address }) === baseOf(network);
}

/** The address without the bits outside of the mask. */
export function baseOf({ address, netmask }: Network): string {
  return bitwise(address, netmask, (one, other) => one & other);
}

/** The addresses that are in both networks. Undefined if there are none. */
export function overlapOf(first: Network, second: Network): Network | undefined {
  if (isIP(first.address) !== isIP(second.address)) return undefined;
  const either = (one: number, other: number): number => one | other;
  const address = bitwise(baseOf(first), baseOf(second), either);
  return contains(first, address) && contains(second, address)
    ? { address, netmask: bitwise(first.netmask, second.netmask, either) }
    : undefined;
}

/** The networks that have all other addresses of this family. Undefined if a mask is not contiguous. */
export function gapsBetween(networks: readonly Network[], family: 4 | 6): readonly Network[] | undefined {
  const [length, width] = family === 4 ? [4, 8] : [8, 16];
  const bitsOf = (address: string): string =>
    numberOf(address)
      .toString(2)
      .padStart(length * width, '0');
  const masks = networks.map(({ netmask }) => bitsOf(netmask));
  if (masks.some((mask) => mask.includes('01'))) return undefined;
  const gapsIn = (prefix: string, inside: readonly string[]): readonly string[] => {
    if (inside.length === 0) return [prefix];
    if (inside.includes(prefix)) return [];
    const halves = [`${prefix}0`, `${prefix}1`];
    return halves.flatMap((half) =>
      gapsIn(
        half,
        inside.filter((one) => one.startsWith(half)),
      ),
    );
  };
  const prefixes = networks.map(({ address }, at) =>
    bitsOf(address).slice(0, (masks[at]?.lastIndexOf('1') ?? 0) + 1),
  );
  return gapsIn('', prefixes).map((prefix) => {
    const bits = prefix.padEnd(length * width, '0');
    const address = joined(
      Array.from({ length }, (_, at) => Number.parseInt(bits.slice(at * width, (at + 1) * width), 2)),
    );
    return { address, netmask: netmaskOf(address, prefix.length) };
  });
}

export function numberOf(address: string): bigint {
  const width = isIP(address) === 4 ? 8n : 16n;
  return partsOf(address).reduce((sum, part) => (sum << width) + BigInt(part), 0n);
}

function bitwise(first: string, second: string, combine: (one: number, other: number) => number): string {
  const others = partsOf(second);
  return joined(partsOf(first).map((part, at) => combine(part, others[at] ?? 0)));
}

function joined(parts: readonly number[]): string {
  return parts.length === 4 ? parts.join('.') : parts.map((part) => part.toString(16)).join(':');
}

function partsOf(address: string): readonly number[] {
  if (isIP(address) === 4) return address.split('.').map(Number);
  // URL rewrites an embedded IPv4 address in hexadecimal.
  const text = new URL(`http://[${address.replace(/%.*/, '')}]`).hostname.slice(1, -1);
  const [head = [], tail = []] = text.split('::').map((side) => (side === '' ? [] : side.split(':')));
  const gap = Array<string>(8 - head.length - tail.length).fill('0');
  return [...head, ...gap, ...tail].map((part) => Number.parseInt(part, 16));
}
