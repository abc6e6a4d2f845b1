import type { Leftover } from '../../checks/checkup.js';
import { findings } from '../catalogue.js';
import type { Words } from '../word.js';

type Known = Exclude<Leftover['kind'], 'unknown'>;

// prettier-ignore
const LEFT: Readonly<Record<Known, (name: string, parent: string) => readonly [what: string, purpose: string, sql: string]>> = {
  'invalid-index': (name) => [`the invalid index ${name}, which slows writes and serves no query`, 'to remove it (and then create it again if you need it)', `DROP INDEX CONCURRENTLY ${name}`],
  'spare-index': (name) => [`the invalid index ${name} from a REINDEX, which slows writes`, 'to remove it', `DROP INDEX CONCURRENTLY ${name}`],
  'half-detached': (name, parent) => [`the half detached partition ${name}, whose rows queries no longer see`, 'to finish that', `ALTER TABLE ${parent} DETACH PARTITION ${name} FINALIZE`],
  'invalid-database': (name) => [`the half dropped database ${name}`, 'to finish that', `DROP DATABASE ${name}`],
  'disabled-triggers': (name) => [`disabled triggers on ${name}, so its foreign keys are not checked`, 'unless a load still runs, and after a check of its rows', `ALTER TABLE ${name} ENABLE TRIGGER ALL`],
  'repack-trigger': (name) => [`the trigger of pg_repack on ${name}, which copies every change into a table that grows for ever`, 'to remove its triggers and tables', 'DROP EXTENSION pg_repack CASCADE; CREATE EXTENSION pg_repack'],
};

function left({ kind, database, name, parent }: Leftover & { kind: Known }, primary: string): Words {
  const [what, purpose, sql] = LEFT[kind](name.sql || '(hidden)', parent.sql);
  return [
    `interrupted work has left ${what}${kind === 'invalid-database' ? '' : `. It is in the database ${database}`}`,
    name.sql === ''
      ? 'run pgcm status on a database host'
      : `${purpose}, run in the database ${database} on ${primary}: ${sql}`,
  ];
}

export const ofLeftovers = findings({ 'left-behind': { 'work-left-behind': left } });
