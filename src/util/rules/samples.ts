import type { AccessRule } from '../../domain/checks/checkup.js';
import { spansOf } from './evaluate.js';

/** Each network begins and ends a range of addresses that the rules treat alike. This gives the first of each range. */
export function addressSamples(rules: readonly AccessRule[]): readonly string[] {
  const edges = rules
    .flatMap((rule) => spansOf(rule) ?? [])
    .flatMap(({ family, base, mask }) => [base, (base | ~mask) + 1n].map((edge) => addressOf(family, edge)));
  return [...new Set([...edges, addressOf(4, 0n), addressOf(6, 0n)])];
}

/** Ignores the bits that the family does not have. */
function addressOf(family: number, number: bigint): string {
  const [count, bits] = family === 4 ? [4, 8] : [8, 16];
  const parts = Array.from({ length: count }, (_, at) =>
    BigInt.asUintN(bits, number >> BigInt(bits * (count - 1 - at))),
  );
  return family === 4 ? parts.join('.') : parts.map((part) => part.toString(16)).join(':');
}
