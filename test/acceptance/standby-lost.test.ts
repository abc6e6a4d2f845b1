import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { lostAndDoubt } from '../../bench/common/measure.js';
import { idsOnNode, makeTables, spreadClients, startLoad, stopLoad } from '../../bench/load/under-load.js';
import { events } from '../../src/domain/events.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';

describe('a native cluster whose synchronous standby loses its power', () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-standby-lost');
  });
  after(() => cluster.down());

  it('replaces the standby, and moves the primary without that host', async () => {
    const { playground } = cluster;
    const [primary, lost] = [await cluster.primary(), await cluster.sync()];
    const third = cluster.nodes.find((node) => node !== primary && node !== lost) ?? assert.fail();
    await cluster.untilEtcdLeaderStays();
    await makeTables(playground, primary);
    const hosts = (await playground.hostsWith('proxy')).filter(({ name }) => name !== lost);
    const load = await startLoad(playground, spreadClients(hosts, 3));
    try {
      await load.reached('started', new AbortController().signal);
      const mark = await cluster.logMark(primary, 'pgcm-supervise');
      await playground.kill(lost);
      await eventually(async () => (await cluster.sync()) === third, { limit: 30_000 });
      const log = await cluster.logSince(primary, 'pgcm-supervise', mark);
      const ended = log.find(({ event }) => event === events.walsenderEnded);
      assert.deepEqual([ended?.['standby'], ended?.['silent']], [lost, 'host']);

      const run = await FailoverRun.start(playground, third);
      assert.equal(await run.status(), 0, run.text);
      const notice = run.lines.find(({ kind }) => kind === 'host-down');
      assert.match(String(notice?.['msg']), new RegExp(`^${lost}: this host is down`));

      const { acks, failures } = await stopLoad(load);
      assert.deepEqual(failures, []);
      assert.deepEqual(lostAndDoubt(acks, failures, await idsOnNode(playground, third)).lost, []);
    } finally {
      load.kill();
    }
    await playground.start(lost);
    await cluster.heal();
    await cluster.assertCalm();
  });
});
