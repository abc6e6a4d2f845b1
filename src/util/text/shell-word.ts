export function shellQuoted(word: string): string {
  return `'${word.replaceAll("'", "'\\''")}'`;
}

/** Quotes a word for a shell, unless it is plain. */
export function shellWord(word: string): string {
  return /^[\w./@:=-]+$/.test(word) ? word : shellQuoted(word);
}
