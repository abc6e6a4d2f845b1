import { FORMAT } from '../../../domain/formats.js';
import type { Etcd } from '../client/client.js';
import type { Compare, KeyOperation } from '../client/kv.js';
import { fieldsOf, refuseNewer } from './stored-record.js';

export interface ChangeMarker {
  /** True as long as no other change has written the marker. */
  readonly unchanged: Compare;
  readonly write: KeyOperation;
  /** The switchover whose request was withdrawn last, if the marker names one. */
  readonly withdrawn: unknown;
}

/**
 * Reads a key that is written together with every change of some other keys. A change that compares and writes this
 * marker is applied at most once, and never after a later change. That matters because a frozen etcd member can forward
 * a copy of a write long after its retry has succeeded. The changed key itself cannot tell: once it is deleted, it
 * looks as it did before it was created.
 * @param withdrawn the switchover that `write` will name
 * @throws PgcmError `unsupported` if the marker has a newer format
 */
export async function readMarker(
  etcd: Etcd,
  key: string,
  signal: AbortSignal,
  withdrawn?: string,
): Promise<ChangeMarker> {
  const { kv } = await etcd.get(key, signal);
  refuseNewer(kv);
  const fields = kv && fieldsOf(kv.value);
  const value = JSON.stringify({ ...fields, ...(withdrawn !== undefined && { withdrawn }), format: FORMAT });
  return {
    unchanged: { key, modRevision: kv?.modRevision ?? 0n },
    write: { put: key, value },
    withdrawn: fields?.['withdrawn'],
  };
}
