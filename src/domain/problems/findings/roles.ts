import { findings } from '../catalogue.js';
import { some, type Names } from './phrases.js';

/** Roles that were changed in the database. */
// prettier-ignore
export const ofRoles = findings({
  'old-password-hash': { 'roles-have-md5': ({ roles }: { roles: Names }, primary) => [`these roles have md5 passwords, and cannot log in through PgBouncer: ${some(roles)}`,
    // Another name would need quotes for both the shell and psql.
    `set each password again. It may stay the same. Run on ${primary}: runuser -u postgres -- psql -c "SET password_encryption = 'scram-sha-256'" -c '\\password ${roles.find((role) => /^\w+$/.test(role)) ?? 'ROLE'}'`] },
});
