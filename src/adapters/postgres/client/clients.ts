import {
  RESERVED_NAMES,
  shutOutReasons,
  type ClientRole,
  type ShutOut,
} from '../../../domain/routing/client-names.js';
import { textOf, type Session } from './connection.js';

/** Without the timeout, each round would leave one more statement waiting behind a lock. */
const CLIENTS = `
  SET LOCAL lock_timeout = '5s';
  SELECT name::text, secret::text, NULL AS why FROM pgcm.clients()
  UNION ALL SELECT name, NULL, why FROM (${RESERVED_NAMES}) AS reserved ORDER BY 1, 2`;

/** The roles for PgBouncer's auth_file, and the roles and databases that have a reserved name. */
export async function askClients(primary: Session): Promise<readonly (ClientRole | ShutOut)[]> {
  return (await primary.query(CLIENTS)).map((row) => {
    const [name, why] = [textOf(row['name']), shutOutReasons.find((one) => one === row['why'])];
    return why === undefined ? { name, secret: textOf(row['secret']) } : { name, why };
  });
}
