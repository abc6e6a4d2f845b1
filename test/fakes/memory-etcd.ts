import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { Keyspace, type Range, type Txn } from '../../src/adapters/etcd/client/kv.js';
import type { EtcdKeys, Transaction } from '../simulation/fakes/etcd-keys.js';

let leases = 0n;

/** A client without a network, whose leases never expire. @param before can hold up each read and transaction */
export function memoryEtcd(keys: EtcdKeys, before?: (call: Range | Txn) => Promise<void>): Etcd {
  const space = new Keyspace('');
  const read = async (range: Range): ReturnType<Etcd['read']> => {
    await before?.(range);
    const kvs = keys.range(space.range(range)).map((kv) => space.parse({ ...kv, version: '1' }));
    return { kvs, revision: BigInt(keys.revision) };
  };
  const client: Partial<Etcd> = {
    name: 'etcd',
    timeout: 1_000,
    closed: new AbortController().signal,
    read,
    getPrefix: (prefix) => read({ prefix }),
    get: (key) => read({ key }).then(({ kvs, revision }) => ({ kv: kvs[0], revision })),
    async repeatableTxn(txn) {
      await before?.(txn);
      const { succeeded } = keys.txn(space.txn(txn) as Transaction) as { succeeded: boolean };
      return { succeeded, revision: BigInt(keys.revision) };
    },
    grantLease: (ttl, _signal, id = ++leases) => Promise.resolve({ id, ttl: keys.grant(String(id), ttl, 0) }),
    keepAlive: (id) => Promise.resolve(keys.renew(String(id), 0)),
    revokeLease: (id) => Promise.resolve().then(() => keys.revoke(String(id))),
  };
  return client as Etcd;
}
