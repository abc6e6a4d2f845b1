import { HIDDEN_TEXT, marked, replaceMarked } from '../../domain/checks/server-text.js';
import { HIDDEN_STATEMENT } from '../../domain/checks/statements.js';
import { isSealed } from '../../domain/operations/spec-secrets.js';

/** Finds the data of users in texts that no type describes. */

/**
 * For stored records, and for errors, which have no `publicText`. Stored texts may lack the quotes or the "had", and a
 * long text may be cut off. Then the rest of the text goes too.
 */
const OF_TRANSACTION =
  /(has (?:had )?a transaction open for [^:]{0,80}: )(?:\(the statement is hidden\)|"(?:[^"\\]|\\.)*"(?=[:;.)]|$)|.*)/gs;

/** Matches one of these beginnings, and all that follows. PostgreSQL does not mark the end of what it quotes. */
const restAfter = (...beginnings: readonly RegExp[]): RegExp =>
  new RegExp(`(\\b(?:${beginnings.map(({ source }) => source).join('|')})).*`, 's');

/** After these words, PostgreSQL and its tools quote a statement. */
const OF_POSTGRES = restAfter(
  /(?:process was running|STATEMENT|QUERY|[Qq]uery was|Command was|LINE \d+): /,
  /LOG: +(?:duration: [\d.]+ ms +)?(?:statement|(?:execute|parse|bind) [^:]{0,100}): /,
  /SQL (?:statement|expression) (?=")/,
);

/** After these, they quote a value. This covers the output of programs, which nobody has marked. */
const VALUE = restAfter(
  /(?:invalid input (?:syntax|value) for [^:]{0,200}|malformed \w+ literal): /,
  /out of range: (?=")/,
  /(?:value|Token|time zone) (?="[^"]*" (?:is out of range|is invalid|not recognized))/,
  /Key (?=\(.*\)=\()/,
  /[Ff]ailing row contains /,
  /(?:COPY [^,]{1,200}|JSON data), line \d+(?:, column [^:]{1,100})?: /,
  /[Pp]arameters: (?=\$1 = )/,
);

/** Also removes the marked texts of PostgreSQL, unless they are encrypted. */
export function withoutStatements(text: string): string {
  return replaceMarked(text, (inner) => (isSealed(inner) ? marked(inner) : HIDDEN_TEXT))
    .replace(OF_TRANSACTION, `$1${HIDDEN_STATEMENT}`)
    .replace(OF_POSTGRES, `$1${HIDDEN_STATEMENT}`)
    .replace(VALUE, '$1(the value is hidden)');
}

/** A log has no SQLSTATE, so only these English messages count as harmless. */
const LOGGED_WITH_NAMES =
  /^(duplicate key value violates|new row (for relation|violates)|null value in column|logical replication |could not |permission denied|terminating |canceling |deadlock detected)|^[\w -]+ "?[\w.]+"?(\([\w ,.[\]]*\))? does not exist$/;

/** For an error in the output of a program, or in the log. @param context its line CONTEXT, if there is one */
export function textOfLog(message: string, context = ''): string {
  return LOGGED_WITH_NAMES.test(message) && !/\bfunction\b|COPY .*, column /i.test(context)
    ? message
    : marked(message);
}
