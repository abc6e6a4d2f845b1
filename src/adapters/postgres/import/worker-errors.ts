import type { WorkerError } from '../process/log-reasons.js';

/** These are no fault of a table: the network, a full disk, or a session that pgcm has ended. */
const CIRCUMSTANCES = /^(could not (?!identify)|terminating|canceling|deadlock|out of memory)/;

/** Whether this error, in a worker of the subscription with this OID, is about the table. */
export function isAbout(
  { message, context }: WorkerError,
  subscription: number,
  table: { readonly oid: number; readonly schema: string; readonly table: string; readonly isReady: boolean },
): boolean {
  // A failover can take back the end of a table's copy, after its slot has been dropped.
  if (new RegExp(`"pg_${subscription}_sync_${table.oid}_\\d+" does not exist`).test(message))
    return !table.isReady;
  if (CIRCUMSTANCES.test(message)) return false;
  if (!table.isReady && context.includes(`COPY ${table.table}, line`)) return true;
  const isOwn = new RegExp(`"pg_${subscription}["_]`).test(context);
  return isOwn && `${message} ${context}`.includes(`relation "${table.schema}.${table.table}"`);
}
