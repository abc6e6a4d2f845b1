import assert from 'node:assert/strict';
import { it } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { follow } from '../../src/adapters/etcd/client/watch.js';
import { untilAborted } from '../../src/util/time/deadline.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const at = (modRevision: bigint) => ({
  key: '/k',
  value: Buffer.from(''),
  createRevision: 1n,
  modRevision,
  lease: 0n,
});

it('follow() reports a state once, if a poll overtakes a change that the watch has just delivered', async () => {
  const [stop, polled] = [new AbortController(), new AbortController()];
  let onChanges: ((changes: unknown) => void) | undefined;
  const ended = new Promise((resolve) => stop.signal.addEventListener('abort', () => resolve(undefined)));
  const etcd = {
    url: 'one',
    closed: new AbortController().signal,
    onMove: () => () => undefined,
    watch(_range: unknown, listener: typeof onChanges) {
      onChanges = listener;
      return Promise.resolve({ url: 'one', ended });
    },
    readTogether() {
      if (onChanges === undefined) return Promise.resolve({ kvs: [at(1n)], revision: 1n });
      onChanges([{ kind: 'put', kv: at(2n) }]);
      polled.abort();
      return Promise.resolve({ kvs: [at(3n)], revision: 3n });
    },
  } as unknown as Etcd;
  const seen: bigint[] = [];
  const options = { range: { key: '/k' }, pollInterval: 1, getTimeout: 1_000, log: new FakeLog() };
  const following = follow(etcd, options, ({ revision }) => seen.push(revision), stop.signal);
  await untilAborted(polled.signal);
  await nextTurn();
  stop.abort();
  await following;
  assert.deepEqual(seen, [1n, 3n]);
});
