import { z } from 'zod';
import { HOST_ROLE, isServed } from '../../../domain/cluster/host-logins.js';
import { refusalCauses, type RoleRefusals } from '../../../domain/cluster/refused-roles.js';
import { textOf, type Session } from '../client/connection.js';
import { quoteText } from '../settings/settings.js';
import { PRIVILEGED_CLIENTS, PRIVILEGED_ROLES } from './served-clients.js';

/** The list of a host is the comment of its role. */
const LIST = `CASE WHEN rolname ~ '${HOST_ROLE.source}' THEN shobj_description(oid, 'pg_authid')::jsonb END`;

/** After `pgcm database retire`, the other login of the pair works. */
const IS_RETIRED = `NOT rolcanlogin AND EXISTS (
  SELECT FROM pg_roles other WHERE other.rolcanlogin AND (other.rolname = r.rolname || '_2' OR r.rolname = other.rolname || '_2'))`;

const factsOf = (names: readonly string[]): string => `
  SELECT json_build_object(
    'serves', (SELECT ${LIST} FROM pg_roles WHERE rolname = session_user),
    'roles', ARRAY(
      SELECT json_build_object('name', rolname, 'through', coalesce(through, ''), 'cause', CASE
        WHEN NOT rolcanlogin THEN 'nologin' WHEN rolsuper THEN 'superuser' WHEN rolreplication THEN 'replication'
        WHEN rolvaliduntil <= now() THEN 'expired' ELSE 'other' END)
      FROM pg_roles r LEFT JOIN (${PRIVILEGED_ROLES}) AS privileged ON name = rolname
      WHERE rolname::text IN (${names.map(quoteText).join()}) AND NOT (${IS_RETIRED}) ORDER BY rolname))::text AS facts`;

const facts = z.object({
  serves: z.array(z.string()).nullable(),
  roles: z.array(z.object({ name: z.string(), through: z.string(), cause: z.enum(refusalCauses) })),
});

/**
 * Why the host that has logged in does not get these roles. Dropped and retired ones are left out. It needs no privileges.
 * @param names at least one
 */
export async function whyRefused(host: Session, names: readonly string[]): Promise<RoleRefusals> {
  const [row] = await host.query(factsOf(names));
  const { serves, roles } = facts.parse(JSON.parse(textOf(row?.['facts'])));
  return {
    serves: serves ?? [],
    roles: roles.map((role) => {
      // The shared login has no list, and gets every role.
      if (role.cause !== 'other' || serves === null || isServed(serves, role.name, role.through !== ''))
        return role;
      return { ...role, cause: isServed(serves, role.name, false) ? 'privileged' : 'not-listed' };
    }),
  };
}

const UNSERVED = `
  WITH lists AS MATERIALIZED (SELECT DISTINCT ${LIST} AS list FROM pg_roles)
  SELECT name FROM (${PRIVILEGED_CLIENTS}) AS clients JOIN pg_authid ON rolname = name
  WHERE rolpassword LIKE 'SCRAM-SHA-256$%' AND (rolvaliduntil IS NULL OR rolvaliduntil > now())
    AND EXISTS (SELECT FROM lists WHERE list IS NOT NULL) AND NOT EXISTS (SELECT FROM lists WHERE list ? name)
    AND NOT EXISTS (SELECT FROM pg_stat_activity WHERE usename = rolname)
  ORDER BY 1 LIMIT 100`;

/** The privileged roles with a password that no host serves, and that are not connected either. Needs a superuser. */
export async function unservedRoles(session: Session): Promise<readonly string[]> {
  return (await session.query(UNSERVED)).map(({ name }) => textOf(name));
}
