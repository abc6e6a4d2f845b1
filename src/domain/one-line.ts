/** Collapses text from another program into one line, so that it cannot inject fake lines into pgcm's output. */
export function oneLine(text: string): string {
  return text.replace(/\s*[\p{Cc}\u2028\u2029]+\s*/gu, ' ').trimEnd();
}
