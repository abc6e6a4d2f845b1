import { oneLine } from '../../domain/one-line.js';
import type { Omission, Returned } from '../../operations/get-back/job.js';
import { shellWord } from '../../util/text/shell-word.js';

/** Words the result of `pgcm restore --database`. */

export const rowCount = (rows: number): string =>
  `${rows.toLocaleString('en')} ${rows === 1 ? 'row' : 'rows'}`;

/** Only the first line of a statement is indented: a further one may be inside a name or a text. */
export const script = (statements: readonly string[]): string =>
  statements.map((sql) => `    ${sql};\n`).join('');

const SENTENCES: Readonly<Record<Omission['code'], (object: string) => string>> = {
  dependent: (object) => `The ${object} was lost too, and is not restored.`,
  view: (object) =>
    `The view ${object} was lost too. To get it back, run the command with: --table ${shellWord(object)}`,
  unfinished: (object) => `This is not complete: ${object}.`,
  'follows-old': (object) => `After the swap, the ${object} still refers to the replaced table.`,
  'in-swap': (object) => `The ${object} needs a copy, so only the swap adds it.`,
  leaves: (object) => `The copy has no ${object}. The swap sets it aside with its parent, and with its rows.`,
  stays: (object) => `After the swap, the ${object} stays with the replaced database.`,
  rights: (object) =>
    `The rights on ${object} have changed since. The swap gives the copy today's owner, privileges and row security.`,
  'past-rights': (object) =>
    `${object} has today's owner and database privileges. The owners, privileges and policies of its tables and other objects are those of the past, so repeat each REVOKE and GRANT since.`,
  trigger: (object) => `The trigger ${object} was added, changed or dropped since. The swap undoes that.`,
  added: (object) => `The ${object} was dropped since. The tables need it, so it exists again.`,
  refreshed: (object) =>
    `The materialized view ${object} was refreshed, and may show today's data: it reads more than was restored.`,
  unlogged: (object) => `${object} is unlogged, so no backup has its rows.`,
  role: (object) =>
    `The role ${object} was dropped since. It exists again, without a login and without memberships.`,
  tablespace: (object) =>
    `The tablespace ${object} was dropped since. Its objects are in that of the database.`,
  subscription: (object) => `The subscription ${object} is not restored, because it would skip changes.`,
};

export const describeOmission = ({ code, object, why }: Omission): string =>
  oneLine(SENTENCES[code](object) + (why === undefined ? '' : ` ${why}.`));

export function summaryOf({ database, tables, rows }: Returned, wanted: string, target: string): string {
  const what =
    tables.length === 0
      ? `the database ${wanted}${database === wanted ? '' : `, under the name ${database},`}`
      : tables
          .map(({ name, restoredAs }) => (name === restoredAs ? name : `${name} (as ${restoredAs})`))
          .join(', ');
  return oneLine(`restored ${what} as of ${target}, and compared ${rowCount(rows)}`);
}

export function detailsOf({ database, tables, omissions, swap }: Returned): string {
  const notes = omissions.map(
    (one) => `- ${describeOmission(one)}${one.statements ? ` To add it:\n${script(one.statements)}` : '\n'}`,
  );
  const how =
    tables.length === 0
      ? 'The name is taken, so only superusers can use the copy. To swap the two, which disconnects the clients of that database, run in "pgcm psql":'
      : `A name is taken, so the copy is in another schema. A swap sets the present table aside, with all that was written since, until you drop it. To swap the two, run in "pgcm psql ${shellWord(database)}":`;
  return (
    (notes.length === 0 ? '' : `\nNot as it was:\n${notes.join('')}`) +
    (swap.length === 0 ? '' : `\n${how}\n${script(swap)}`)
  );
}
