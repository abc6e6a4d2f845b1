import { z } from 'zod';
import { isServed, ORDINARY, type HostLogin } from '../../domain/cluster/host-logins.js';
import { oneLine } from '../../domain/one-line.js';
import { PRIVILEGED_CLIENTS, PRIVILEGED_ROLES } from '../../adapters/postgres/roles/served-clients.js';
import { isTrustedOwner } from '../../domain/routing/session-settings.js';
import { readSecrets } from '../certificates/cluster-secrets.js';
import { sql, type Local } from '../programs/postgres.js';
import { shellWord, type System } from '../system.js';
import { hostNameOf } from './logins.js';

/** Which roles a host does not serve, and why. */

const roleFacts = z.object({
  name: z.string(),
  /** The role that makes it privileged. */
  through: z.string().nullable(),
  /** Why no host can serve it. */
  obstacle: z.string().nullable(),
});

export type RoleFacts = z.infer<typeof roleFacts>;

const facts = (listed: string): string => `
  SELECT coalesce(json_agg(found ORDER BY name), '[]') FROM (
    SELECT rolname::text AS name, through, CASE
      WHEN rolname::text IN (${listed}) THEN NULL
      WHEN NOT rolcanlogin THEN 'it has NOLOGIN'
      WHEN rolsuper OR rolreplication THEN 'it has SUPERUSER or REPLICATION. Connect to PostgreSQL directly'
      WHEN rolvaliduntil <= now() THEN 'its password has expired. Change its VALID UNTIL'
      WHEN rolpassword IS NULL OR rolpassword NOT LIKE 'SCRAM-SHA-256$%' THEN 'it has no SCRAM password. Set one with \\password in psql'
      ELSE 'the function pgcm.clients() leaves it out' END AS obstacle
    FROM pg_authid LEFT JOIN (${PRIVILEGED_ROLES}) AS privileged ON name = rolname
    WHERE rolcanlogin AND rolname !~ '^pgcm(_proxy$|_host_|$)' OR rolname::text IN (${listed})) AS found`;

/** The site's roles that can log in, from the PostgreSQL on this host. */
export async function readRoleFacts(system: System, server: Local): Promise<readonly RoleFacts[]> {
  // The function of an ordinary role must never run with the rights of a superuser.
  const isTrusted = `SELECT ${isTrustedOwner('proowner')} FROM pg_proc WHERE oid = to_regprocedure('pgcm.clients()')`;
  const listed =
    (await sql(system, server, isTrusted)) === 't' ? 'SELECT name::text FROM pgcm.clients()' : 'NULL';
  const text = await sql(system, server, `SET client_encoding = 'UTF8'; ${facts(listed)}`);
  return z.array(roleFacts).parse(JSON.parse(text));
}

/** For data that comes to a new cluster, whose hosts have no lists yet. Empty if it has no privileged role. */
export async function privilegedNotes(system: System, server: Local): Promise<readonly string[]> {
  const query = `SET client_encoding = 'UTF8'; SELECT to_json(ARRAY(${PRIVILEGED_CLIENTS}))`;
  const names = z.array(z.string()).parse(JSON.parse(await sql(system, server, query)));
  if (names.length === 0) return [];
  const command = oneLine(['pgcm', 'roles', 'HOST', '*', ...names].map(shellWord).join(' '));
  return [
    `PgBouncer refuses privileged roles until you name them. For each host that needs them, run: ${command}`,
  ];
}

/** Why a host could not serve these roles today. The list may name a role that is yet to be created. */
export async function unservable(system: System, serves: readonly string[]): Promise<readonly string[]> {
  const place = serves.length === 0 ? undefined : (await readSecrets(system))?.place;
  // A token must not depend on the PostgreSQL of this host.
  const known = place && (await readRoleFacts(system, place).catch(() => undefined));
  if (known === undefined) return [];
  return serves.flatMap((role) => {
    const { obstacle } = known.find(({ name }) => name === role) ?? { obstacle: 'no such role can log in' };
    return role === ORDINARY || obstacle === null ? [] : `no host can serve ${role}: ${obstacle}`;
  });
}

export const commandToServe = (login: HostLogin, roles: readonly string[]): string =>
  ['pgcm', 'roles', hostNameOf(login), ...login.serves, ...roles].map(shellWord).join(' ');

/** Undefined if the host serves the role. */
export function whyLeftOut(login: HostLogin, { name, through, obstacle }: RoleFacts): string | undefined {
  if (obstacle !== null) return obstacle;
  if (isServed(login.serves, name, through !== null)) return undefined;
  const power =
    through === name ? 'it has CREATEROLE, SUPERUSER or REPLICATION' : `it is a member of ${through}`;
  const why = through === null ? 'it is not on the list' : `it is privileged, because ${power}`;
  return `${why}. To serve it, run: ${commandToServe(login, [name])}`;
}
