/** A Markdown table. The first row is the header. */
export function table(rows: readonly (readonly string[])[]): string {
  const [titles = [], ...others] = rows;
  return [titles, titles.map(() => '---'), ...others]
    .map((cells) => `| ${cells.map((cell) => cell.replaceAll('\n', ' ')).join(' | ')} |\n`)
    .join('');
}

export function code(text: string): string {
  return `\`${text}\``;
}

/** Escapes each `|`, which would otherwise end a table cell, even between backticks. */
export function escapeBars(text: string): string {
  return text.replaceAll('|', '\\|');
}

/**
 * Replaces the text between `<!-- name:start -->` and `<!-- name:end -->`.
 * @throws Error when the document does not have both markers in this order
 */
export function replaceGenerated(document: string, name: string, text: string): string {
  const first = `<!-- ${name}:start -->`;
  const last = `<!-- ${name}:end -->`;
  const start = document.indexOf(first);
  const end = document.indexOf(last);
  if (start < 0 || end < start) throw new Error(`the document has no ${first} followed by ${last}`);
  return `${document.slice(0, start + first.length)}\n\n${text}\n${document.slice(end)}`;
}
