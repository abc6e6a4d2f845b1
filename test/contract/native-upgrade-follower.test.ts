import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { followerHost, pgcm } from './follower-host.js';
import { NativeCluster } from './native-cluster.js';
import { NativeMember } from './native-member.js';
import { becomeServerUser, serverFolder } from './server-process.js';
import { CONTENT, NEW, OLD, UpgradedCluster, VERSION } from './upgraded-cluster.js';

becomeServerUser();

describe('a follower whose source gets a major upgrade', () => {
  const folder = serverFolder('upgrade-follower');
  const kit = join(folder.path, 'kit.json');
  let site: UpgradedCluster, far: NativeCluster, follower: NativeMember;
  const { read, crash, follow, says, answers } = followerHost(() => follower, kit);

  async function backUpAndSaveKit() {
    await site.pgcm(0, 'backup', 'now');
    writeFileSync(kit, await site.pgcm(0, 'backup', 'kit'));
  }

  before(async () => {
    site = await UpgradedCluster.start({ members: 2 });
    await site.stopWriting();
    far = await NativeCluster.prepare();
    follower = far.addAs((place) => new NativeMember({ ...place, version: OLD }), 'far1');
    await site.pgcm(0, 'backup', 'setup', join(folder.path, 'repository'), '--verify-every=0');
    await backUpAndSaveKit();
    await follow();
    await says(/^0: All is well/);
  });
  after(async () => {
    await crash();
    await Promise.all([site.remove(), far.remove()]);
    folder.remove();
  });

  it('keeps its data, and says what to do', async () => {
    await site.upgrade(0);
    await backUpAndSaveKit();
    await says(new RegExp(`^1: .*PostgreSQL ${NEW}.*major upgrade.*--discard-data`, 's'));
    assert.match(await pgcm(follower, 1, 'follow', 'begin', '--from-backup', kit), /--discard-data/);
    assert.deepEqual([await read(VERSION), await read(CONTENT)], [OLD, await site.sql(CONTENT)]);
  });

  it('follows again with the new version, and takes over', async () => {
    follower.addPrograms(NEW);
    await follow('--discard-data');
    await site.sql('DELETE FROM bulk WHERE id > 100');
    await site.sql('SELECT pg_switch_wal()');
    const content = await site.sql(CONTENT);
    await answers(CONTENT, content);
    await says(/^0: All is well/);
    await Promise.all([...site.cluster.members.map((member) => member.crash()), follower.stop()]);
    const said = await pgcm(
      follower,
      0,
      'create',
      '--from-backup',
      kit,
      '--force',
      '--to',
      new Date().toISOString(),
    );
    assert.match(said, /has no later commit/);
    follower.start();
    await far.primary();
    assert.deepEqual([await follower.ask(VERSION), await follower.ask(CONTENT)], [NEW, content]);
  });
});
