import { editable } from '../../util/files/editable-text.js';
import { lineAt, refuseBinary } from '../../util/files/user-file.js';
import type { Mistake } from './template-check.js';

/** The limits are far above real templates. Beyond them, Handlebars needs many seconds. */
const MAX_TAGS = 20_000;
const MAX_NESTING = 32;
const MAX_LINE = 65_536;

/**
 * Decodes a template. The byte order mark is dropped, because PgBouncer and most other programs cannot read it. Bytes
 * that are not UTF-8, as in a Latin-1 password, reach the generated file unchanged. So does CRLF.
 * @throws PgcmError `usage` if this is no text
 */
export function templateText(bytes: Buffer, path: string): string {
  const { text } = editable(bytes);
  refuseBinary(text, path);
  return text.includes('\n') ? text : text.replaceAll('\r', '\n');
}

/** Checks the size of a template, before anything slow looks at it. */
export function exceededSize(text: string): Mistake | undefined {
  const long = text.split('\n').findIndex((line) => line.length > MAX_LINE);
  if (long >= 0) return beyond(long + 1, `this line has more than ${MAX_LINE} characters`);
  if (text.split('{{', MAX_TAGS + 2).length <= MAX_TAGS + 1) return undefined;
  return beyond(1, `the template has more than ${MAX_TAGS} placeholders and blocks`);
}

/** Matches a comment, an escaped tag, or the beginning of a tag that opens, continues or closes a block. */
const TAG =
  /\\\{\{|\{\{~?(?:!--[^]*?(?:--~?\}\}|$)|![^]*?(?:\}\}|$)|(#|\^\s*[^\s}~])|\s*(else\s+[^\s}~])|(\/))/g;

/** Checks how deeply the blocks of a Handlebars template are nested. Each {{else if}} counts as a level. */
export function exceededNesting(text: string): Mistake | undefined {
  const outer: number[] = [];
  let depth = 0;
  for (const { 1: opens, 2: continues, 3: closes, index } of text.matchAll(TAG)) {
    if (opens !== undefined) outer.push(depth);
    if (opens !== undefined || continues !== undefined) depth += 1;
    if (closes !== undefined) depth = outer.pop() ?? 0;
    if (depth > MAX_NESTING)
      return beyond(lineAt(text, index), `blocks are nested more than ${MAX_NESTING} levels deep`);
  }
  return undefined;
}

function beyond(line: number, what: string): Mistake {
  return { line, column: 1, why: `${what}, which is the limit` };
}
