import type { Etcd } from '../../adapters/etcd/client/client.js';
import { isDenied } from '../../adapters/etcd/client/failure.js';
import { keys } from '../../adapters/etcd/stores/keys.js';
import { lockPrefix } from '../../adapters/etcd/stores/switchover/lock-key.js';
import { shellWord } from '../system.js';

/** Changes nothing: etcd checks the rights for a write even if its condition cannot hold. */
export async function missingRights(
  etcd: Etcd,
  { namespace, masterKey }: { readonly namespace: string; readonly masterKey: string },
  signal: AbortSignal,
): Promise<readonly string[]> {
  const denied: string[] = [];
  for (const key of [masterKey, lockPrefix(masterKey), ...Object.values(keys)]) {
    const compare = [
      { key, exists: true },
      { key, createRevision: 0n },
    ] as const;
    await etcd.repeatableTxn({ compare, then: [{ put: key, value: '' }] }, signal).catch((error: unknown) => {
      if (!isDenied(error)) throw error;
      denied.push(namespace + key);
    });
  }
  if (denied.length === 0) return [];
  const grants = [masterKey, '/pgcm/'].map(
    (prefix) => `etcdctl role grant-permission ROLE --prefix readwrite ${shellWord(namespace + prefix)}`,
  );
  return [
    `${etcd.name} does not let this user read and write ${denied.join(', ')}. Check --etcd-user and --etcd-namespace, or run as etcd's root: ${grants.join('; ')}`,
  ];
}
