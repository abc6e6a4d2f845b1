const hex = (value: number): string => value.toString(16).toUpperCase().padStart(8, '0');
const part = (name: string, index: number): number =>
  Number.parseInt(name.slice(8 * index, 8 * index + 8), 16);

export function historyFileOf(walFile: string): string {
  return `${walFile.slice(0, 8)}.history`;
}

/**
 * The files that a restore reads from the archive, to get from the WAL file `first` to the WAL file `last`.
 * @param history the contents of the history file of the timeline of `last`
 * @param fileBytes the size of a WAL file
 */
export function neededFiles(
  first: string,
  last: string,
  history: string,
  fileBytes = 2 ** 24,
): readonly string[] {
  const filesPer4GB = 2 ** 32 / fileBytes;
  const numberOf = (name: string): number => part(name, 1) * filesPer4GB + part(name, 2);
  const forks = [...history.matchAll(/^(\d+)\s+([0-9A-F]+)\/([0-9A-F]+)/gm)].map(
    ([, timeline, high = '', low = '']) => ({
      timeline: Number(timeline),
      file: Number.parseInt(high, 16) * filesPer4GB + Math.floor(Number.parseInt(low, 16) / fileBytes),
    }),
  );
  const names: string[] = [];
  // PostgreSQL looks for the latest timeline by counting up, and stops at the first number without a history file.
  for (let timeline = part(first, 0) + 1; timeline <= part(last, 0); timeline++)
    names.push(historyFileOf(hex(timeline)));
  for (let file = numberOf(first); file <= numberOf(last); file++) {
    // The file in which a timeline ends is read from the next timeline.
    const timeline = forks.find((fork) => file < fork.file)?.timeline ?? part(last, 0);
    names.push(hex(timeline) + hex(Math.floor(file / filesPer4GB)) + hex(file % filesPer4GB));
  }
  return names;
}
