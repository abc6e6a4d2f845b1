import { findings } from '../catalogue.js';
import type { ForeignText } from '../problem.js';
import { some, type Names } from './phrases.js';

/** Roles that were changed in the database. */
// prettier-ignore
export const ofRoles = findings({
  'replication-shut-out': { 'standby-role-changed': (v: { role: string; primary: string; error: ForeignText }) => [
    `no member can log in as ${v.role}, so that role was changed in the database, for example by the load of a pg_dumpall. A standby that loses its connection stays away: ${v.error.text}`,
    `run on ${v.primary}: pgcm repair-role. That undoes the change with ALTER ROLE ${v.role}. To keep a new password instead, see "Change a password" in docs/security.md`] },
  'old-password-hash': { 'roles-have-md5': ({ roles }: { roles: Names }, primary) => [`these roles have md5 passwords, and cannot log in through PgBouncer: ${some(roles)}`,
    // Another name would need quotes for both the shell and psql.
    `set each password again. It may stay the same. Run on ${primary}: runuser -u postgres -- psql -c "SET password_encryption = 'scram-sha-256'" -c '\\password ${roles.find((role) => /^\w+$/.test(role)) ?? 'ROLE'}'`] },
});
