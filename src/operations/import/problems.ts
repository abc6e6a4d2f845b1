import type { ImportServer } from './servers.js';
import { some, ident } from './servers.js';
import { oneLine } from '../../domain/one-line.js';

/** An obstacle or a note of `pgcm import check`. */
export interface ImportProblem {
  /** What is wrong, and the remedy. */
  readonly text: string;
  /** By its name in the cluster. Undefined if the problem concerns the whole server. */
  readonly database?: string;
  /** The remedy as SQL for the source. */
  readonly statements?: readonly string[];
}

/** One problem for all the names, if there are any. */
export const about = (names: readonly string[], text: string, remedy: string): readonly ImportProblem[] =>
  names.length === 0 ? [] : [{ text: `${text}: ${some(names)}. ${remedy}` }];

export const describeProblem = ({ text, database }: ImportProblem): string =>
  database === undefined ? text : `database ${database}: ${text}`;

/** The script is a part of the operation's record in etcd. */
const MAX_SCRIPT_BYTES = 100_000;

/** The lines of a script for psql. A problem that no statement cures is only a comment. */
export function remedyScript(problems: readonly ImportProblem[], source: ImportServer): readonly string[] {
  const lines = [
    `-- Read this, and then run it with psql on ${source.title}, as an administrator.`,
    String.raw`\set ON_ERROR_STOP on`,
  ];
  let connected: string | undefined;
  for (const problem of problems) {
    const { database = connected } = problem;
    // A name with a control character must not reach a terminal.
    const statements = [...new Set(problem.statements)].filter((statement) => !/\p{Cc}/u.test(statement));
    lines.push('', `-- ${statements.length === 0 ? 'BY HAND: ' : ''}${oneLine(describeProblem(problem))}`);
    if (statements.length > 0 && database !== undefined && database !== connected) {
      // While a statement waits for a lock, the application waits behind it.
      lines.push(`\\connect ${ident(source.nameOf(database))}`, `SET lock_timeout = '3s';`);
      connected = database;
    }
    lines.push(...statements.map((statement) => `${statement};`));
  }
  let bytes = 0;
  const fitting = lines.filter(
    (line) => (bytes += Buffer.byteLength(JSON.stringify(line))) <= MAX_SCRIPT_BYTES,
  );
  return fitting.length === lines.length
    ? lines
    : [...fitting, '', '-- There is more. Repeat the check after this part.'];
}
