import assert from 'node:assert/strict';
import { appendFileSync, existsSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import { becomeServerUser } from './server-process.js';
import { fillSegment, WalArchive } from './wal-archive.js';

becomeServerUser();

describe('a native cluster with a WAL archive', () => {
  let cluster: NativeCluster;
  let archive: WalArchive;
  before(async () => {
    archive = new WalArchive();
    cluster = await NativeCluster.prepare();
  });
  after(async () => {
    await cluster.remove();
    await archive.remove();
  });

  it('an old primary rejoins after a clean shutdown, and a restore finds the rows of both primaries', async () => {
    const old = cluster.add();
    assert.equal((await old.pgcm('create')).status, 0);
    appendFileSync(join(old.data, 'postgresql.conf'), `${archive.settings()}\n`);
    old.start();
    const next = cluster.add();
    next.start();
    await cluster.isComplete();
    await old.ask('CREATE TABLE t (n int)');
    await archive.takeBackup(old.folder, 5432);
    await archive.gets(await fillSegment(old));

    // The standby misses the shutdown checkpoint, so the old primary ends beyond the fork.
    archive.set('failing');
    const left = await fillSegment(old);
    await old.stop();
    await next.stop('SIGKILL');
    await next.crash();
    process.kill(old.postmaster, 'SIGINT');
    await eventually(() => !existsSync(join(old.data, 'postmaster.pid')), { limit: 60_000 });
    archive.set('working');
    next.start();
    assert.equal(await cluster.primary(), next);
    await archive.gets(await fillSegment(next));

    old.start();
    await cluster.isComplete();
    await archive.gets(left);
    assert.equal(await archive.restore('SELECT count(*)::int FROM t'), 3);
    for (const member of cluster.members) {
      await eventually(async () => (await member.ask('SHOW restore_command')) === archive.restoreCommand);
    }
  });
});
