import assert from 'node:assert/strict';
import { it } from 'node:test';
import { isReportedUp } from '../../src/domain/cluster/published-topology.js';
import { eventually, stays } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import { Writer } from './native-writer.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

// No watchdog can end a process that waits for a hanging disk. The walsenders need no disk, so the standbys stream on.
it('a primary whose pgcm is stuck stays while it commits, and is replaced when its WAL stands still', async (t) => {
  const cluster = await NativeCluster.start(3);
  t.after(() => cluster.remove());
  const stuck = await cluster.primary();
  const writer = await Writer.start(stuck, () => cluster.members, 200);
  t.after(() => writer.stop());
  await writer.writes(5);

  const thaw = stuck.freezePgcm();
  const isKept = async () => {
    const record = await cluster.record();
    return record?.primary === stuck.name && record.claim === undefined;
  };
  try {
    await stays(isKept, 35_000);
    await writer.writes(5);
    assert.ok(isReportedUp(await cluster.topology()), 'a slow login would begin a hold');
    await writer.stop();
    await writer.lostNothing(await cluster.primary(stuck));
  } finally {
    thaw();
  }
  await cluster.isComplete();
  assert.equal(await stuck.role(), 'standby');
});

it('a hanging login may begin a hold before a stuck primary is replaced, but only while no WAL arrives', async (t) => {
  const cluster = await NativeCluster.start(3);
  t.after(() => cluster.remove());
  const stuck = await cluster.primary();
  const mayHold = async () => !isReportedUp(await cluster.topology());
  await eventually(async () => !(await mayHold()));

  const thaw = stuck.freezePgcm();
  try {
    await eventually(mayHold, { limit: 30_000 });
    const record = await cluster.record();
    assert.deepEqual([record?.primary, record?.claim], [stuck.name, undefined]);
    const writer = await Writer.start(stuck, () => cluster.members, 200);
    t.after(() => writer.stop());
    await eventually(async () => !(await mayHold()), { limit: 10_000 });
    assert.deepEqual((await cluster.topology())?.primary.name, stuck.name);
    await writer.stop();
  } finally {
    thaw();
  }
});
