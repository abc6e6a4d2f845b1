/** Collapses another program's text into one line, so that the text cannot inject fake lines into pgcm's output. */
export function oneLine(text: string): string {
  return text.replace(/\s*[\p{Cc}\u2028\u2029]+\s*/gu, ' ').trimEnd();
}
