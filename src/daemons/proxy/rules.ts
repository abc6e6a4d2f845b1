import { readFile } from 'node:fs/promises';
import type { ConfigOf } from '../../config/options.js';
import { aliasesIn, bouncerRules, ownInterfaces, parseSiteRules } from '../../adapters/pgbouncer/hba.js';
import { textOf, type Session } from '../../adapters/postgres/client/connection.js';
import { writeConfigFile } from '../../adapters/templates/replace-file.js';

/** Copies the rules of the primary's pg_hba.conf to PgBouncer's auth_hba_file. */
export async function copyRules(
  config: Pick<ConfigOf<'proxy'>, 'pgbouncer-hba-file' | 'pgbouncer-config-template-file'>,
  primary: Session,
  signal: AbortSignal,
): Promise<'written' | 'unchanged'> {
  const [row] = await primary.query('SELECT pgcm.client_rules() AS rules');
  // The template also has the databases that pgbouncer.ini lacks at the moment, such as those of the standbys.
  const template = await readFile(config['pgbouncer-config-template-file'], { encoding: 'utf8', signal });
  const around = { aliases: aliasesIn(template), interfaces: ownInterfaces() };
  const text = bouncerRules(parseSiteRules(textOf(row?.['rules'])), around);
  return writeConfigFile(config['pgbouncer-hba-file'], text, signal);
}
