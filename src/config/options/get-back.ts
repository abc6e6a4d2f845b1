import { list, text } from '../kinds.js';
import { byCommand, option, optionalPath, optionalText, toggle } from './declare.js';

/** Splits at the commas outside of quotes. */
const splitNames = (names: string): string[] =>
  (names.match(/(?:"[^"]*"|[^,])+/g) ?? []).map((name) => name.trim());

/** The options that bring tables or a database back into the running cluster. */
export const getBackOptions = {
  database: optionalText('NAME', {
    commands: ['restore', 'salvage'],
    ...byCommand({
      restore:
        'Brings only this database back, or with --table some of its tables. It overwrites nothing. It counts only as a flag.',
      salvage: 'The database with the tables to save.',
    }),
  }),
  table: option({
    kind: list(text({ empty: 'refused' }, 'TABLE'), { empty: 'allowed', split: splitNames }),
    default: [],
    commands: ['restore', 'salvage'],
    explain:
      'A table of that database, such as orders or sales.orders, with its partitions and children. It counts only as a flag.',
  }),
  'list-drops': toggle({
    commands: ['restore'],
    explain: 'Lists the recent DROPs and TRUNCATEs, each with the value for --to. It counts only as a flag.',
  }),
  'scratch-dir': optionalPath({
    commands: ['restore'],
    explain:
      'With --database: where the old data lies meanwhile. Without it, pgcm takes the place in which it verifies backups.',
  }),
  save: optionalPath({
    commands: ['salvage'],
    explain: 'Writes the rows of the tables to this new file. It counts only as a flag.',
  }),
  load: optionalPath({
    commands: ['salvage'],
    explain:
      'On the primary: puts the tables of such a file into a new schema, and lists the rows that differ. It counts only as a flag.',
  }),
} as const;
