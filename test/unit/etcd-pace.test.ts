import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { MemberFailure } from '../../src/adapters/etcd/client/failure.js';
import type { EtcdConnection, Limits } from '../../src/adapters/etcd/client/member.js';
import { EtcdConnections } from '../../src/adapters/etcd/client/members.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();
const never = new AbortController().signal;

function cluster() {
  const all = [1, 2, 3].map((n) => ({ url: `http://127.0.0.${n}:1` }) as EtcdConnection);
  const sent: string[] = [];
  const taking =
    (ms: number) =>
    async ({ url }: EtcdConnection, { signal, timeout }: Limits) => {
      sent.push(url);
      if ((await sleep(Math.min(ms, timeout), signal)) === 'aborted')
        throw new MemberFailure('aborted', url, '');
      if (ms > timeout) throw new MemberFailure('timed-out', url, 'no answer');
      return 'done';
    };
  return { members: new EtcdConnections(all, 3_000, new FakeLog(), () => []), sent, taking };
}

describe('an etcd on slow disks', () => {
  it('gets more time and no duplicates once it has answered slowly, even after a quick answer', async () => {
    const { members, sent, taking } = cluster();
    for (const ms of [2_500, 1]) await members.repeatable('get', never, taking(ms));
    sent.length = 0;
    assert.equal(await members.repeatable('put', never, taking(4_000)), 'done');
    assert.equal(sent.length, 1);
  });

  it('gets the whole time for a write after a slow probe', async () => {
    const { members, taking } = cluster();
    assert.equal(await members.once('put', never, taking(2_900), taking(4_000)), 'done');
  });

  it('gets the usual time when the slow answers are past, however often it has not answered', async () => {
    const { members, taking } = cluster();
    await members.repeatable('get', never, taking(2_500));
    await sleep(15_000, never);
    for (let round = 0; round < 2; round += 1)
      await assert.rejects(members.repeatable('get', never, taking(3_100)), /no answer/);
  });
});
