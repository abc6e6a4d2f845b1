/** Reads the string that PL/pgSQL's EXECUTE runs, if data can enter it only as a quoted name or a quoted literal. */
import type { LexedStatement } from './lexer.js';

/** Stands for a name that is known only when the code runs. */
export const ANY_NAME = '\x01';
/** Follows a literal of that kind. Its escape makes the value unreadable. */
const ANY_VALUE = "E'\\\\'\x02";

const TERM =
  /^ ?(?:'(\d+)'|(?:pg_catalog\.)?(?:format ?\( ?'(\d+)' ?(?=[,)])|quote_(ident|literal|nullable) ?\())/;

/* oxlint-disable no-control-regex */
export const holesIn = (text: string): number => text.match(/[\x01\x02]/g)?.length ?? 0;

const NAME = String.raw`[\w$"\x01]+(?:\.[\w$"\x01]+)?`;
const RELATION_WITH_LIST = new RegExp(
  String.raw`(?:\b(?:into|table|exists|references)|^create (?:unique )?index [^(]*?\bon) ${NAME}`,
  'g',
);
const RELATION = new RegExp(
  String.raw`\b(?:from|join|update|only|of|truncate|view|like) ${NAME}(?![\w$"\x01.]| ?\()`,
  'g',
);
const COMMAND =
  /^(?:select|insert|update|delete|merge|with|truncate|create|alter|drop|lock|analyze|refresh|notify|comment|grant|revoke) /;
/** A name that is called, or follows a dot, may be that of a function. */
const MAYBE_FUNCTION = /\x01[\w$"]* ?\(|\. ?[\w$"]*\x01/;
const FIELD_OF_ROW = /(?:\(\$1\)|\$1)\.\x01(?![\w$"\x01]| ?[(.])/g;
/* oxlint-enable no-control-regex */

/** @returns undefined if the expression at the start of `code` can yield any text */
export function templateOf(code: string, literals: LexedStatement['literals']): string | undefined {
  let sql = '';
  for (let rest = code; ;) {
    const [term = '', plain, format, quoted] = TERM.exec(rest) ?? [];
    const hole = (kind: string): string => (/^i/i.test(kind) ? ANY_NAME : ANY_VALUE);
    const text = quoted === undefined ? literals[Number(plain ?? format)] : hole(quoted);
    const SPECIFIER = /%(?:%|(?:\d+\$)?([IL]))/g;
    if (text === undefined || (format !== undefined && text.replace(SPECIFIER, '').includes('%')))
      return undefined;
    sql +=
      format === undefined ? text : text.replace(SPECIFIER, (_, kind?: string) => (kind ? hole(kind) : '%'));
    let end = term.length;
    for (let depth = plain === undefined ? 1 : 0; depth > 0 && end < rest.length; end += 1)
      depth += rest[end] === '(' ? 1 : rest[end] === ')' ? -1 : 0;
    const [joint] = /^ ?(?:\|\||$|(?:into|using|loop)\b)/.exec(rest.slice(end)) ?? [];
    if (joint?.endsWith('|') !== true) return joint === undefined ? undefined : sql;
    rest = rest.slice(end + joint.length);
  }
}

/**
 * Whether each unknown name in a statement of a template is that of a relation or a column.
 * @param hasRow whether $1 is a trigger's row
 */
export function namesOnlyData(code: string, hasRow: boolean): boolean {
  if (!code.includes(ANY_NAME)) return true;
  const rest = code.replace(RELATION_WITH_LIST, '').replace(RELATION, '');
  return COMMAND.test(code) && !MAYBE_FUNCTION.test(hasRow ? rest.replace(FIELD_OF_ROW, '') : rest);
}
