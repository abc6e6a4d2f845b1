import assert from 'node:assert/strict';
import { mkdirSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { careKeys } from '../../src/adapters/etcd/stores/keys.js';
import { eventually } from '../support/eventually.js';
import { NativeCluster } from './native-cluster.js';
import { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

/** A host on which a test can change what `getconf` says about glibc. */
class UpdatedMember extends NativeMember {
  override get path(): string {
    return `${join(this.folder, 'bin')}:${super.path}`;
  }

  async rebootWithGlibc(version: string): Promise<void> {
    await this.crash();
    mkdirSync(join(this.folder, 'bin'), { recursive: true });
    writeFileSync(join(this.folder, 'bin', 'getconf'), `#!/bin/sh\necho glibc ${version}\n`, { mode: 0o755 });
    this.start();
  }
}

describe('a primary that restarts with another glibc', () => {
  const patient = { limit: 90_000, every: 100 };
  let cluster: NativeCluster;
  let first: UpdatedMember;
  let second: UpdatedMember;
  const storedOrder = async (): Promise<string> => String(await cluster.etcd.get(careKeys.sortOrder));

  before(async () => {
    cluster = await NativeCluster.prepare();
    first = cluster.addAs((place) => new UpdatedMember(place), 'pg01');
    second = cluster.addAs((place) => new UpdatedMember(place), 'pg02');
    assert.equal((await first.pgcm('create')).status, 0);
    for (const member of cluster.members) member.start();
    await cluster.isComplete();
    await first.ask(`UPDATE pg_database SET datcollate = 'en_US.UTF-8' WHERE datname = 'template0'`);
    await first.ask('CREATE TABLE t AS SELECT 1 AS n');
    // A new pgcm looks for collations at once.
    await first.stop();
    first.start();
    await eventually(async () => (await storedOrder()).includes('["glibc"]'), patient);
  });
  after(() => cluster.remove());

  it('leaves its role, and the WAL that only it has, to a standby with the old order', async () => {
    await first.stop('SIGKILL');
    await second.crash();
    await first.ask('SET synchronous_commit = local; INSERT INTO t VALUES (2)');
    await first.rebootWithGlibc('9.1');
    second.start();
    assert.equal((await cluster.primary()).name, 'pg02');
    assert.equal(await second.ask('SELECT count(*)::int FROM t'), 2);
    await cluster.isComplete();
  });

  it('without such a standby, serves nobody until an administrator accepts the new order', async () => {
    await second.rebootWithGlibc('9.1');
    const waits = async (member: NativeMember): Promise<boolean> =>
      /sorts text differently/.test((await cluster.report(member))?.doing ?? '');
    await eventually(async () => (await waits(first)) && waits(second), patient);
    assert.deepEqual([await first.role(), await second.role()], ['standby', 'standby']);
    const { stdout } = await second.pgcm('status');
    assert.match(stdout.replace(/\s+/g, ' '), /pgcm member set pg02 sort-order=any/);

    const { status, stderr } = await second.pgcm('member', 'set', 'pg02', 'sort-order=any');
    assert.equal(status, 0, stderr);
    assert.equal((await cluster.primary()).name, 'pg02');
    await eventually(async () => (await storedOrder()).includes('9.1'), patient);
  });
});
