const UNITS = { B: 1, kB: 1_024, MB: 1_024 ** 2, GB: 1_024 ** 3 } as const;

/** Parses a size as in postgresql.conf, such as `16MB`. @returns bytes; undefined if the text is not a size */
export function parseSize(text: string): number | undefined {
  const [, digits = '', unit = ''] = /^(\d{1,9})(B|kB|MB|GB)$/.exec(text) ?? [];
  return digits === '' ? undefined : Number(digits) * UNITS[unit as keyof typeof UNITS];
}

export function formatSize(bytes: number): string {
  const unit = (['GB', 'MB', 'kB'] as const).find((name) => bytes % UNITS[name] === 0 && bytes > 0);
  return unit === undefined ? `${bytes}B` : `${bytes / UNITS[unit]}${unit}`;
}

/** Formats a size for people, with the units of PostgreSQL, such as `1.5 MB`. */
export function roundedSize(bytes: number): string {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  const step = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${Math.round((bytes / 1_024 ** step) * 10) / 10} ${units[step] ?? 'B'}`;
}
