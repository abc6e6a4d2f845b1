import { oneLine } from '../one-line.js';

/** Statements and rows are the data of users. Application hosts can read etcd, so no stored text may have them. */

export const HIDDEN_STATEMENT = '(the statement is hidden)';

/** Quotes a statement, so that `withoutStatements` finds its end. */
export const quoteStatement = (statement: string): string =>
  statement === '' ? HIDDEN_STATEMENT : JSON.stringify(oneLine(statement));

/**
 * See `describeTransaction`. Earlier releases did not quote the statement, and a long text may be cut off. Then the rest
 * of the text goes too. Release 218ece8e has no "had".
 */
const OF_TRANSACTION =
  /(has (?:had )?a transaction open for [^:]{0,80}: )(?:\(the statement is hidden\)|"(?:[^"\\]|\\.)*"(?=[:;.)]|$)|.*)/gs;

/** After these words, PostgreSQL and its tools quote a statement or a value. Nothing marks its end. */
const OF_POSTGRES =
  /(\b(?:process was running|STATEMENT|LOG: +statement|QUERY|[Qq]uery was|Command was|LINE \d+): ).*/s;
const VALUE =
  /(\binvalid input (?:syntax|value) for [^:]{0,200}: |\bout of range: (?=")|\bvalue (?="[^"]*" is out of range)|\bKey (?=\(.*\)=\()|\bFailing row contains ).*/s;

export function withoutStatements(text: string): string {
  return text
    .replace(OF_TRANSACTION, `$1${HIDDEN_STATEMENT}`)
    .replace(OF_POSTGRES, `$1${HIDDEN_STATEMENT}`)
    .replace(VALUE, '$1(the value is hidden)');
}
