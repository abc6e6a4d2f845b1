import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Peers } from '../../src/member/observe/peers.js';
import { SecondOpinion } from '../../src/member/observe/primary/second-opinion.js';
import { parseAddress } from '../../src/domain/address.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import { sleep } from '../../src/util/time/deadline.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;

/**
 * "The record" is the key in etcd that names the primary and the members that may be promoted. Each member remembers
 * the newest version of the record that it has seen. The record in etcd can be outdated, for example after etcd was
 * restored from a backup. To detect this, a member asks the other members which version they remember.
 */
describe('asking the other members for the newest record', () => {
  const address = parseAddress('10.0.0.1');
  const members = ['pg01', 'pg02'].map((name) => ({ name, host: name, address, port: 5432, api: '' }));
  const newer = { system: '7', timeline: 4, counter: 9 };

  /** pg01 asks pg02 for the newest record. pg02 answers after `ms()` milliseconds. */
  const peers = (ms: () => number, isRunning: () => boolean): Peers =>
    new Peers({
      ...{ member: 'pg01', members: () => members, isRunning, seen: () => undefined },
      ask: async (_, signal) => {
        await sleep(ms(), signal);
        signal.throwIfAborted();
        return newer;
      },
    });

  it('waits for a slow member that has never been asked before', async () => {
    const asking = peers(() => 300, () => true); // oxfmt-ignore
    assert.deepEqual(await asking.newestSeen(never), newer);
  });

  it('remembers the last answers for a handover', async () => {
    const asking = peers(() => 0, () => true); // oxfmt-ignore
    assert.deepEqual(asking.lastSeen, []);
    await asking.allSeen(never);
    assert.deepEqual(asking.lastSeen, [newer]);
  });

  it('waits for a slow member that was down but is running again', async () => {
    let [ms, runs] = [3_600_000, false];
    const asking = peers(() => ms, () => runs); // oxfmt-ignore
    assert.equal(await asking.newestSeen(never), undefined);
    [ms, runs] = [300, true];
    assert.deepEqual(await asking.newestSeen(never), newer);
  });

  it('does not hold a timeout against a member for long after its return', async (t) => {
    let [ms, runs] = [0, true];
    const asking = peers(() => ms, () => runs); // oxfmt-ignore
    const life = new AbortController();
    const running = asking.run(life.signal);
    t.after(async () => {
      life.abort();
      await running;
    });
    await sleep(1_500, never);
    [ms, runs] = [3_600_000, false];
    await asking.newestSeen(never);
    await sleep(2_000, never);
    assert.equal(asking.answers('pg02'), false);
    [ms, runs] = [0, true];
    await sleep(600, never);
    assert.equal(asking.answers('pg02'), true);
  });

  it('finds the newest record whichever member has seen it, including this one', async () => {
    const three = ['pg01', 'pg02', 'pg03'].map((name) => ({
      name,
      host: name,
      address,
      port: 5432,
      api: '',
    }));
    for (const { name: witness } of three) {
      const seenBy = (name: string) => (name === witness ? newer : { ...newer, counter: 8 });
      const asking = new Peers({
        ...{ member: 'pg01', members: () => three, isRunning: () => false, seen: () => seenBy('pg01') },
        ask: async ({ name }, signal) => {
          await sleep(name === witness ? 900 : 1, signal);
          signal.throwIfAborted();
          return seenBy(name);
        },
      });
      assert.deepEqual(await asking.newestSeen(never), newer);
      assert.ok((await asking.allSeen(never)).includes(newer));
      assert.ok(asking.lastSeen.includes(newer));
    }
  });

  it('counts an answer even if another request to that member fails meanwhile', async () => {
    const three = ['pg01', 'pg02', 'pg03'].map((name) => ({
      name,
      host: name,
      address,
      port: 5432,
      api: '',
    }));
    let isDown = false;
    const asking = new Peers({
      ...{ member: 'pg01', members: () => three, isRunning: () => true, seen: () => undefined },
      ask: async ({ name }, signal) => {
        if (name === 'pg02' && !isDown) return newer;
        if (name === 'pg03') await sleep(500, signal);
        throw new Error('connection refused');
      },
    });
    const newest = asking.newestSeen(never);
    await sleep(100, never);
    isDown = true;
    assert.deepEqual(await asking.allSeen(never), []);
    assert.deepEqual(await newest, newer);
  });

  it('returns no incomplete result after an abort', async () => {
    const asking = peers(() => 300, () => true); // oxfmt-ignore
    await assert.rejects(asking.allSeen(AbortSignal.timeout(10)));
    await assert.rejects(asking.newestSeen(AbortSignal.timeout(10)));
  });

  it('keeps the answers for a handover fresh by asking every ten seconds', async () => {
    let asked = 0;
    const asking = peers(() => (asked += 1), () => true); // oxfmt-ignore
    await asking.run(AbortSignal.timeout(12_000));
    assert.deepEqual([asked, asking.lastSeen], [2, [newer]]);
  });

  describe('with a distant member of priority 0', () => {
    const older = { ...newer, counter: 8 };
    const four = ['pg01', 'pg02', 'pg03', 'pg04'].map((name) => ({
      ...{ name, host: name, address, port: 5432, api: '' },
    }));

    /** pg04 answers after 400 ms, and only it has seen the newer record. */
    const withDistant = (down?: string): Peers =>
      new Peers({
        ...{ member: 'pg01', members: () => four, isRunning: () => true, seen: () => older },
        mayBeDistant: (name) => name === 'pg04',
        ask: async ({ name }, signal) => {
          if (name === down) throw new Error('connection refused');
          await sleep(name === 'pg04' ? 400 : 10, signal);
          return name === 'pg04' ? newer : older;
        },
      });

    it('replaces a lost standby without waiting for it, and counts its answer from then on', async () => {
      const asking = withDistant();
      const began = performance.now();
      assert.deepEqual(await asking.newestSeen(never, 'pg02'), older);
      assert.ok(performance.now() - began < 100);
      await sleep(500, never);
      assert.deepEqual(await asking.newestSeen(never, 'pg02'), newer);
    });

    it('waits for it if no other member answers', async () => {
      assert.deepEqual(await withDistant('pg03').newestSeen(never, 'pg02'), newer);
    });

    it('waits for it before a promotion', async () => {
      assert.deepEqual(await withDistant().allSeen(never, 'pg02'), [older, older, newer]);
    });
  });
});

