import { ident, literal, OWN } from './servers.js';
import type { ImportTask } from './task.js';

export interface ImportedRole {
  readonly name: string;
  readonly attributes: string;
  readonly canLogin: boolean;
  readonly isSuperuser: boolean;
  readonly hash: string | undefined;
  /** `used`: it has objects or privileges in another database of the cluster, so pgcm leaves it as it is. */
  readonly inCluster: 'no' | 'unused' | 'used';
  readonly hasOtherHash: boolean;
}

const flag = (column: string, word: string): string =>
  `CASE WHEN ${column} THEN '${word}' ELSE 'NO${word}' END`;

const ROLES = `
  SELECT rolname AS name, rolcanlogin AND rolname <> current_user AS "canLogin", rolsuper AS "isSuperuser",
    concat_ws(' ', ${flag('rolinherit', 'INHERIT')}, ${flag('rolcreatedb', 'CREATEDB')}, ${flag('rolcreaterole', 'CREATEROLE')},
      ${flag('rolbypassrls', 'BYPASSRLS')}, 'CONNECTION LIMIT ' || rolconnlimit, 'VALID UNTIL ' || quote_literal(rolvaliduntil)) AS attributes
  FROM pg_roles WHERE rolname !~ '^pg_' ORDER BY 1`;

const EXISTING = `
  SELECT rolname AS name, rolpassword AS hash, rolsuper OR rolreplication OR rolname ~ '^pgcm' AS "isReserved",
    EXISTS (SELECT FROM pg_shdepend JOIN pg_database d ON d.oid = dbid
            WHERE (refobjid = a.oid OR refobjid IN (SELECT roleid FROM pg_auth_members WHERE member = a.oid))
              AND datname <> ALL ($1)) AS "isUsed"
  FROM pg_authid a`;

interface Existing {
  readonly name: string;
  readonly hash: string | null;
  readonly isReserved: boolean;
  readonly isUsed: boolean;
}

/** The roles of the source, without those whose names the cluster needs for itself. */
export async function rolesOf(
  { source, cluster, access }: ImportTask,
  databases: readonly string[],
): Promise<readonly ImportedRole[]> {
  const [first = ''] = databases;
  const shown = (await source.value<boolean>(first, `SELECT has_table_privilege('pg_authid', 'SELECT')`))
    ? await source.list<[string, string]>(
        first,
        `SELECT ARRAY[rolname::text, rolpassword] FROM pg_authid WHERE rolpassword LIKE 'SCRAM%'`,
      )
    : [];
  const hashes = new Map([...access.hashes, ...shown]);
  const existing = new Map(
    (await cluster.rows<Existing>('postgres', EXISTING, databases)).map((one) => [one.name, one]),
  );
  return (await source.rows<ImportedRole>(first, ROLES)).flatMap((role): readonly ImportedRole[] => {
    const [found, hash] = [existing.get(role.name), role.canLogin ? hashes.get(role.name) : undefined];
    if (found?.isReserved === true || role.name === OWN) return [];
    const inCluster = found === undefined ? 'no' : found.isUsed ? 'used' : 'unused';
    return [
      {
        ...role,
        hash,
        inCluster,
        hasOtherHash: found !== undefined && hash !== undefined && hash !== found.hash,
      },
    ];
  });
}

/** No role becomes a superuser, or gets the files of the cluster's hosts. */
export async function copyRoles(task: ImportTask, databases: readonly string[]): Promise<void> {
  const [{ source, cluster }, [first = '']] = [task, databases];
  const all = await rolesOf(task, databases);
  const roles = all.filter(({ inCluster }) => inCluster !== 'used');
  const names = roles.map(({ name }) => name);
  const predefined = await cluster.list(
    'postgres',
    `SELECT rolname FROM pg_roles WHERE rolname ~ '^pg_' AND rolname !~ '_server_'`,
  );
  const options =
    (await source.version(first)) >= 16
      ? `'WITH ADMIN ' || bool_or(admin_option) || ', INHERIT ' || bool_or(inherit_option) || ', SET ' || bool_or(set_option)`
      : `CASE WHEN bool_or(admin_option) THEN 'WITH ADMIN OPTION' END`;
  const grants = await source.list(
    first,
    `SELECT format('GRANT %s TO %s %s', roleid::regrole, member::regrole, ${options}) FROM pg_auth_members
     WHERE pg_get_userbyid(member) = ANY ($1) AND pg_get_userbyid(roleid) = ANY ($2) GROUP BY roleid, member`,
    names,
    [...all.map(({ name }) => name), ...predefined],
  );
  const statements = roles.map(
    ({ name, attributes, canLogin, hash, inCluster }) =>
      `${inCluster === 'no' ? 'CREATE' : 'ALTER'} ROLE ${ident(name)} ${attributes} ${canLogin ? 'LOGIN' : ''}
       ${hash === undefined ? '' : `PASSWORD ${literal(hash)}`}`,
  );
  if (!(await cluster.has('postgres', `pg_roles WHERE rolname = '${OWN}'`)))
    // The cluster's own limit is meant for standbys, and is too short for a subscriber.
    statements.push(`CREATE ROLE ${OWN} REPLICATION`, `ALTER ROLE ${OWN} SET wal_sender_timeout = '60s'`);
  await cluster.rows('postgres', [...statements, ...grants].join(';'));
  await copySettings(task, first, names, 'roles');
}

/** These are stored as lists of quoted names, and each item needs quotes of its own. */
const LISTS = /^(search_path|temp_tablespaces|(local|session)_preload_libraries)$/;

/** Copies what ALTER ROLE has set for all databases, or what is set for this one. */
export async function copySettings(
  { source, cluster }: ImportTask,
  database: string,
  roles: readonly string[],
  of: 'roles' | 'database',
): Promise<void> {
  const found = await source.rows<{ role: string | null; setting: string }>(
    database,
    `SELECT rolname AS role, unnest(setconfig) AS setting FROM pg_db_role_setting
     LEFT JOIN pg_roles r ON r.oid = setrole LEFT JOIN pg_database d ON d.oid = setdatabase
     WHERE ${of === 'roles' ? 'setdatabase = 0 AND rolname = ANY ($1)' : 'datname = current_database() AND (setrole = 0 OR rolname = ANY ($1))'}`,
    roles,
  );
  for (const { role, setting } of found) {
    const [, name = '', value = ''] = /^([^=]*)=(.*)$/s.exec(setting) ?? [];
    const items = LISTS.test(name)
      ? [...value.matchAll(/"((?:[^"]|"")*)"|[^,\s]+/g)].map(
          ([plain, quoted]) => quoted?.replaceAll('""', '"') ?? plain,
        )
      : [value];
    const scope = [
      role !== null && `ROLE ${ident(role)}`,
      of === 'database' && `DATABASE ${ident(database)}`,
    ];
    await cluster.rows(
      'postgres',
      `ALTER ${scope.filter(Boolean).join(' IN ')} SET ${ident(name)} = ${items.map(literal).join() || "''"}`,
    );
  }
}
