import { type RoleRight, rightsOn } from './statements.js';
import type { ImportSide } from '../../../domain/operations/import.js';
import type { ImportTask } from '../task.js';
import { clusterRoles } from './roles.js';
import type { ImportServer } from '../servers.js';
import { OWN, rejectionOf, restoring } from '../servers.js';

/** Gives each role in the cluster the rights that it has on the source, and no others. */

/** A right that only one side has. */
export interface RightDifference {
  readonly right: RoleRight;
  readonly side: ImportSide;
  /** Why pgcm does not carry it over, if so. */
  readonly obstacle: string | undefined;
}

/** @param databases all databases of the import */
export async function compareRights(
  task: ImportTask,
  database: string,
  databases: readonly string[],
): Promise<readonly RightDifference[]> {
  const { source, cluster } = task;
  const existing = await clusterRoles(cluster, databases);
  // A role that the source has dropped since the copy has no rights there.
  const names = [
    ...(await source.list(database, `SELECT rolname FROM pg_roles WHERE rolname !~ '^pg_'`)),
    ...(await cluster.list(database, `SELECT name FROM ${OWN}.roles`)),
  ];
  const scope = {
    database,
    roles: names.filter((name) => existing.get(name)?.isReserved !== true),
    mover: source.login.user,
    versions: { source: await source.version(database), cluster: await cluster.version(database) },
  };
  const obstacleTo = ({ role = '', group = '', isUnlimited = false }: RoleRight): string | undefined => {
    if (isUnlimited || existing.get(group)?.isReserved === true || /^pg_.*_server_/.test(group))
      return 'it would give control of the whole cluster';
    return existing.get(role)?.isUsed === true ? 'other databases of the cluster use this role' : undefined;
  };
  const [theirs, ours] = await Promise.all([rightsOn(source, scope), rightsOn(cluster, scope)]);
  const onlyOn = (
    side: ImportSide,
    rights: readonly RoleRight[],
    others: readonly RoleRight[],
  ): readonly RightDifference[] => {
    const known = new Set(others.map(({ give }) => give));
    return rights
      .filter(({ give }) => !known.has(give))
      .map((right) => ({ right, side, obstacle: obstacleTo(right) }));
  };
  return [
    ...onlyOn(
      'cluster',
      ours.filter(({ take }) => take !== null),
      theirs,
    ),
    ...onlyOn('source', theirs, ours),
  ];
}

/** One change can cause another. For example, a new owner takes over the privileges of the former one. */
const MAX_ROUNDS = 3;

/** @returns the differences that are left */
export async function carryRights(
  task: ImportTask,
  database: string,
  databases: readonly string[],
): Promise<readonly RightDifference[]> {
  const { source, cluster } = task;
  await cluster.rows(
    database,
    `INSERT INTO ${OWN}.roles SELECT unnest($1::text[]) ON CONFLICT DO NOTHING`,
    await source.list(database, `SELECT rolname FROM pg_roles WHERE rolname !~ '^pg_'`),
  );
  const errors = new Map<string, string>();
  for (let round = 0; ; round += 1) {
    const left = (await compareRights(task, database, databases)).map((one) => ({
      ...one,
      obstacle: one.obstacle ?? errors.get(one.right.give),
    }));
    const possible = left.filter(({ obstacle }) => obstacle === undefined);
    if (possible.length === 0 || round === MAX_ROUNDS) return left;
    for (const { right, side } of possible) {
      const error = await rejectionOf(
        cluster.rows(database, restoring(side === 'source' ? right.give : (right.take ?? ''))),
      );
      if (error !== undefined) errors.set(right.give, error.reason);
    }
  }
}

export const describeRight = ({ right, side, obstacle }: RightDifference): string =>
  `only the ${side} has "${right.text ?? right.give}"${obstacle === undefined ? '' : `, because ${obstacle}`}`;

/** The roles with whose rights anything can run: those that log in, the owners of views and functions, and their groups. */
const ACTING = `
  WITH RECURSIVE acting (role) AS (
    SELECT oid FROM pg_authid WHERE rolcanlogin AND rolpassword IS NOT NULL
    UNION SELECT relowner FROM pg_class WHERE relkind IN ('v', 'm') UNION SELECT proowner FROM pg_proc WHERE prosecdef
    UNION SELECT roleid FROM pg_auth_members JOIN acting ON member = role)
  SELECT pg_get_userbyid(role) FROM acting`;

/** Leaves out the rights of roles that can do nothing in the cluster, such as those of a managed service's own staff. */
export async function thatMatter(
  cluster: ImportServer,
  database: string,
  differences: readonly RightDifference[],
): Promise<readonly RightDifference[]> {
  const acting = await cluster.list(database, ACTING);
  return differences.filter(
    ({ right, obstacle }) =>
      right.role === undefined || obstacle === undefined || acting.includes(right.role),
  );
}