describe('a standby that cannot reach the primary asks through etcd whether the primary is alive', () => {
  it('the primary writes its answer into its status report; the answer counts only while the report is in etcd', () => {
    const reports = new Map<string, MemberReport>();
    const quiet = new Set<string>();
    const on = (member: string): SecondOpinion =>
      new SecondOpinion({
        member,
        reports: () => [...reports.values()],
        primary: () => 'pg01',
        isQuiet: () => quiet.has(member),
      });
    const [primary, second, third] = [on('pg01'), on('pg02'), on('pg03')];
    const publish = (): void => {
      for (const [name, opinion] of Object.entries({ pg02: second, pg03: third, pg01: primary })) {
        reports.set(name, {
          ...{ name, state: '', primaryOf: 0, streams: false, record: 1, position: 0n, doing: '' },
          ...{ asks: opinion.question, answers: name === 'pg01' ? opinion.answer : 0 },
        });
      }
    };
    publish();
    assert.equal(second.isAnswered, false);
    for (const name of ['pg02', 'pg03']) {
      quiet.add(name);
      const asking = name === 'pg02' ? second : third;
      assert.equal(asking.isAnswered, false);
      publish();
      assert.equal(asking.isAnswered, true);
    }
    reports.delete('pg01');
    assert.equal(second.isAnswered, false);
  });
});
