import type { Log } from '../../../../domain/log.js';
import type { Limit } from '../../../../domain/time.js';
import { untilAborted } from '../../../../util/time/deadline.js';
import { retryForever, type Backoff } from '../../../../util/time/retry.js';
import type { Etcd } from '../../client/client.js';
import { isDenied } from '../../client/failure.js';
import type { KeyValue } from '../../client/kv.js';
import { follow } from '../../client/watch.js';
import { readMarker } from '../change-marker.js';
import { clientChangesMarker as key } from '../keys.js';

/** Tells the proxies that the primary has new roles or rules. A change is named by the revision of its write. */

const nameOf = (kv: KeyValue | undefined): string => String(kv?.modRevision ?? 0n);

export async function announceClientChange(etcd: Etcd, signal: AbortSignal): Promise<void> {
  const { write } = await readMarker(etcd, key, signal);
  await etcd.repeatableTxn({ compare: [], then: [write] }, signal);
}

export const lastClientChange = async (etcd: Etcd, signal: AbortSignal): Promise<string> =>
  nameOf((await etcd.get(key, signal)).kv);

const RETRY: Backoff = { min: 500, max: 5_000 };

/** The proxy's regular rounds make up for a change that the watch misses. */
const RARELY = 3_600_000;

/** Reports the last change, and each later one. Reports nothing if the proxy's role in etcd may not read the key. */
export async function followClientChanges(
  etcd: Etcd,
  options: { readonly getTimeout: Limit; readonly log: Log },
  onChange: (change: string) => void,
  signal: AbortSignal,
): Promise<void> {
  const mayRead = (): Promise<boolean> =>
    lastClientChange(etcd, signal).then(
      () => true,
      (error: unknown) => (isDenied(error) ? false : Promise.reject(error as Error)),
    );
  // Other parts of the proxy report an etcd that does not answer.
  const allowed = await retryForever(mayRead, RETRY, signal, () => undefined);
  if (allowed?.value !== true) return untilAborted(signal);
  return follow(
    etcd,
    { ...options, pollInterval: RARELY, range: { key } },
    ({ kvs }) => onChange(nameOf(kvs[0])),
    signal,
  );
}
