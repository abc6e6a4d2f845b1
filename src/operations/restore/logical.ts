import { textOf, withConnection, type Row } from '../../adapters/postgres/client/connection.js';
import type { ServerOptions } from '../../adapters/postgres/options.js';
import { whileOpen } from './databases.js';
import type { SeparateServer } from './separate-server.js';

/** What a restore of the cluster means for logical replication. Each function returns warnings. */

const ENABLED = `SELECT subname::text AS name, quote_ident(subname) AS quoted, datname::text
  FROM pg_subscription JOIN pg_database d ON d.oid = subdbid WHERE subenabled ORDER BY 1`;

const SLOTS = `SELECT slot_name::text AS name FROM pg_replication_slots WHERE slot_type = 'logical' ORDER BY 1`;

/** The names come last, because a long warning is cut. */
const warning = (text: string, rows: readonly Row[]): readonly string[] =>
  rows.length === 0 ? [] : [`${text}: ${rows.map((row) => textOf(row['name'])).join(', ')}`];

const DISABLED =
  'a restore disables these subscriptions, because they would skip the changes that it takes back';

/** Asks the member's running server, so that the administrator knows before the restore begins. */
export async function logicalLosses(
  { local, member }: ServerOptions,
  isUndo: boolean,
  signal: AbortSignal,
): Promise<readonly string[]> {
  try {
    return await withConnection(local, local.timeout, signal, async (connection) => [
      ...warning(
        'a restore loses these logical replication slots, and their consumers must copy all data again',
        await connection.query(SLOTS),
      ),
      ...warning(
        isUndo ? 'these subscriptions will not get the changes since the restore again' : DISABLED,
        await connection.query(ENABLED),
      ),
    ]);
  } catch {
    signal.throwIfAborted();
    return [`a restore loses all logical replication slots, and pgcm could not look for any on ${member}`];
  }
}

/** The publisher's slot is further ahead than the restored data, and would continue from there without an error. */
export async function disableSubscriptions(
  server: Pick<SeparateServer, 'query'>,
  signal: AbortSignal,
): Promise<readonly string[]> {
  const rows = await server.query(ENABLED, signal);
  for (const row of rows) {
    const database = textOf(row['datname']);
    const disable = `BEGIN READ WRITE; ALTER SUBSCRIPTION ${textOf(row['quoted'])} DISABLE; COMMIT`;
    await whileOpen(server, database, signal, () => server.query(disable, signal, database));
  }
  return warning(DISABLED, rows);
}
