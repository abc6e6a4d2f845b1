import assert from 'node:assert/strict';
import {
  decodeOperation,
  EMPTY_FIELDS,
  type StoredOperation,
} from '../../src/adapters/etcd/stores/operations/operation-format.js';
import type { KnownOperation } from '../../src/domain/operations/operation.js';

export const storedOperation = (kind: string, more: Partial<StoredOperation> = {}): StoredOperation => ({
  ...EMPTY_FIELDS,
  id: kind,
  kind,
  summary: kind,
  by: 'root@a',
  requestedAt: new Date().toISOString(),
  at: undefined,
  members: [],
  flags: [],
  phase: '',
  orders: [],
  steps: [],
  waitsFor: '',
  wait: undefined,
  stuck: undefined,
  isCancelled: false,
  outcome: undefined,
  ...more,
});

/** An operation as the store reads it from this record. A misspelt kind, phase or flag fails the test. */
export function operationOf<const K extends string>(kind: K, more: Partial<StoredOperation> = {}) {
  const operation = decodeOperation(storedOperation(kind, more));
  if (operation.kind === 'unknown') assert.fail(`pgcm does not know ${operation.unknownPart}`);
  return operation as Extract<KnownOperation, { kind: K }>;
}
