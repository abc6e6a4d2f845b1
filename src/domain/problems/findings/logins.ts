import type { RefusedRole } from '../../cluster/refused-roles.js';
import { findings } from '../catalogue.js';
import { some, type Names } from './phrases.js';

type Refused = { role: string; hosts: Names };
/** `command` serves the roles on the first hosts. */
type Unlisted = { roles: readonly Pick<RefusedRole, 'name' | 'through'>[]; hosts: Names; command: string };

const quoted = (name: string): string => `"${name.replaceAll('"', '""')}"`;

const refuse = ({ role, hosts }: Refused): string =>
  `the endpoints of ${some(hosts)} refuse the role ${quoted(role)}, which clients have used there`;

const power = ({ name, through }: Unlisted['roles'][number]): string =>
  `${quoted(name)} ${through === name ? 'has CREATEROLE' : `is a member of ${quoted(through)}`}`;

/** Logins that are refused, although the cluster works. */
// prettier-ignore
export const ofLogins = findings({
  'role-refused': {
    'role-became-privileged': (v: Unlisted) => [`the endpoints of ${some(v.hosts)} refuse roles that clients have used there, because a privileged role must be named: ${some(v.roles.map(power))}`,
      `take that privilege back, or, if you trust those hosts with it, run on a database host: ${v.command}`],
    'role-left-list': (v: Unlisted) => [`the endpoints of ${some(v.hosts)} refuse roles that clients have used there, because their list lacks them: ${some(v.roles.map(({ name }) => quoted(name)))}`,
      `if clients need them there, run on a database host: ${v.command}`],
    'role-became-system': (v: Refused & { attribute: 'SUPERUSER' | 'REPLICATION' }) => [`${refuse(v)}, because it has ${v.attribute}`,
      `connect its clients to PostgreSQL directly, or give that right to a separate role, and run on the primary: ALTER ROLE ${quoted(v.role)} NO${v.attribute}`],
    'role-lost-login': (v: Refused) => [`${refuse(v)}, because it has NOLOGIN`,
      `if clients need it, run on the primary: ALTER ROLE ${quoted(v.role)} LOGIN`],
    'role-has-expired': (v: Refused) => [`${refuse(v)}, because its password has expired`,
      `if clients need it, run on the primary: ALTER ROLE ${quoted(v.role)} VALID UNTIL 'infinity'`],
    'role-lost-password': (v: Refused & { isMd5: boolean }) => [`${refuse(v)}, because ${v.isMd5 ? 'its password is stored as md5' : 'it has no SCRAM password, or the function pgcm.clients() leaves it out'}`,
      `${v.isMd5 ? '' : 'if clients need it, '}set its password again, as "Roles with md5 passwords" in docs/security.md shows`],
  },
  'role-not-served': { 'privileged-roles-unnamed': ({ roles }: { roles: Names }) => [`no endpoint admits these roles, because a privileged role must be named: ${some(roles.map(quoted))}`,
    'if their clients use an endpoint, get the command for its host. Run on a database host: pgcm roles HOST'] },
  'database-full': { 'database-at-limit': (v: { database: string; limit: number; advised: number }) => [`the database ${quoted(v.database)} has reached its CONNECTION LIMIT of ${v.limit}, and refuses new clients`,
    `look for a program that leaks connections. If all are needed, and the other databases can spare them, run on the primary: ALTER DATABASE ${quoted(v.database)} CONNECTION LIMIT ${v.advised}`] },
});
