import {
  requireRecord,
  type EntitlementReading,
  type EntitlementStore,
} from '../../domain/replication/entitlement.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import type { Milliseconds } from '../../domain/time.js';
import { until } from '../../util/time/until.js';

/**
 * The maximum number of attempts to write to etcd. An attempt fails if another member changes the key at the same time,
 * which is rare.
 */
const ATTEMPTS = 20;

/**
 * Removes this member from the entitlement record in etcd, which lists the members that may be promoted. Call this
 * function before pg_rewind or pg_basebackup changes the data.
 *
 * A delayed request to add this member may still be on its way to etcd. To make such a request fail, the function
 * writes the record even if this member is not listed. The write changes the record's revision, and the delayed request
 * succeeds only if the revision is unchanged (compare-and-swap).
 * @throws PgcmError `conflict` if the record names this member as the primary or as the next primary
 */
export async function leaveRecord(
  store: Pick<EntitlementStore, 'read' | 'write'>,
  member: string,
  onWritten: (reading: EntitlementReading) => void,
  signal: AbortSignal,
): Promise<void> {
  for (let count = 0; count < ATTEMPTS; count += 1) {
    const { record, revision } = requireRecord(await store.read(signal));
    if (record.primary === member || record.claim?.member === member) {
      const why = 'the record in etcd names this member as the primary or the next primary';
      throw new PgcmError('conflict', `the data of ${member} must not be replaced, because ${why}`);
    }
    const entitled = new Map([...record.entitled].filter(([name]) => name !== member));
    const next = { ...record, counter: record.counter + 1, entitled };
    const outcome = await store.write(next, revision, signal);
    if (outcome.kind === 'made') {
      onWritten({ kind: 'record', record: next, revision: outcome.revision });
      return;
    }
  }
  throw new PgcmError(
    'unavailable',
    `${member} could not remove itself from the record in etcd, because other members keep changing the record`,
  );
}

const RESIGN_RETRY: Milliseconds = 200;

/**
 * Removes this member from the record after it has lost WAL. Otherwise its next promotion would succeed, without the
 * lost commits. PostgreSQL stays stopped until etcd has taken the change.
 */
export async function resign(
  store: Pick<EntitlementStore, 'read' | 'write'>,
  member: string,
  onWritten: (reading: EntitlementReading) => void,
  signal: AbortSignal,
): Promise<void> {
  const hasLeft = async (): Promise<boolean> => {
    const reading = await attempt(() => store.read(signal));
    if (reading === undefined) return false;
    const { record, revision } = requireRecord(reading);
    const entitled = new Map([...record.entitled].filter(([name]) => name !== member));
    const claim = record.claim?.member === member ? undefined : record.claim;
    const next = { ...record, counter: record.counter + 1, entitled, claim };
    const outcome = await attempt(() => store.write(next, revision, signal));
    if (outcome?.kind !== 'made') return false;
    onWritten({ kind: 'record', record: next, revision: outcome.revision });
    return true;
  };
  await until(hasLeft, { what: 'leaving the record', every: RESIGN_RETRY }, signal);
}

/** Returns undefined if etcd did not answer. The caller then tries again. */
export async function attempt<T>(work: () => Promise<T>): Promise<T | undefined> {
  try {
    return await work();
  } catch (error) {
    if (hasCode(error, 'unavailable', 'timed-out')) return undefined;
    throw error;
  }
}
