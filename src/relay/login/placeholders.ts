/**
 * PgBouncer keeps a client's startup settings to itself. Before the client's first statement, it sends a SET for each
 * tracked setting whose value differs from what the server has reported. So the relay reports a placeholder for those
 * that PostgreSQL does not report. Each login has its own, so the SET names them all, except those that are too long.
 */
import { randomBytes } from 'node:crypto';
import { LoginRefusal } from './refusal.js';

export type LoginSettings = ReadonlyMap<string, string>;

const PLACEHOLDER = /^unset:[\w-]{12}$/;

/** PgBouncer does not quote search_path. Before 1.26, it puts a zero byte for the semicolon after a long one. */
const STATEMENT =
  /SET search_path=(?<path>.*?)[;\0](?=SET [^\s=]+=|RESET |$)|SET (?<name>[^\s=]+)=(?<escaped>E?)'(?<value>(?:[^']|'')*)';|RESET (?<reset>[^\s;]+);/gsy;

/** Every PgBouncer tracks these, and sends nothing while they have their defaults. */
const BUILT_IN = /^(?:DateStyle|client_encoding|TimeZone|standard_conforming_strings|application_name)$/;
const SINCE_1_20 = /^(?:IntervalStyle|default_transaction_read_only|search_path)$/;
/** These mean the same in a SET and in a startup message. */
const PLAIN_PATH = /^(?!default$)[\w$", ]+$/i;

/** In a startup message, these are no settings, and would pass PgBouncer's rules by. */
const NO_SETTING = /^(?:user|database|options|replication|_pq_\..*)$/;

export const isPlaceholder = (value: string): boolean => PLACEHOLDER.test(value);

export interface PassedSettings {
  readonly settings: LoginSettings;
  readonly statements: number;
  readonly refusal: LoginRefusal | undefined;
}

/** One login's report to PgBouncer, and the reading of its answer. */
export class Placeholders {
  /** The long values come first: before 1.26, a message of over 64 bytes must not cross the end of PgBouncer's buffer. */
  readonly report: LoginSettings;
  readonly #tracked: readonly string[];
  readonly #unreported: readonly string[];

  constructor(defaults: LoginSettings, tracked: readonly string[]) {
    const reported = new Set(defaults.keys().map((name) => name.toLowerCase()));
    this.#tracked = tracked;
    this.#unreported = tracked.filter((name) => !reported.has(name.toLowerCase()));
    const placeholder = `unset:${randomBytes(9).toString('base64url')}`;
    const all = [...defaults, ...this.#unreported.map((name) => [name, placeholder] as const)];
    const size = ([name, value]: readonly [string, string]): number => name.length + value.length;
    this.report = new Map(all.sort((one, other) => size(other) - size(one)));
  }

  /** @returns undefined if this first query is the client's own */
  read(sql: string): PassedSettings | undefined {
    const statements = [...sql.matchAll(STATEMENT)];
    const all = new Map(statements.map(({ groups = {} }) => entryOf(groups)));
    const isWhole = statements.reduce((sum, [text]) => sum + text.length, 0) === sql.length;
    const listMark = this.#tracked.at(-1) ?? '';
    const isBouncers = all.values().some((value) => isPlaceholder(value ?? '')) || all.has(listMark);
    if (!isBouncers && !(isWhole && all.size > 0 && all.entries().every((one) => this.#isUsual(...one))))
      return undefined;
    const settings = new Map(
      [...all].flatMap(([name, value]) =>
        value === undefined || isPlaceholder(value) ? [] : [[name, value]],
      ),
    );
    const skipped = all.has(listMark) ? this.#unreported.find((name) => !all.has(name)) : undefined;
    const isReadable = isWhole && !settings.keys().some((name) => NO_SETTING.test(name));
    let refusal: LoginRefusal | undefined;
    if (!isReadable) refusal = new LoginRefusal('22023', 'invalid value for parameter "search_path"');
    else if (skipped !== undefined) {
      const text = `the startup parameter "${skipped}" is too long for PgBouncer, which passes on 125 bytes. Use SET or ALTER ROLE`;
      refusal = new LoginRefusal('54000', text);
    }
    return { settings, statements: statements.length, refusal };
  }

  /** With an older PgBouncer or an earlier list, only the exact form shows that a SET is PgBouncer's. */
  #isUsual(name: string, value: string | undefined): boolean {
    if (value === undefined || (name === 'search_path' && !PLAIN_PATH.test(value))) return false;
    return BUILT_IN.test(name) || (SINCE_1_20.test(name) && this.#tracked.length > 0);
  }
}

function entryOf(groups: Record<string, string | undefined>): [name: string, value: string | undefined] {
  const { path, name, escaped, value = '', reset = '' } = groups;
  if (path !== undefined) return ['search_path', path === "''" ? '""' : path];
  if (name === undefined) return [reset, undefined];
  return [name, value.replace(escaped === 'E' ? /(['\\])\1/g : /(')'/g, '$1')];
}

/** The settings of a query that has exactly the form of PgBouncer's SET. A RESET has no value. */
export function settingsIn(sql: string): ReadonlyMap<string, string | undefined> | undefined {
  const statements = [...sql.matchAll(STATEMENT)];
  const isWhole = statements.reduce((sum, [text]) => sum + text.length, 0) === sql.length;
  return isWhole ? new Map(statements.map(({ groups = {} }) => entryOf(groups))) : undefined;
}
