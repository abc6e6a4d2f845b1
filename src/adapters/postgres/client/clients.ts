import {
  RESERVED_NAMES,
  shutOutReasons,
  type ClientRole,
  type ShutOut,
} from '../../../domain/routing/client-names.js';
import { textOf, type Session } from './connection.js';
import { HOST_ROLE } from '../../../domain/cluster/host-logins.js';

/** Without the timeout, each round would leave one more statement waiting behind a lock. */
const clientsIn = (source: string): string => `
  SET LOCAL lock_timeout = '5s';
  SELECT name::text, secret::text, NULL AS why FROM ${source}
  UNION ALL SELECT name, NULL, why FROM (${RESERVED_NAMES}) AS reserved ORDER BY 1, 2`;

/**
 * The roles for PgBouncer's auth_file, and the roles and databases that have a reserved name.
 * @param user the role of the session. A host's own role may call only the filtered function.
 */
export async function askClients(primary: Session, user = ''): Promise<readonly (ClientRole | ShutOut)[]> {
  const source = HOST_ROLE.test(user) ? 'pgcm.served_clients()' : 'pgcm.clients()';
  return (await primary.query(clientsIn(source))).map((row) => {
    const [name, why] = [textOf(row['name']), shutOutReasons.find((one) => one === row['why'])];
    return why === undefined ? { name, secret: textOf(row['secret']) } : { name, why };
  });
}

/** An administrator may have redefined the function, so an existing one stays. */
export const CREATE_CLIENTS_FUNCTION = `
  DO $once$ BEGIN
    IF to_regprocedure('pgcm.clients()') IS NULL THEN
      CREATE FUNCTION pgcm.clients(OUT name text, OUT secret text) RETURNS SETOF record
        LANGUAGE sql STABLE SECURITY DEFINER SET search_path = pg_catalog, pg_temp
        AS $$ SELECT rolname, rolpassword FROM pg_authid
              WHERE rolcanlogin AND NOT rolsuper AND NOT rolreplication AND rolname !~ '^pgcm'
                AND rolpassword LIKE 'SCRAM-SHA-256$%' AND (rolvaliduntil IS NULL OR rolvaliduntil > now()) $$;
    END IF;
  END $once$;
  REVOKE ALL ON FUNCTION pgcm.clients() FROM PUBLIC;`;
