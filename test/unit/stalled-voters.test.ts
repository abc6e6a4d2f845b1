import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { askVoters, reachesMostVoters } from '../../src/adapters/etcd/voters.js';
import { sleep } from '../../src/util/time/deadline.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

/** All members answer and know a leader. @param times how long each one needs for a write */
async function votes(...times: readonly number[]): Promise<readonly boolean[] | undefined> {
  const all = times.map((time, at) => ({ time, id: `${at + 1}`, url: `http://m${at}`, leader: '1' }));
  const members = all.map(({ id, url }) => ({ ID: id, name: id, peerURLs: [url], clientURLs: [url] }));
  const testWrites: Etcd['testWrites'] = async (_, onStored, { signal }) => {
    await Promise.all(
      all.map(async ({ time, url }) => (await sleep(time, signal)) === 'elapsed' && onStored(url)),
    );
  };
  const etcd = {
    testWrites,
    rollCall: () => Promise.resolve(all),
    call: () => Promise.resolve({ members }),
    standings: () => Promise.resolve(all),
  };
  return (await askVoters(etcd as unknown as Etcd, new AbortController().signal))?.map(({ works }) => works);
}

it('a member of etcd that answers but stores no write is no vote, unless all are slow', async () => {
  assert.deepEqual(await votes(5, 60_000, 900), [true, false, true]);
  assert.deepEqual(await votes(1_000, 2_000, 1_200), [true, true, true]);
});

it('a host is cut off unless most voters answer it', async () => {
  const reaches = (...ids: readonly string[]): Promise<boolean> => {
    const rollCall = () => Promise.resolve(ids.map((id) => ({ id, voters: ['1', '2', '3'] })));
    return reachesMostVoters({ rollCall }, new AbortController().signal);
  };
  assert.equal(await reaches('1', '3'), true);
  assert.equal(await reaches('1', '1', 'learner'), false);
  assert.equal(await reaches(), false);
});
