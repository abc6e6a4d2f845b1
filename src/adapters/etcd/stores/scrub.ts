import { withoutStatements } from '../../../domain/checks/statements.js';
import type { Etcd } from '../client/client.js';
import type { KeyValue } from '../client/kv.js';
import { keys, journalKeys } from './keys.js';
import { fieldsOf, whyNewer } from './stored-record.js';

/** Removes the statements that earlier releases have stored. Records with a lease or a single key are soon replaced. */

type Calls = Pick<Etcd, 'getPrefix' | 'repeatableTxn'>;

export async function scrubHistory(etcd: Calls, signal: AbortSignal): Promise<void> {
  const { kvs } = await etcd.getPrefix(keys.history, signal);
  for (const kv of kvs.filter(hasStatements)) await rewrite(etcd, kv, signal);
}

export async function scrubJournal(etcd: Calls, signal: AbortSignal): Promise<void> {
  const { kvs } = await etcd.getPrefix(journalKeys.events, signal);
  const ordered = [...kvs].sort((a, b) => Number(a.modRevision - b.modRevision));
  const first = ordered.findIndex(hasStatements);
  // The journal is in the order of its last writes, so all later entries are written again too.
  for (const kv of first < 0 ? [] : ordered.slice(first)) await rewrite(etcd, kv, signal);
}

function scrubbed(kv: KeyValue): string | undefined {
  const fields = whyNewer(kv) === undefined ? fieldsOf(kv.value) : undefined;
  const clean = (_: string, value: unknown): unknown =>
    typeof value === 'string' ? withoutStatements(value) : value;
  const text = fields && JSON.stringify(fields, clean);
  return text === JSON.stringify(fields) ? undefined : text;
}

const hasStatements = (kv: KeyValue): boolean => scrubbed(kv) !== undefined;

async function rewrite(etcd: Calls, kv: KeyValue, signal: AbortSignal): Promise<void> {
  const { key, modRevision } = kv;
  const then = [{ put: key, value: scrubbed(kv) ?? kv.value.toString('utf8') }];
  await etcd.repeatableTxn({ compare: [{ key, modRevision }], then }, signal);
}
