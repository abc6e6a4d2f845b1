import { HOST_ROLE, ORDINARY, PROXY_ROLE } from '../../../domain/cluster/host-logins.js';
import { REVISION_ROW, ROLE_MARK } from '../../../domain/cluster/services.js';
import { isTrustedOwner } from '../../../domain/routing/session-settings.js';

/**
 * SQL for the roles that can become a superuser, or reach all data. `through` is the role that has this power: the role
 * itself, or one of which it is a direct or indirect member.
 */
export const PRIVILEGED_ROLES = `
  WITH RECURSIVE privileged (id, through) AS (
    SELECT oid, oid FROM pg_roles WHERE rolsuper OR rolcreaterole OR rolreplication OR rolname IN (
      'pg_read_all_data', 'pg_write_all_data', 'pg_read_server_files', 'pg_write_server_files', 'pg_execute_server_program')
    UNION SELECT member, through FROM privileged JOIN pg_auth_members ON roleid = id)
  SELECT pg_get_userbyid(id)::text AS name, min(pg_get_userbyid(through)::text) AS through FROM privileged GROUP BY id`;

/** SQL for the number of the last change of a password by `pgcm database`. Null if there was none. */
export const LOGINS_REVISION = `
  SELECT max(substring(description FROM '^${ROLE_MARK}[^,]+, revision ([0-9]{1,9})$')::int) AS revision
  FROM pg_shdescription WHERE classoid = 'pg_authid'::regclass`;

/**
 * The body of pgcm.served_clients(), which filters pgcm.clients() for the host that has logged in. The host's list is
 * the comment of its role: a role cannot change that, and unlike a table it enters no publication. An error, unlike an
 * empty answer, leaves PgBouncer's users as they are.
 */
export const SERVED_CLIENTS = `
  DECLARE
    list jsonb := (SELECT shobj_description(oid, 'pg_authid') FROM pg_authid
                   WHERE rolname = session_user AND rolname ~ '${HOST_ROLE.source}');
  BEGIN
    IF list IS NULL THEN
      RAISE 'the role % belongs to no host of this cluster', session_user USING ERRCODE = 'insufficient_privilege';
    END IF;
    IF NOT (SELECT ${isTrustedOwner('proowner')} FROM pg_proc WHERE oid = 'pgcm.clients()'::regprocedure) THEN
      RAISE 'an ordinary role owns pgcm.clients(). Check its code, and run: ALTER FUNCTION pgcm.clients() OWNER TO %', current_user;
    END IF;
    RETURN QUERY
      SELECT c.name::text, c.secret::text FROM pgcm.clients() AS c
      LEFT JOIN (${PRIVILEGED_ROLES}) AS p ON p.name = c.name::text COLLATE "C"
      WHERE c.name::text COLLATE "C" !~ '${HOST_ROLE.source}|^${PROXY_ROLE}$'
        AND (c.name::text <> '${ORDINARY}' AND list ? c.name::text OR p.name IS NULL AND list ? '${ORDINARY}')
      UNION ALL SELECT '${REVISION_ROW}', revision::text FROM (${LOGINS_REVISION}) AS last WHERE revision IS NOT NULL;
  END`;

/** The names of the roles that a host would serve, if they were not privileged. */
export const PRIVILEGED_CLIENTS = `
  SELECT name FROM (${PRIVILEGED_ROLES}) AS privileged JOIN pg_roles ON rolname = name
  WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication AND rolname !~ '^pgcm' ORDER BY 1`;
