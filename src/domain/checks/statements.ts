import { oneLine } from '../one-line.js';
import { isSealed } from '../operations/spec-secrets.js';
import { HIDDEN_TEXT, marked, replaceMarked } from './server-text.js';

/** Statements and rows are the data of users. Application hosts can read etcd, so no stored text may have them. */

export const HIDDEN_STATEMENT = '(the statement is hidden)';

/**
 * The SQL of a user's session. It is not a string, so the compiler refuses it for a text field of a record or a gRPC
 * message. To put it into a sentence, use `quoteStatement`.
 */
export class Statement {
  /** Empty if the statement is hidden or unknown. */
  readonly sql: string;

  constructor(sql: string) {
    this.sql = sql;
  }

  /** Keeps the SQL out of logs and pages that serialise a whole object. */
  toJSON(): string {
    return HIDDEN_STATEMENT;
  }
}

/** Quotes a statement, so that `withoutStatements` finds its end. */
export const quoteStatement = ({ sql }: Statement): string =>
  sql === '' ? HIDDEN_STATEMENT : JSON.stringify(oneLine(sql));

/**
 * See `describeTransaction`. Earlier releases did not quote the statement, and a long text may be cut off. Then the rest
 * of the text goes too. Release 218ece8e has no "had".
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
