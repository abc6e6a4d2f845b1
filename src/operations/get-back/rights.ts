import { escapeIdentifier as ident } from 'pg';
import type { TransferSession } from '../../adapters/postgres/transfer/session.js';
import { PgcmError } from '../../domain/errors.js';
import { ACCEPT_FUNCTIONS, exposedFunctions } from '../import/confinement/exposure.js';
import type { Omission } from './job.js';
import type { ObjectName } from './objects.js';

/** Roles, privileges, and the code that would get too many of them. */

/** Creates the roles that the cluster lacks. They have no login, no attribute and no membership. */
export async function reviveRoles(
  cluster: TransferSession,
  roles: readonly string[],
): Promise<readonly Omission[]> {
  const missing = await cluster.list(
    'SELECT DISTINCT name FROM unnest($1::text[]) name WHERE name NOT IN (SELECT rolname FROM pg_roles) ORDER BY 1',
    roles,
  );
  for (const role of missing) await cluster.run(`CREATE ROLE ${ident(role)} NOLOGIN`);
  return missing.map((object) => ({ code: 'role', object }));
}

const RESETS = `
  WITH made AS (SELECT classid, objid FROM json_to_recordset($1) AS n (type text, names text[], args text[]),
      pg_get_object_address(type, names, args)),
    lists (target, present, initial) AS (
      SELECT 'TABLE ' || oid::regclass, relacl, acldefault(CASE relkind WHEN 'S' THEN 's' ELSE 'r' END::"char", relowner)
      FROM pg_class WHERE (tableoid, oid) IN (TABLE made)
      UNION ALL SELECT 'TYPE ' || oid::regtype, typacl, acldefault('T', typowner) FROM pg_type WHERE (tableoid, oid) IN (TABLE made)
      UNION ALL SELECT 'ROUTINE ' || oid::regprocedure, proacl, acldefault('f', proowner) FROM pg_proc WHERE (tableoid, oid) IN (TABLE made)
      UNION ALL SELECT 'SCHEMA ' || oid::regnamespace, nspacl, acldefault('n', nspowner) FROM pg_namespace WHERE (tableoid, oid) IN (TABLE made))
  SELECT DISTINCT format(form, target, CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), step
  FROM lists, LATERAL (VALUES (1, 'REVOKE ALL ON %s FROM %s', present), (2, 'GRANT ALL ON %s TO %s', initial)) steps (step, form, list),
    aclexplode(nullif(list, '{}'))
  WHERE present IS NOT NULL ORDER BY step`;

/** Takes back what ALTER DEFAULT PRIVILEGES has given to new objects. A dump lists only what differs from PostgreSQL's defaults. */
export async function resetPrivileges(cluster: TransferSession, made: readonly ObjectName[]): Promise<void> {
  await cluster.run((await cluster.list(RESETS, JSON.stringify(made))).join(';'));
}

/** The tables whose parent or child has another owner. Only a superuser can put such a family together. */
export const mixedFamilies = (
  old: TransferSession,
  relations: readonly number[],
): Promise<readonly { readonly oid: number; readonly owner: string }[]> =>
  old.rows(
    `SELECT DISTINCT unnest(ARRAY[p.oid, c.oid]) AS oid, pg_get_userbyid(unnest(ARRAY[p.relowner, c.relowner])) AS owner FROM pg_inherits
     JOIN pg_class p ON p.oid = inhparent JOIN pg_class c ON c.oid = inhrelid WHERE c.oid = ANY ($1) AND p.relowner <> c.relowner`,
    relations,
  );

/**
 * @param privileged the roles whose objects are restored with the rights of a superuser
 * @param oids the objects to look at, or null for all
 * @throws PgcmError `refused` if those call code of an ordinary role
 */
export async function requireNoExposure(
  session: TransferSession,
  privileged: readonly string[],
  oids: readonly number[] | null,
): Promise<void> {
  const query = exposedFunctions('$4::oid[] IS NULL OR id = ANY ($4)');
  const names = await session.list(query, privileged, false, false, oids);
  if (names.length > 0)
    throw new PgcmError(
      'refused',
      `these functions of ordinary roles would run as a superuser: ${names.join(', ')}. They are called by a superuser's table, or by one whose partitions have several owners. ${ACCEPT_FUNCTIONS}`,
    );
}
