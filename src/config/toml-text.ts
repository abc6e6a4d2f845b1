import { tomlString } from './kinds.js';

/** Finds and changes options in the text of a valid TOML file. The TOML parser does not report where a key is. */

interface Token {
  readonly text: string;
  readonly start: number;
  readonly end: number;
  readonly line: number;
}

/** A string of any of the four kinds, a comment, a line end, punctuation, or a bare word. */
const TOKEN =
  /"""(?:\\[^]|[^\\])*?"{3,5}|'''[^]*?'{3,5}|"(?:\\[^]|[^"\\])*"|'[^']*'|#[^\r\n]*|\r\n|[\r\n[\]{}=,]|[^\s"'#[\]{}=,]+/g;

const LINE_END = /\r\n?|\n/g;

/** The tokens of each assignment and each table header, without comments and line ends. */
function* statements(text: string): Generator<readonly Token[]> {
  let [tokens, depth, line] = [[] as Token[], 0, 1];
  for (const { 0: found, index: start } of text.matchAll(TOKEN)) {
    if (/^[[{]/.test(found)) depth += 1;
    if (/^[\]}]/.test(found)) depth -= 1;
    if (!/^[#\r\n]/.test(found)) tokens.push({ text: found, start, end: start + found.length, line });
    else if (depth === 0 && tokens.length > 0) {
      yield tokens;
      tokens = [];
    }
    line += found.match(LINE_END)?.length ?? 0;
  }
  if (tokens.length > 0) yield tokens;
}

/** The statements that define a key of the top-level table, each with that key. */
function* topLevel(text: string): Generator<readonly [key: string, tokens: readonly Token[]]> {
  let isInTable = false;
  for (const tokens of statements(text)) {
    const isHeader = tokens[0]?.text === '[';
    isInTable ||= isHeader;
    const name = tokens.find((token) => token.text !== '[')?.text ?? '';
    if (isHeader || !isInTable) yield [unquoted(name) ?? name.replace(/\..*/, ''), tokens];
  }
}

/** The value of a string token. Undefined for other tokens, and for the few escapes that JSON lacks. */
function unquoted(token: string): string | undefined {
  if (token.startsWith("'")) return token.replace(/^'+|'+$/g, '');
  try {
    return token.startsWith('"') ? (JSON.parse(token) as string) : undefined;
  } catch {
    return undefined;
  }
}

/** The line, counted from 1, in which each top-level key first appears. */
export function linesOfKeys(text: string): ReadonlyMap<string, number> {
  const lines = new Map<string, number>();
  for (const [key, [first]] of topLevel(text)) if (!lines.has(key)) lines.set(key, first?.line ?? 1);
  return lines;
}

/**
 * Replaces the value of a top-level option with a list of strings. Everything else stays as it is. A list of several
 * lines keeps its layout, its comments, and the order of the values that remain.
 * @returns the same text if it does not set this option
 */
export function withList(text: string, option: string, values: readonly string[]): string {
  const [, tokens = []] =
    [...topLevel(text)].find(([key, all]) => key === option && all[1]?.text === '=') ?? [];
  const value = tokens.slice(2);
  const [first, last] = [value[0], value.at(-1)];
  if (first === undefined || last === undefined) return text;
  const items = value.filter((token) => /^["']/.test(token.text));
  const old = items.map((item) => unquoted(item.text));
  if (old.length === values.length && values.every((one) => old.includes(one))) return text;
  if (first.line === last.line)
    return `${text.slice(0, first.start)}[${values.map(tomlString).join(', ')}]${text.slice(last.end)}`;

  // Change the text from its end, so that the positions of the earlier tokens stay valid.
  const added = values.filter((one) => !old.includes(one));
  let result = withItems(text, value, added);
  for (const [at, item] of [...value.entries()].reverse()) {
    if (!items.includes(item) || values.includes(unquoted(item.text) ?? '')) continue;
    const next = value[at + 1];
    if (next?.text === ',') result = without(result, next);
    result = without(result, added.length > 0 && next === last ? { ...item, end: item.end + 1 } : item);
  }
  return result;
}

/** Adds values at the end of an array, each on a line of its own. A missing comma goes right after the last value. */
function withItems(text: string, array: readonly Token[], added: readonly string[]): string {
  const [before, close] = array.slice(-2);
  if (before === undefined || close === undefined || added.length === 0) return text;
  const newline = text.match(LINE_END)?.[0] ?? '\n';
  const item = array.findLast((token) => /^["']/.test(token.text));
  const indent = (item && indentOf(text, item.start)) ?? '  ';
  const lines = added.map((one) => `${indent}${tomlString(one)},${newline}`).join('');
  const closeIndent = indentOf(text, close.start);
  const at = close.start - (closeIndent?.length ?? 0);
  return (
    text.slice(0, before.end) +
    (before === item ? ',' : '') +
    text.slice(before.end, at) +
    (closeIndent === undefined ? newline : '') +
    lines +
    text.slice(at)
  );
}

/** The blanks before `offset`, or undefined if its line has other text before it. */
function indentOf(text: string, offset: number): string | undefined {
  const start = Math.max(text.lastIndexOf('\n', offset - 1), text.lastIndexOf('\r', offset - 1)) + 1;
  return /^[ \t]*$/.exec(text.slice(start, offset))?.[0];
}

/** Removes a token, and its line if nothing else is on it. */
function without(text: string, { start, end }: Token): string {
  const [indent, rest] = [indentOf(text, start), /^[ \t]*(?:\r\n?|\n)/.exec(text.slice(end))?.[0]];
  if (indent === undefined || rest === undefined) return text.slice(0, start) + text.slice(end);
  return text.slice(0, start - indent.length) + text.slice(end + rest.length);
}

/** Sets a top-level option to a string or a number, or removes it if `value` is undefined. Everything else stays as it is. */
export function withText(text: string, option: string, value: string | number | undefined): string {
  const written = typeof value === 'string' ? tomlString(value) : String(value);
  const all = [...topLevel(text)].map(([key, tokens]) => ({ key, tokens }));
  const { tokens = [] } = all.find((one) => one.key === option && one.tokens[1]?.text === '=') ?? {};
  const [key, , first] = tokens;
  const end = tokens.at(-1)?.end ?? 0;
  if (key !== undefined && first !== undefined) {
    if (value === undefined) return without(text, { ...key, end });
    return unquoted(first.text) === value ? text : text.slice(0, first.start) + written + text.slice(end);
  }
  if (value === undefined) return text;
  // Below the first table, the line would belong to that table.
  const table = all.find((one) => one.tokens[0]?.text === '[')?.tokens[0]?.start;
  const at = table === undefined ? text.length : table - (indentOf(text, table)?.length ?? 0);
  const newline = text.match(LINE_END)?.[0] ?? '\n';
  const before = text.slice(0, at).replace(/[^\r\n]$/, `$&${newline}`);
  return `${before}${option} = ${written}${newline}${text.slice(at)}`;
}
