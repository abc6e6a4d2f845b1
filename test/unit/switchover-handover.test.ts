import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import type { TopologyMember } from '../../src/domain/cluster/topology.js';
import { checkupWith } from '../fakes/checkup.js';
import { errorsOf, leftovers, nothing, order, run } from '../fakes/switchover-run.js';
import { FakeCluster } from '../fakes/switchover.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

describe('a switchover in a cluster that hands over', () => {
  let cluster: FakeCluster;
  let change: (member: TopologyMember) => TopologyMember;
  beforeEach(() => {
    cluster = new FakeCluster();
    cluster.rejoined = { kind: 'streaming', already: false, wasClean: true };
    change = (member) => member;
    for (const name of cluster.names) {
      cluster.inspections.set(name, ({ manager = assert.fail(), ...found }) => ({
        ...found,
        manager: {
          ...manager,
          topology: { ...manager.topology, handsOver: true, members: manager.topology.members.map(change) },
        },
      }));
    }
  });

  it('prepares the target before it pauses anybody', async () => {
    const { status, findings } = await run(cluster);
    assert.deepEqual([status, findings], [0, []]);
    assert.ok(order(cluster).includes('prepare'));
    assert.ok(order(cluster).indexOf('prepare') < order(cluster).indexOf('pause'));
  });

  it('uses the old order if the primary runs an older build than the other members', async () => {
    cluster.inspections.delete('pg01');
    const { status } = await run(cluster, {
      ...cluster.context(),
      apis: cluster.context().apis.toReversed(),
    });
    assert.deepEqual([status, order(cluster).includes('prepare')], [0, false]);
  });

  it('pauses nobody if the target is still replaying, unless it is forced', async () => {
    cluster.targetState = 'replaying';
    const report = await run(cluster);
    assert.deepEqual(
      [report.status, report.pause, cluster.primary, leftovers(cluster)],
      [4, 0, 'pg01', nothing],
    );
    assert.match(errorsOf(report), /pg02 is still replaying WAL/);
    assert.equal((await run(cluster, cluster.context({ force: true }))).status, 0);
  });

  it('accepts an asynchronous standby only if it is named, and does not force one that stays asynchronous', async () => {
    cluster.targetState = 'not-synchronous';
    const report = await run(cluster, cluster.context({ to: 'pg03', force: true }));
    assert.equal(report.status, 4);
    assert.match(errorsOf(report), /pg03 is still not a synchronous standby/);
    cluster.targetState = 'ready';
    assert.equal((await run(cluster, cluster.context({ to: 'pg03' }))).status, 0);
    assert.equal(cluster.primary, 'pg03');
    assert.equal((await run(cluster)).to?.name, 'pg02');
  });

  it('is not refused because a standby other than the target does not answer the primary', async () => {
    const handsOver = cluster.inspections.get('pg01') ?? assert.fail();
    cluster.inspections.set('pg01', ({ postgres = assert.fail(), ...found }) => {
      const senders = postgres.senders.map((one) =>
        one.name === 'pg03' ? { ...one, stale: 'it hangs' } : one,
      );
      return handsOver({ ...found, postgres: { ...postgres, senders } });
    });
    assert.equal((await run(cluster, cluster.context({ to: 'pg03' }))).status, 3);
    const { status, findings } = await run(cluster);
    assert.deepEqual(
      [status, findings.map(({ kind, weight }) => [kind, weight])],
      [0, [['stale-walsender', 'notice']]],
    );
  });

  it('says if the old primary did not shut down cleanly', async () => {
    cluster.rejoined = { kind: 'streaming', already: false };
    const { status, findings } = await run(cluster);
    assert.deepEqual(
      [status, findings.map(({ kind, subject }) => [kind, subject])],
      [0, [['forced-handover', 'pg01']]],
    );
  });

  it('is no success while no standby may be promoted', async () => {
    change = (member) => (cluster.primary === 'pg01' ? member : { ...member, syncState: 'async' });
    const report = await run(cluster, cluster.context({ rejoinTimeout: 200 }));
    assert.equal(report.status, 6);
    assert.match(errorsOf(report), /protect: .*no standby of pg02 has every commit/);
  });

  it('is no success while the next standby has stopped its replay', async () => {
    const handsOver = cluster.inspections.get('pg01') ?? assert.fail();
    cluster.inspections.set('pg01', (found) => ({
      ...handsOver(found),
      checkup: checkupWith({ replayPaused: cluster.primary !== 'pg01' }),
    }));
    const report = await run(cluster, cluster.context({ rejoinTimeout: 200 }));
    assert.equal(report.status, 6);
    assert.match(errorsOf(report), /protect: .*pg01 does not replay WAL/);
  });

  it('lets the clients continue as soon as the old primary has taken over again', async () => {
    cluster.onMove = () => void (cluster.timeline += 2);
    const report = await run(cluster, cluster.context({ promoteTimeout: 3_600_000 }));
    assert.deepEqual([report.status, leftovers(cluster)], [5, nothing]);
    assert.match(errorsOf(report), /pg02 was not promoted, and pg01 has become the primary again/);
  });
});
