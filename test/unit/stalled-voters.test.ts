import assert from 'node:assert/strict';
import { it } from 'node:test';
import { Etcd } from '../../src/adapters/etcd/client/client.js';
import { Keyspace } from '../../src/adapters/etcd/client/kv.js';
import type { EtcdConnection } from '../../src/adapters/etcd/client/member.js';
import { EtcdConnections } from '../../src/adapters/etcd/client/members.js';
import { silentLog } from '../../src/domain/log.js';
import { askVoters, reachesMostVoters, tryOtherEtcd } from '../../src/adapters/etcd/voters.js';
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

it('a rehearsal meets a member of etcd that has just joined, and passes if that answers', async () => {
  const { signal } = new AbortController();
  const [first, blocked, third] = ['http://m1:2379', 'http://m2:2379', 'http://m3:2379'];
  const listed = [first];
  const answer = (url: string): Promise<unknown> =>
    url === blocked
      ? Promise.reject(new Error('no answer'))
      : Promise.resolve({ header: {}, members: listed.map((one) => ({ clientURLs: [one] })) });
  const open = (urls: readonly string[]): readonly EtcdConnection[] =>
    urls.map((url) => ({ url, within: () => ({ exec: () => answer(url) }) }) as unknown as EtcdConnection);
  const etcd = new Etcd(new EtcdConnections(open(listed), 1_000, silentLog, open), new Keyspace(''), 1_000);
  listed.push(blocked);
  assert.equal((await tryOtherEtcd(etcd, 'm1', signal)).length, 1);
  listed.push(third);
  assert.deepEqual(await tryOtherEtcd(etcd, 'm1', signal), []);
  assert.ok(etcd.knows(third));
});
