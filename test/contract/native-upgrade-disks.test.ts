import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { existsSync, readdirSync, realpathSync, renameSync, symlinkSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { RootShell } from './root-shell.js';
import { becomeServerUser } from './server-process.js';
import { besideData, CONTENT, NEW, OLD, UpgradedCluster } from './upgraded-cluster.js';

const root = new RootShell();
becomeServerUser();

describe('a major upgrade with the WAL on disks of its own', () => {
  let site: UpgradedCluster;
  let content: unknown;
  before(async () => {
    site = await UpgradedCluster.start();
    content = await site.sql(CONTENT);
    const { members } = site.cluster;
    await Promise.all(members.map((member) => member.stop()));
    for (const { name, data, folder } of members) {
      execFileSync(`/usr/lib/postgresql/${OLD}/bin/pg_ctl`, ['stop', '--pgdata', data]);
      if (name !== 'pg02') await root.mount(join(data, 'pg_wal'));
      else {
        renameSync(join(data, 'pg_wal'), join(folder, 'wal'));
        symlinkSync(join(folder, 'wal'), join(data, 'pg_wal'));
      }
    }
    for (const member of members) member.start();
    await site.cluster.isComplete();
    await site.isWell();
  });
  after(async () => {
    for (const member of site.cluster.members) await member.crash();
    await root.unmountAll().finally(() => root.end());
    await site.remove();
  });

  it('leaves no old data that could be started, except for the reserve', async () => {
    await site.upgrade(0);
    const old = site.cluster.members.flatMap((member) =>
      besideData(member).flatMap((name) => (name.includes('pgcm-v') ? join(member.folder, name) : [])),
    );
    assert.deepEqual(
      old.map((data) => existsSync(join(data, 'global/pg_control'))),
      [false, false],
    );
    assert.equal(await site.sql(CONTENT), content);
  });

  it('does not go back without room for a second copy', async () => {
    const resize = 'mount -o "remount,size=$(($(df -k --output=used /dev/shm | tail -n 1) + $1))k" /dev/shm';
    await root.run(resize, '20000');
    const said = await site.pgcm(3, 'upgrade', '--back', '--yes').finally(() => root.run(resize, '8000000'));
    assert.match(said, /the copy of the reserve needs/);
  });

  it('keeps the disks on the way back, and through the next upgrade', async () => {
    await site.pgcm(0, 'upgrade', '--back', '--yes');
    await site.pgcm(0, 'upgrade', '--finish');
    await site.allRun(OLD, content);
    await site.isWell();
    await site.upgrade(0);
    await site.pgcm(0, 'upgrade', '--finish');
    await site.allRun(NEW, content);
    for (const member of site.cluster.members) {
      const wal = realpathSync(join(member.data, 'pg_wal'));
      const disk = member.name === 'pg02' ? join(member.folder, 'wal') : wal;
      const places = readdirSync(disk).flatMap((name) => (name.startsWith('pgcm-') ? join(disk, name) : []));
      assert.deepEqual([besideData(member), places], [[], member.name === 'pg02' ? [wal] : []]);
    }
  });
});
