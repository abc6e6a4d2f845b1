import { isIP } from 'node:net';
import type { AccessRule } from '../../domain/checks/checkup.js';
import { netmaskOf } from '../net/networks.js';

/** A rule as it was typed. PostgreSQL validates it later, so a wrong one only has to do no harm here. */
export interface TypedRule extends AccessRule {
  readonly text: string;
  /** The fields up to the method, with their quotes. The options are left out, because they can have a password. */
  readonly fields: readonly string[];
  /** Where the method begins in `text`. */
  readonly methodAt: number;
}

/** No name has this character. It marks a name that only looks like a keyword, as `"all"` does. */
const LITERAL = '\0';

const KEYWORD = /^(all|sameuser|samerole|samegroup|replication)$|^[+@]/;

/** The entry of a rule's list that stands for exactly this name. */
export const literal = (name: string): string =>
  KEYWORD.test(name) || name.startsWith('/') ? LITERAL + name : name;

/** The reverse of `literal`. */
export const nameOf = (entry: string): string => (entry.startsWith(LITERAL) ? entry.slice(1) : entry);

/** A field of pg_hba.conf ends at a blank that is outside of quotes, and does not follow a comma. */
const FIELD = /(?:"[^"]*"|,\s*|[^\s",#])+|#.*/g;

const unquoted = (text: string): string =>
  text.replace(/"((?:[^"]|"")*)"/g, (_all, inner: string) => inner.replaceAll('""', '"'));

/** Quotes make a keyword a name. They leave a pattern a pattern. */
function entriesIn(field: string): readonly string[] {
  return (field.match(/(?:"[^"]*"|[^\s",])+/g) ?? []).map((entry) => {
    const name = unquoted(entry);
    return entry.startsWith('"') && KEYWORD.test(name) ? literal(name) : name;
  });
}

/** Long lists are read again for each service in them. */
const recent = new Map<string, TypedRule>();
const MOST_RECENT = 20_000;

/** A rule with `clientcert` gets the method `cert`, because a password does not satisfy it. */
export function readRule(text: string): TypedRule {
  if (recent.size > MOST_RECENT) recent.clear();
  return recent.getOrInsertComputed(text, parsed);
}

function parsed(text: string): TypedRule {
  const found = [...text.matchAll(FIELD)].filter(([field]) => !field.startsWith('#'));
  const [type = '', databases = '', users = '', ...rest] = found.map(([field]) => field);
  const [address = '', bits] = type === 'local' ? [] : unquoted(rest.shift() ?? '').split('/');
  const mask = isIP(address) !== 0 && bits === undefined ? unquoted(rest.shift() ?? '') : '';
  const [method = '', ...options] = rest.map(unquoted);
  const fields = found.slice(0, found.length - options.length);
  return {
    text,
    fields: fields.map(([field]) => field),
    methodAt: fields.at(-1)?.index ?? 0,
    type,
    databases: entriesIn(databases),
    users: entriesIn(users),
    address,
    netmask: isIP(address) !== 0 && /^\d+$/.test(bits ?? '') ? netmaskOf(address, Number(bits)) : mask,
    method: methodOf(method, options),
  };
}

export const methodOf = (method: string, options: readonly string[]): string =>
  method !== 'reject' && options.some((one) => one.startsWith('clientcert=')) ? 'cert' : method;

export const shown = ({ fields }: TypedRule): string => fields.join(' ');

/** pg_hba_file_rules drops the quotes that make a keyword a name. This restores them from the start of the rule's line. */
export function withQuotes<Rule extends AccessRule>(rule: Rule, line: string): Rule {
  const typed = parsed(line);
  const restored = (entries: readonly string[], asTyped: readonly string[]): readonly string[] =>
    entries.map((one) => (asTyped.includes(LITERAL + one) && !asTyped.includes(one) ? LITERAL + one : one));
  return {
    ...rule,
    databases: restored(rule.databases, typed.databases),
    users: restored(rule.users, typed.users),
  };
}
