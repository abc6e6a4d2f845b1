import { requireRecord, type EntitlementReading, type EntitlementStore } from '../../domain/entitlement.js';
import { PgcmError } from '../../domain/errors.js';

/** An attempt fails if another member writes the same etcd key at the same time. This is rare. */
const ATTEMPTS = 20;

/**
 * Removes this member from the record in etcd that lists the members that may be promoted. This must happen before a
 * rewind or a copy changes the data of this member. The record is written even if it does not name this member.
 * Otherwise a delayed write could still add this member.
 * @throws PgcmError `conflict` if the record names this member as the primary or as the next primary
 */
export async function leaveRecord(
  store: Pick<EntitlementStore, 'read' | 'write'>,
  member: string,
  onWritten: (reading: EntitlementReading) => void,
  signal: AbortSignal,
): Promise<void> {
  for (let attempt = 0; attempt < ATTEMPTS; attempt += 1) {
    const { record, revision } = requireRecord(await store.read(signal));
    if (record.primary === member || record.claim?.member === member) {
      const why = 'the record in etcd names it as the primary or the next primary';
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
    `${member} could not remove itself from the record in etcd, because other members write it all the time`,
  );
}
