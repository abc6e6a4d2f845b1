import { escapeIdentifier as quoteName } from 'pg';
import { z } from 'zod';
import type { FullDatabase } from '../../../domain/checks/checkup.js';
import { PROXY_ROLE } from '../../../domain/cluster/host-logins.js';
import { ROLE_MARK, SERVICE_ROLES } from '../../../domain/cluster/services.js';
import { spareSlots } from '../../../domain/relay/lanes.js';
import { textOf, type Session } from '../client/connection.js';
import { WRITING } from '../roles/host-roles.js';

/**
 * pgcm keeps a CONNECTION LIMIT on the database of each service, so that a leak leaves room for the others. It notes each
 * limit in this setting of a role that never enters the database. Any other limit, also -1, is the administrator's.
 */
const NOTE = 'pgcm.connection_limit';

const NO_LIMIT = -1;

/** SQL: whether pgcm decides the limit of the database `d`. Every role may ask this. */
export const HAS_OWN_LIMIT = `d.datconnlimit::text = coalesce((
  SELECT split_part(one, '=', 2) FROM pg_db_role_setting, unnest(setconfig) AS one
  WHERE setdatabase = d.oid AND setrole = to_regrole('${PROXY_ROLE}') AND starts_with(one, '${NOTE}=')), '${NO_LIMIT}')`;

/** A database stays in this list while it has a limit from pgcm, even if its owner has changed. */
const SERVICES = `
  SELECT datname::text AS name, datconnlimit AS "limit", is_own AS "isOwn", is_added AS "isAdded", is_first AS "isFirst",
    current_setting('max_connections')::int AS total,
    current_setting('superuser_reserved_connections')::int + coalesce(current_setting('reserved_connections', true)::int, 0) AS reserved
  FROM pg_database d, LATERAL (SELECT ${HAS_OWN_LIMIT} AS is_own, datname = 'app' AS is_first,
    starts_with(shobj_description(datdba, 'pg_authid'), '${ROLE_MARK}${SERVICE_ROLES[0].purpose}') IS TRUE AS is_added) AS kind
  WHERE datconnlimit <> -2 AND (is_added OR is_first OR is_own AND datconnlimit > 0) ORDER BY 1`;

const services = z.array(
  z.object({
    name: z.string(),
    limit: z.number(),
    isOwn: z.boolean(),
    isAdded: z.boolean(),
    isFirst: z.boolean(),
    total: z.number(),
    reserved: z.number(),
  }),
);

/** The database `app` of `pgcm init` is often unused. So beside it, a single service keeps nearly all connections. */
function limitFor(added: number, hasFirst: boolean, total: number, reserved: number): number {
  if (added + Number(hasFirst) < 2) return NO_LIMIT;
  const share = added === 1 ? 0.9 : 2 / 3;
  return Math.max(1, Math.floor(share * (total - reserved - spareSlots(total))));
}

export interface KeptLimits {
  readonly done: readonly string[];
  /** Whether pgcm limits any database, or would without a switchover. */
  readonly isLimiting: boolean;
}

/**
 * Needs a superuser's session on the primary.
 * @param isMoving lifts the limits. A switchover logs in ahead for each session, and moves readers to other members.
 */
export async function keepServiceLimits(session: Session, isMoving: boolean): Promise<KeptLimits> {
  const all = services.parse(await session.query(SERVICES));
  const added = all.filter(({ isAdded }) => isAdded).length;
  const hasFirst = all.some(({ isFirst, isAdded }) => isFirst && !isAdded);
  const done: string[] = [];
  let isLimiting = false;
  for (const { name, limit, isOwn, isAdded, isFirst, total, reserved } of all) {
    const usual = isAdded || isFirst ? limitFor(added, hasFirst, total, reserved) : NO_LIMIT;
    const wanted = isMoving ? NO_LIMIT : usual;
    isLimiting ||= isOwn && usual !== NO_LIMIT;
    if (!isOwn || limit === wanted) continue;
    await session.query(WRITING.join(''));
    await session.query(`
      ALTER DATABASE ${quoteName(name)} CONNECTION LIMIT ${wanted};
      ALTER ROLE ${PROXY_ROLE} IN DATABASE ${quoteName(name)} ${wanted === NO_LIMIT ? `RESET ${NOTE}` : `SET ${NOTE} = ${wanted}`}`);
    done.push(`set the connection limit of the database ${name} to ${wanted}`);
  }
  return { done, isLimiting };
}

const FULL = `
  SELECT datname::text AS name, datconnlimit FROM pg_database d
  WHERE datconnlimit > 0 AND pg_stat_get_db_numbackends(oid) >= datconnlimit AND ${HAS_OWN_LIMIT} ORDER BY 1 LIMIT 10`;

/** The databases that have reached a limit from pgcm. */
export async function fullDatabases(session: Session): Promise<readonly FullDatabase[]> {
  const rows = await session.query(FULL);
  return rows.map(({ name, datconnlimit }) => ({ name: textOf(name), limit: Number(datconnlimit) }));
}
