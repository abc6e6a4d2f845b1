import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { EtcdLeader } from '../../src/member/duties/etcd-leader.js';
import { events } from '../../src/domain/events.js';
import { MemberFailure } from '../../src/adapters/etcd/client/failure.js';
import { moveLeader } from '../../src/adapters/etcd/client/leader.js';
import type { EtcdConnection } from '../../src/adapters/etcd/client/member.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { PgcmError } from '../../src/domain/errors.js';

useVirtualTime();

const DENIED = 'etcdserver: permission denied';

describe('moving the leader of etcd', () => {
  /** Member 1 is the leader. @param leaders whom each member that answers takes for the leader */
  async function transfers(
    leaders: Readonly<Record<string, string>>,
    refusal?: string,
  ): Promise<readonly string[]> {
    const tried: string[] = [];
    const members = ['1', '2', '3', '4'].map((ID) => ({
      ...{ ID, name: `pg0${ID}`, isLearner: ID === '2', clientURLs: [`https://10.0.0.${ID}:2379`] },
    }));
    const exec = (_service: string, method: string, { targetID }: { targetID: string }): Promise<object> => {
      if (method === 'moveLeader') tried.push(targetID);
      if (method === 'moveLeader' && refusal !== undefined)
        return Promise.reject(new MemberFailure('refused', '', refusal));
      return Promise.resolve({ header: { member_id: '1' }, leader: '1', members });
    };
    const standings = Object.entries(leaders).map(([id, leader]) => ({ id, leader }));
    await moveLeader(
      { within: () => ({ exec }) } as unknown as EtcdConnection,
      { signal: new AbortController().signal, timeout: 1_000 },
      { avoid: [], onlyIfBetter: false },
      { allAnswer: () => Promise.resolve(false), standings: () => Promise.resolve(standings) },
    );
    return tried;
  }

  it('passes over a learner, a member that is down, and one that is cut off', async () => {
    assert.deepEqual(await transfers({ 2: '1', 3: '1', 4: '1' }), ['3']);
    assert.deepEqual(await transfers({ 2: '1', 4: '1' }), ['4']);
    assert.deepEqual(await transfers({ 2: '1', 3: '0', 4: '1' }), ['4']);
    assert.deepEqual(await transfers({}), []);
  });

  it('tries the next member after a refusal, but reports a missing right', async () => {
    assert.deepEqual(await transfers({ 3: '1', 4: '1' }, 'etcdserver: bad leader transferee'), ['3', '4']);
    await assert.rejects(transfers({ 3: '1', 4: '1' }, DENIED), { code: 'forbidden' });
  });

  it('supervise warns once about the missing right, and not about other failures', async () => {
    const [log, stop] = [new FakeLog(), new AbortController()];
    const failures = [new Error('no answer'), ...[1, 2].map(() => new PgcmError('forbidden', DENIED))];
    const leader = new EtcdLeader({
      ...{ member: 'pg01', primary: () => ({ name: 'pg01', address: undefined }), needed: () => [] },
      ...{ chooseEtcdMember: () => Promise.resolve(), log },
      moveLeader: () => {
        if (failures.length === 1) stop.abort();
        return Promise.reject(failures.shift() ?? new Error());
      },
    });
    while (!stop.signal.aborted) await leader.look(stop.signal);
    assert.deepEqual(
      log.lines.map(({ event, error }) => [event, error]),
      [[events.configWarning, DENIED]],
    );
    assert.match(log.lines[0]?.msg ?? '', /away from pg01.*grant-role USER root/);
  });
});
