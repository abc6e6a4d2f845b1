import { oneLine } from '../one-line.js';

/** Statements and rows are the data of users. Application hosts can read etcd, so no stored text may have them. */

export const HIDDEN_STATEMENT = '(the statement is hidden)';

/**
 * The SQL of a user's session. It is not a string, so the compiler refuses it for a text field of a record or a gRPC
 * message. As a value of a problem, it is left out of the `publicText`.
 */
export class Statement {
  /** Empty if the statement is hidden or unknown. */
  readonly sql: string;

  constructor(sql: string) {
    this.sql = sql;
  }

  /** For a sentence. The quotes let `withoutStatements` find the end. */
  get text(): string {
    return this.sql === '' ? HIDDEN_STATEMENT : JSON.stringify(oneLine(this.sql));
  }

  get publicText(): string {
    return HIDDEN_STATEMENT;
  }

  /** Keeps the SQL out of logs and pages that serialise a whole object. */
  toJSON(): string {
    return HIDDEN_STATEMENT;
  }
}

export const quoteStatement = ({ text }: Statement): string => text;
