/** The syntax of pgbouncer.ini, as PgBouncer reads it. For example, it knows no comment after a value. */

export type IniItem = { readonly line: number; readonly text: string } & (
  | { readonly kind: 'heading'; readonly name: string }
  | { readonly kind: 'include'; readonly path: string }
  | { readonly kind: 'entry'; readonly key: string; readonly value: string; readonly isQuoted: boolean }
  | { readonly kind: 'junk' }
);

const HEADING = /^\[([^\]]*)\]/;
const INCLUDE = /^%include[ \t]+([^]*)$/;
const ENTRY = /^(?:"((?:[^"]|"")*)"|'([^']*)'|([\w.*-]*))[ \t]*=[ \t]*([^]*)$/;

/** The blanks of C. String.trim() would also remove others, such as the no-break space. */
const BLANKS = ' \t\v\f\r';

function trimmed(text: string): string {
  let [start, end] = [0, text.length];
  while (start < end && BLANKS.includes(text.charAt(start))) start += 1;
  while (start < end && BLANKS.includes(text.charAt(end - 1))) end -= 1;
  return text.slice(start, end);
}

/** Everything in the file except comments. `line` counts from 1, and `text` is the whole line. */
export function* iniItems(ini: string): Generator<IniItem> {
  for (const [at, text] of ini.split('\n').entries()) {
    const line = at + 1;
    let rest = trimmed(text);
    for (let heading = HEADING.exec(rest); heading !== null; heading = HEADING.exec(rest)) {
      yield { line, text, kind: 'heading', name: heading[1] ?? '' };
      rest = trimmed(rest.slice(heading[0].length));
    }
    if (rest === '' || rest.startsWith(';') || rest.startsWith('#')) continue;
    const [, path] = INCLUDE.exec(rest) ?? [];
    const [, double, single, plain, value] = ENTRY.exec(rest) ?? [];
    const key = plain ?? single ?? double?.replaceAll('""', '"') ?? '';
    if (path !== undefined) yield { line, text, kind: 'include', path };
    else if (value === undefined) yield { line, text, kind: 'junk' };
    else yield { line, text, kind: 'entry', key, value, isQuoted: plain === undefined };
  }
}

/**
 * Splits the value of a database or a user into its `name=value` pairs. Only spaces separate them, and no value may be
 * empty. Returns undefined for a syntax error.
 */
export function parametersOf(text: string): readonly (readonly [name: string, value: string])[] | undefined {
  // PgBouncer skips the character after a closing quote, whatever it is.
  const pair = / *([^ =]+) *= *(?:'((?:[^']|'')+)'(?!')[^]?|([^ '][^ ]*)) */y;
  const pairs: (readonly [string, string])[] = [];
  while (pair.lastIndex < text.length) {
    const [, name, quoted, plain] = pair.exec(text) ?? [];
    if (name === undefined) return undefined;
    pairs.push([name, plain ?? quoted?.replaceAll("''", "'") ?? '']);
  }
  return pairs;
}
