import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { setImmediate as nextTurn } from 'node:timers/promises';
import type { Walsender } from '../../src/domain/replication/replication.js';
import { StandbyHosts } from '../../src/member/replication/standby-hosts.js';
import { never } from '../fakes/switchover-run.js';

const lagging: Walsender = {
  ...{ pid: 1, started: 'then', name: 'pg02', address: '10.0.0.2', slot: 'pg02', state: 'streaming' },
  ...{ place: 1, sent: 200n, flushed: 100n, reply: 'a' },
};

describe('watching the hosts of the synchronous standbys', () => {
  let probes: number[];
  let isDead: boolean;
  let wakeUps: number;
  let hosts: StandbyHosts;
  beforeEach(() => {
    [probes, isDead, wakeUps] = [[], true, 0];
    const isSilent = (_: string, within: number): Promise<boolean> => {
      probes.push(within);
      return Promise.resolve(isDead);
    };
    hosts = new StandbyHosts({ silence: 500, isSilent }, () => (wakeUps += 1));
  });

  /** Looks every `step` ms of simulated time, once for each entry. Returns how often the standby was reported. */
  async function reports(looks: readonly Partial<Walsender>[], step = 100): Promise<number> {
    let count = 0;
    for (const [index, parts] of looks.entries()) {
      const look = { names: '', flushed: 200n, statusInterval: 0, walsenders: [{ ...lagging, ...parts }] };
      count += hosts.update(look, index * step, never).size;
      await nextTurn();
    }
    return count;
  }
  const often = (parts: Partial<Walsender>): Partial<Walsender>[] => Array.from({ length: 20 }, () => parts);

  it('reports a standby whose host gives no sign of life for silence-timeout', async () => {
    assert.equal(await reports([{}, {}, {}]), 1);
    assert.deepEqual([probes, wakeUps], [[400], 1]);
  });

  it('does not report a slow standby whose host answers', async () => {
    isDead = false;
    assert.equal(await reports(often({})), 0);
  });

  it('does not report a standby that replies during the probe', async () => {
    assert.equal(await reports([{}, {}, { reply: 'b' }, { reply: 'c' }]), 0);
  });

  it('gives the host time to answer after pgcm itself was frozen', async () => {
    await reports([{}, {}], 60_000);
    assert.deepEqual(probes, [350]);
  });

  it('sends no probe to a standby that is idle, that keeps replying, or that commits do not wait for', async () => {
    await reports(often({ flushed: 200n }));
    await reports(often({}).map((_, index) => ({ reply: String(index) })));
    await reports(often({ place: 0 }));
    assert.deepEqual(probes, []);
  });

  it('sends no probe to a standby that catches up, or that has just reconnected', async () => {
    await reports(often({ state: 'catchup' }));
    await reports([{}, { pid: 2 }, { pid: 2, started: 'later' }]);
    assert.deepEqual(probes, []);
  });

  it('probes a host that answers again and again, and counts its silence from the last answer', async () => {
    isDead = false;
    await reports([{}, {}, {}, {}]);
    assert.deepEqual(probes, [400, 400, 400]);
  });

  it('sends one probe at a time', async (t) => {
    const isSilent = t.mock.fn(() => new Promise<boolean>(() => undefined));
    hosts = new StandbyHosts({ silence: 500, isSilent }, () => undefined);
    assert.deepEqual([await reports(often({})), isSilent.mock.callCount()], [0, 1]);
  });

  it('reports one silent probe only once', async () => {
    assert.equal(await reports([{}, {}, {}, {}]), 1);
  });
});
