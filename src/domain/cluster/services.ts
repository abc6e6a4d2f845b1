/** The names that `pgcm database` gives to a service's database and roles. */

/** Each role of a service is named `DATABASE_SUFFIX`. Its users connect to this endpoint. */
export const SERVICE_ROLES = [
  { suffix: 'owner', purpose: 'migrations', endpoint: 'session' },
  { suffix: 'app', purpose: 'application', endpoint: 'pooled' },
  { suffix: 'reader', purpose: 'reports', endpoint: 'read-only' },
] as const;

export const rolesOfService = (database: string): readonly [owner: string, app: string, reader: string] => [
  `${database}_owner`,
  `${database}_app`,
  `${database}_reader`,
];

/** A role has one password. So a rotation alternates between the role and a second login that acts as it. */
export const secondLoginOf = (role: string): string => `${role}_2`;

export const LONGEST_NAME = 63;

const LONGEST_SERVICE = LONGEST_NAME - secondLoginOf('_reader').length;

/** The keywords of pg_hba.conf, PostgreSQL's and PgBouncer's own databases, and the alias in PgBouncer's template. */
const RESERVED =
  /^(all|sameuser|samerole|samegroup|replication|postgres|template[01]|pgbouncer|app_ro|pg)$|^pg_|^pgcm/;

/** A valid name needs no quotes in pg_hba.conf, in a URI or in a shell. */
export function whyNoServiceName(name: string): string | undefined {
  const shown = JSON.stringify(name);
  if (!/^[a-z][a-z0-9_-]*$/.test(name))
    return `${shown} is no valid name. Begin with a lower-case letter, and go on with such letters, digits, _ or -`;
  if (name.length > LONGEST_SERVICE) return `${shown} has more than ${LONGEST_SERVICE} characters`;
  return RESERVED.test(name) ? `the name ${shown} is reserved. Choose another` : undefined;
}

/**
 * Begins the comment of each role that `pgcm database` has made. A role cannot change its comment. Each new or ended
 * password adds the next revision to one of these comments, in the same transaction.
 */
export const ROLE_MARK = 'pgcm database: ';

/** pgcm.served_clients() returns the highest revision under this name, so that a proxy can report which it has copied. */
export const REVISION_ROW = 'pgcm database revision';
