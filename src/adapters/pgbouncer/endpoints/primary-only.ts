import { withEntries } from './derive.js';

/**
 * PgBouncer has no target_session_attrs, and ignores an error of connect_query. So on a standby, the backend terminates
 * itself. Only its login role may do that, and `ALTER ROLE ... SET role` may have chosen another one.
 */
export const PRIMARY_ONLY =
  "'SET LOCAL ROLE NONE; SELECT pg_catalog.pg_terminate_backend(pg_catalog.pg_backend_pid()) WHERE pg_catalog.pg_is_in_recovery()'";

/**
 * Makes PgBouncer's logins to `primary` fail if that is a standby. The route can be outdated: after a boot, without
 * etcd, or while the proxy is down. A former primary restarts as a standby, and would answer with data of any age.
 *
 * An entry with a connect_query of its own stays as it is, because an error in either query would undo both.
 */
export function withPrimaryOnly(ini: string, primary: string): string {
  return withEntries(ini, 'databases', (parameters) => {
    const given = new Map(parameters);
    const isGuarded = given.get('host')?.replaceAll("'", '') === primary && !given.has('connect_query');
    return isGuarded ? [...parameters, ['connect_query', PRIMARY_ONLY]] : parameters;
  });
}
