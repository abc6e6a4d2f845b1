import { access, constants } from 'node:fs/promises';
import { join } from 'node:path';
import type { Failure } from '../../../domain/checks/rehearsal.js';
import { sqlState, textOf, type Session } from '../client/connection.js';

/* PostgreSQL loads locales and dictionaries at their first use, so a standby can replay everything without them. */

export type Lack = Pick<Failure, 'lacks' | 'why'>;

/** pg_depend has the collations of columns, indexes, domains and expressions. The login has tried the database's own. */
const COLLATIONS = `
  SELECT format('%s.%I', collnamespace::regnamespace, collname) AS name, collcollate::text AS locale
  FROM pg_collation WHERE NOT pg_is_other_temp_schema(collnamespace) AND oid = ANY (ARRAY(
    SELECT DISTINCT refobjid FROM pg_depend WHERE refclassid = 'pg_collation'::regclass AND deptype <> 'p'))
  ORDER BY 1`;

/** The errors for a missing locale of glibc or ICU, and for a build without ICU. */
const NO_LOCALE: readonly (string | undefined)[] = ['22023', 'XX000', '0A000'];

/** Compares two texts with each collation that this database uses. @returns what has failed */
export async function tryCollations(session: Session): Promise<readonly Lack[]> {
  const failures: Lack[] = [];
  for (const row of await session.query(COLLATIONS)) {
    const [name, locale] = [textOf(row['name']), textOf(row['locale'])];
    await session.query(`SELECT 'a' < 'b' COLLATE ${name}`).catch((error: unknown) => {
      if (sqlState(error) === undefined) throw error;
      // Another error proves nothing: the collation may just have been dropped.
      if (NO_LOCALE.includes(sqlState(error)))
        failures.push({ lacks: name, why: `the collation ${name} cannot load its locale ${locale}`.trim() });
    });
  }
  return failures;
}

const DICTIONARIES = `
  SELECT tmplname::text AS template, dictinitoption AS options
  FROM pg_ts_dict d JOIN pg_ts_template t ON t.oid = dicttemplate WHERE d.oid >= 16384`;

/** The options of PostgreSQL's own templates that name a file, and the extension of that file. */
const EXTENSIONS: ReadonlyMap<string, string> = new Map([
  ['simple stopwords', 'stop'],
  ['snowball stopwords', 'stop'],
  ['ispell stopwords', 'stop'],
  ['ispell dictfile', 'dict'],
  ['ispell afffile', 'affix'],
  ['synonym synonyms', 'syn'],
  ['thesaurus dictfile', 'ths'],
  ['unaccent rules', 'rules'],
  ['xsyn_template rules', 'rules'],
]);

/**
 * Looks for the files of this database's text search dictionaries. To load a large one in each round would cost too much.
 * @param shared PostgreSQL's SHAREDIR
 * @returns what has failed
 */
export async function tryDictionaries(session: Session, shared: string): Promise<readonly Lack[]> {
  const files = (await session.query(DICTIONARIES)).flatMap(({ template, options }) =>
    [...textOf(options).matchAll(/(\w+) = '?(\w+)/g)].flatMap(([, option = '', name = '']) => {
      const extension = EXTENSIONS.get(`${textOf(template)} ${option}`);
      return extension === undefined ? [] : `tsearch_data/${name}.${extension}`;
    }),
  );
  const failures: Lack[] = [];
  for (const file of new Set(files.sort())) {
    await access(join(shared, file), constants.R_OK).catch(() =>
      failures.push({ lacks: file, why: `the dictionary file ${file} is missing or unreadable` }),
    );
  }
  return failures;
}
