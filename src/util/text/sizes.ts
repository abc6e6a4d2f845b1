import { quote } from '../../domain/address.js';
import { right, wrong, type Reading } from './reading.js';

const UNITS = { B: 1, kB: 1_024, MB: 1_024 ** 2, GB: 1_024 ** 3 } as const;

/** Reads bytes as postgresql.conf and psql write them: `16MB`, `1.5 GB` or `8192 bytes`. A kB has 1,024 bytes. */
export function parseSize(given: string): Reading<number> {
  const refusal = (why: string): Reading<never> => wrong(`${quote(given)} is not a size: ${why}`);
  const [, number, unit = ''] =
    /^(\d+(?:\.\d*)?|\.\d+) *(bytes?|b|[kmgt](?:i?b)?|)$/i.exec(given.trim()) ?? [];
  if (/\d,\d/.test(given)) return refusal('a comma may separate decimals or thousands. Write it like 1.5GB');
  if (number === undefined) return refusal('write it like 16MB, with the unit B, kB, MB, GB or TB');
  if (unit === '' && Number(number) > 0) return refusal(`the unit is missing, did you mean ${number}MB?`);
  const bytes = Number(number) * 1_024 ** 'bkmgt'.indexOf(unit.charAt(0).toLowerCase());
  if (bytes > 2 ** 60) return refusal('it is too large');
  return Number.isInteger(bytes)
    ? right(bytes)
    : refusal('it is no whole number of bytes. Use a smaller unit');
}

export function formatSize(bytes: number): string {
  const unit = (['GB', 'MB', 'kB'] as const).find((name) => bytes % UNITS[name] === 0 && bytes > 0);
  return unit === undefined ? `${bytes}B` : `${bytes / UNITS[unit]}${unit}`;
}
