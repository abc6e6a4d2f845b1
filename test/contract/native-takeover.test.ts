import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { NativeCluster } from './native-cluster.js';
import { Writer } from './native-writer.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('an existing database', () => {
  let cluster: NativeCluster;
  before(async () => {
    cluster = await NativeCluster.prepare();
  });
  after(() => cluster.remove());

  it('`pgcm create` takes over a running primary without a restart, and keeps its data, settings and clients', async () => {
    const first = cluster.add();
    await first.startForeign('work_mem = 5MB');
    await first.ask('CREATE TABLE precious AS SELECT 42 AS n');
    const client = await Writer.start(first, () => cluster.members);
    await client.writes();
    const { postmaster } = first;
    const { status, stderr, stdout } = await first.pgcm('create');
    assert.equal(status, 0, stderr);
    assert.match(stdout, /taking over the running primary/);
    first.start();
    const second = cluster.add();
    second.start();
    await cluster.isComplete();
    await client.writes();
    assert.equal(first.postmaster, postmaster);
    assert.equal(await first.ask('SHOW work_mem'), '5MB');
    assert.equal(await second.ask('SELECT n FROM precious'), 42);

    process.kill(postmaster, 'SIGKILL');
    assert.equal(await cluster.primary(first), second);
    await client.writes();
    await cluster.isComplete();
    await client.lostNothing(second);
    assert.equal(await first.ask('SHOW work_mem'), '5MB');
  });
});
