import type { Values } from '../../../domain/operations/spec.js';
import { deciders } from '../../../util/rules/evaluate.js';
import { textOf, type Row } from '../client/connection.js';
import type { ParsedRule } from './check-rules.js';

/** Changes that are valid, but probably not what the administrator wants. */

export const UNITS = 'SELECT lower(name) AS name, unit FROM pg_settings WHERE unit IS NOT NULL';

export const SESSIONS = `
  SELECT usename::text AS role, datname::text AS database, host(client_addr) AS address, ssl::text AS tls
  FROM pg_stat_activity LEFT JOIN pg_stat_ssl USING (pid) WHERE backend_type = 'client backend'`;

/** The values for single roles and databases, which win over the files. */
export const OWN_VALUES = `
  SELECT lower(split_part(line, '=', 1)) AS name, count(*)::int AS places
  FROM pg_db_role_setting, unnest(setconfig) AS line WHERE pg_get_userbyid(setrole) !~ '^pgcm' GROUP BY 1`;

/** @param changed the new values of the settings that change */
export function warningsAbout(
  changed: Values,
  rules: readonly ParsedRule[],
  {
    units,
    sessions,
    own,
  }: { readonly units: readonly Row[]; readonly sessions: readonly Row[]; readonly own: readonly Row[] },
): readonly string[] {
  const bare = units.flatMap(({ name, unit }) => {
    const value = changed[textOf(name)] ?? '';
    const meaning = /^\d/.test(textOf(unit)) ? `${value} times ${textOf(unit)}` : `${value} ${textOf(unit)}`;
    return /^[1-9]\d*$/.test(value) ? `${textOf(name)} = ${value} has no unit, so it means ${meaning}` : [];
  });
  const rejected = sessions.flatMap(({ role, database, address, tls }) => {
    const login = { user: textOf(role), database: textOf(database), address: textOf(address) };
    // The warning is given only if it is certain.
    const possible = deciders(rules, { ...login, usesTls: tls === 'true' });
    return login.address !== '' && possible.every((rule) => rule?.method === 'reject')
      ? `a rule rejects ${login.user}, which is connected to ${login.database} now`
      : [];
  });
  const isReadOnly = /^(on|t(rue)?|y(es)?|1)$/i.test(changed['default_transaction_read_only'] ?? '');
  const isScarce = Number(changed['max_connections']) <= sessions.length;
  return [
    ...bare,
    ...own.flatMap(({ name, places }) =>
      Object.hasOwn(changed, textOf(name))
        ? `ALTER ROLE or ALTER DATABASE overrides ${textOf(name)} in ${Number(places)} place(s). To list them, run in psql: \\drds`
        : [],
    ),
    ...new Set(rejected),
    ...(isReadOnly ? ['with default_transaction_read_only, the writes of clients fail'] : []),
    ...(isScarce ? ['more connections are open now than max_connections would allow'] : []),
  ];
}
