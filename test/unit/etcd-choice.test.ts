import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { EtcdConnection } from '../../src/adapters/etcd/client/member.js';
import { EtcdConnections } from '../../src/adapters/etcd/client/members.js';
import { choosingEtcdMember } from '../../src/daemons/proxy/etcd-choice.js';
import { parseAddress } from '../../src/domain/address.js';
import type { VerifiedRoute } from '../../src/proxy/routing/route-applier.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const urls = ['http://127.0.0.1:1', 'http://127.0.0.2:1'];
const answer = (): Promise<void> => Promise.resolve();
const answerLate = (): Promise<unknown> => sleep(100, never);

describe('the choice of an etcd member', () => {
  it('follows a new route within a second, even one that arrives during the previous choice', async () => {
    const verified = new Latest<VerifiedRoute | undefined>(undefined);
    const avoided: (string | undefined)[] = [];
    const chooseMember = (primary: string | undefined): Promise<void> => {
      avoided.push(primary);
      if (primary === undefined)
        verified.set({ route: { address: parseAddress('127.0.0.2'), revision: 1n }, at: '' });
      return Promise.resolve();
    };
    const stop = new AbortController();
    const running = choosingEtcdMember({ chooseMember }, verified).run(stop.signal);
    await sleep(2_100, never);
    stop.abort();
    await running;
    assert.deepEqual(avoided, [undefined, '127.0.0.2']);
  });

  for (const kind of ['read', 'write']) {
    it(`outlasts the former member's late answer to a ${kind}`, async () => {
      const connections = urls.map((url) => ({ url }) as EtcdConnection);
      const members = new EtcdConnections(connections, 30_000, new FakeLog(), () => []);
      await members.repeatable('get', never, answer);
      const call =
        kind === 'read'
          ? members.repeatable('get', never, answerLate)
          : members.once('put', never, answer, answerLate);
      await sleep(10, never);
      await members.prefer((host) => (host === '127.0.0.1' ? 2 : 1), never, answer);
      await call;
      assert.equal(members.current.url, urls[1]);
    });
  }
});
