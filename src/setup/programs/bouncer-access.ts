import { access, constants } from 'node:fs/promises';
import { dirname, resolve } from 'node:path';
import type { BouncerAccess } from '../../domain/routing/bouncer-access.js';
import { settingsOf, withSettings } from '../../adapters/pgbouncer/endpoints/derive.js';
import { LARGE_FILE, readUserBytes } from '../../util/files/user-file.js';
import { places } from '../places.js';

/** Carries PgBouncer's restrictions from a cluster to the one that is restored from its backups. */

/** As in PgBouncer. */
const DEEPEST_INCLUDE = 10;

/** @returns undefined if this host has no such file, or the file has no restrictions */
export async function readBouncerAccess(
  template: string,
  signal: AbortSignal,
): Promise<BouncerAccess | undefined> {
  const settings = settingsOf(await withIncludes(template, signal));
  const {
    auth_type: type = '',
    auth_hba_file: file = '',
    client_tls_sslmode: tls = '',
    listen_addr: addresses = '*',
  } = settings;
  const hasOwnRules = type === 'hba' && file !== '' && file !== places.bouncerRules;
  const found = {
    ...(['hba', 'cert', 'pam', 'ldap'].includes(type) && { authType: type }),
    ...(['require', 'verify-ca', 'verify-full'].includes(tls) && { tlsMode: tls }),
    ...(!addresses.split(',').some((one) => ['*', '0.0.0.0', '::'].includes(one.trim())) && {
      isLocal: true,
    }),
    ...(hasOwnRules && { rules: await withIncludes(resolve(dirname(template), file), signal) }),
  };
  return Object.keys(found).length === 0 ? undefined : found;
}

/** The text of one of PgBouncer's files, with that of the files which it includes. */
export async function withIncludes(path: string, signal: AbortSignal, depth = 0): Promise<string> {
  // In a setup by hand, PgBouncer's files may be closed to this user. PostgreSQL's rules must be saved all the same.
  const isReadable = await access(path, constants.R_OK).then(() => true, () => false); // oxfmt-ignore
  if (depth > DEEPEST_INCLUDE || !isReadable) return '';
  const lines: string[] = [];
  for (const line of (await readUserBytes(path, { limit: LARGE_FILE, signal })).toString().split(/\r?\n/)) {
    const included = /^\s*%include\s+(.*\S)/.exec(line)?.[1];
    lines.push(
      included === undefined ? line : await withIncludes(resolve(dirname(path), included), signal, depth + 1),
    );
  }
  return lines.join('\n');
}

export function withBouncerAccess(
  template: string,
  { authType, tlsMode, isLocal, rules }: BouncerAccess,
): string {
  const settings = {
    ...(authType !== undefined && { auth_type: authType }),
    ...(authType === 'hba' && {
      auth_hba_file: rules === undefined ? places.bouncerRules : places.siteBouncerRules,
    }),
    ...(tlsMode !== undefined && { client_tls_sslmode: tlsMode }),
    ...(isLocal === true && { listen_addr: 'localhost' }),
  };
  return withSettings(template, settings);
}
