/**
 * An error of PostgreSQL can quote a user's data, in any language and without quotation marks. So pgcm marks the whole
 * text where it arrives, unless it is known to quote only names. Only database hosts get to see a marked text.
 */

export const HIDDEN_TEXT = '(hidden because it may quote data: a database host shows or logs it)';

/** A text that was cut short lacks the closing mark. */
const MARKED = /‹([^›]*)›?/g;

export const marked = (text: string): string => `‹${text.replace(/[‹›]/g, "'")}›`;

/** Replaces each marked text, marks included. */
export const replaceMarked = (text: string, by: (inner: string, offset: number) => string): string =>
  text.replace(MARKED, (_, inner: string, offset: number) => by(inner, offset));

/** The fields of an error or a notice in PostgreSQL's protocol. Only `message` and `where` are translated. */
export interface ServerMessage {
  readonly message: string;
  /** The SQLSTATE. */
  readonly code?: string | undefined;
  /** Set if it has happened in a function or in COPY. */
  readonly where?: string | undefined;
  /** The function in PostgreSQL's source. */
  readonly routine?: string | undefined;
}

/** The states of connections, transactions, resources, files and the server itself. */
const OF_THE_SERVER = /^(08|25|28|3D|40|5[34578]|F0|XX00[12])/;

/** These quote names, but a function or COPY can make a name of a value. A syntax error quotes the statement. */
const OF_NAMES = /^(0[01A]|2[3B]|3F|42(?!601)|XX)/;

/** Code in a procedural language chooses its SQLSTATE freely. */
const RAISED = /^(exec_stmt_|pl|_pl)/i;

export function textOfServer({ message, code = '', where = '', routine = '' }: ServerMessage): string {
  const isPlain = OF_THE_SERVER.test(code) || (OF_NAMES.test(code) && where === '');
  return isPlain && !RAISED.test(routine) ? message : marked(message);
}
