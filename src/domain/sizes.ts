/** Formats a size for people, with the units of PostgreSQL, such as `1.5 MB`. */
export function roundedSize(bytes: number): string {
  const units = ['B', 'kB', 'MB', 'GB', 'TB'];
  const step = Math.min(units.length - 1, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${Math.round((bytes / 1_024 ** step) * 10) / 10} ${units[step] ?? 'B'}`;
}
