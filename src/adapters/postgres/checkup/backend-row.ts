import type { OpenTransaction } from '../../../domain/checks/inspection.js';
import { textOf, type Row } from '../client/connection.js';

/** Who is behind a row of pg_stat_activity. The query must name the client's host `address`. */
export function clientIn(row: Row): Pick<OpenTransaction, 'user' | 'database' | 'application' | 'address'> {
  return {
    user: textOf(row['usename']),
    database: textOf(row['datname']),
    application: textOf(row['application_name']),
    address: textOf(row['address']),
  };
}
