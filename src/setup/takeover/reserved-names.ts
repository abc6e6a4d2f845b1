import { z } from 'zod';
import {
  CONSOLE,
  describeShutOut,
  RESERVED_NAMES,
  shutOutReasons,
} from '../../domain/routing/client-names.js';
import { oneLine } from '../../domain/one-line.js';
import { readSecrets } from '../certificates/cluster-secrets.js';
import { psqlCommand, sql } from '../programs/postgres.js';
import type { System } from '../system.js';
import type { Existing } from './inspect.js';

/** The roles and databases of a site whose names mean something to pgcm or PgBouncer. */

const SHUT_OUT = `SELECT coalesce(json_agg(found), '[]') FROM (
  SELECT rolname::text AS name, 'console-user' AS why FROM pg_roles WHERE rolname = '${CONSOLE}' AND rolcanlogin
  UNION ALL (${RESERVED_NAMES})) AS found`;

const shutOut = z.array(z.object({ name: z.string(), why: z.enum(shutOutReasons) }));

/** What clients will be unable to use through PgBouncer. */
export async function shutOutNames(system: System, { place }: Existing): Promise<readonly string[]> {
  return shutOut
    .parse(JSON.parse(await sql(system, place, SHUT_OUT)))
    .map(describeShutOut)
    .map(({ text, wayOut }) => oneLine(`T${text.slice(1)}. I${wayOut.slice(1)}`));
}

/** pgcm would give such a role its own privileges or its own password. */
export async function takenRoles(system: System, { place, takeover }: Existing): Promise<readonly string[]> {
  // After an interrupted run, or in a cluster that was set up by hand, these roles are pgcm's own.
  if ((await readSecrets(system)) !== undefined) return [];
  const taken = await sql(
    system,
    place,
    `SELECT rolname FROM pg_roles WHERE rolname IN ('pgcm', 'pgcm_proxy', '${takeover.standbyUser}')
       AND to_regprocedure('pgcm.timeline_history()') IS NULL ORDER BY 1`,
  );
  const { sharesRole } = takeover;
  const roles = taken.split('\n').filter((role) => role !== '' && !(role === 'pgcm' && sharesRole === true));
  return roles.map(
    (role) =>
      `the role ${role} exists, and pgcm needs that name for a role of its own. ` +
      `Drop the role, or rename it: ${psqlCommand(place)} -c 'ALTER ROLE ${role} RENAME TO old_${role}'`,
  );
}
