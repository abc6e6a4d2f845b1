import { oneLine } from '../domain/one-line.js';
import type { PageView } from './view.js';
import { withoutStatements } from '../util/text/postgres-texts.js';

const LONGEST_TEXT = 2_000;

/** Errors of PostgreSQL can quote a setting or a command, such as `primary_conninfo` or `archive_command`. */
const SECRETS: readonly (readonly [RegExp, string])[] = [
  [
    /((?:password|passphrase|secret|token|[_-]key)[\w-]{0,40} ?= ?)(?:'+[^']*'*|"[^"]*"?|\S+)/gi,
    '$1(hidden)',
  ],
  [/(\bpassword )E?'.*/gi, '$1(hidden)'],
  [/(:\/\/[^\s/:@]*:)\S*@/g, '$1(hidden)@'],
];

/** These characters reorder the text around them, so one name could pose as another. */
const DIRECTION_MARKS = /[\u202a-\u202e\u2066-\u2069]/g;

/** A view as JSON. Treats every text in it alike, so that a new field cannot be forgotten. */
export function viewText(view: PageView): string {
  return JSON.stringify(view, (_, value: unknown) => (typeof value === 'string' ? concealed(value) : value));
}

/** One line without statements and passwords. */
export function concealed(text: string): string {
  const line = oneLine(withoutStatements(text).slice(0, 2 * LONGEST_TEXT)).replace(DIRECTION_MARKS, '');
  const hidden = SECRETS.reduce((rest, [pattern, by]) => rest.replace(pattern, by), line);
  return hidden.length > LONGEST_TEXT ? `${hidden.slice(0, LONGEST_TEXT)}…` : hidden;
}
