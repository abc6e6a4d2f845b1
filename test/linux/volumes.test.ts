import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { afterEach, beforeEach, it } from 'node:test';
import { requireMounted, requireVolume, type ReadHostFile } from '../../src/adapters/postgres/disk/volume.js';

let top: string;
beforeEach(() => void (top = realpathSync(mkdtempSync(join(tmpdir(), 'pgcm-volumes-')))));
afterEach(() => rmSync(top, { recursive: true }));

const host =
  (files: Readonly<Record<string, string>>): ReadHostFile =>
  (path) =>
    Promise.resolve(files[path]);
const listing = (mount: string): ReadHostFile =>
  host({ '/etc/fstab': `UUID=1 / ext4 defaults\n#UUID=3 ${top} ext4\nUUID=2\t${mount} xfs nofail\n` });

it('a directory on a volume that is not mounted is refused, also through a link', async () => {
  mkdirSync(`${top}/disk`);
  symlinkSync(`${top}/disk`, `${top}/link`);
  symlinkSync(`${top}/disk/postgresql`, `${top}/dangling`);
  for (const [folder, mount] of [
    ['disk', 'disk/'],
    ['disk/17/pgcm', 'disk'],
    ['link/data', 'disk'],
    ['link/data', 'link'],
    ['dangling/17/pgcm', 'disk'],
    ['a b/data', String.raw`a\040b`],
  ])
    await assert.rejects(
      requireMounted('pg01', `${top}/${folder}`, listing(`${top}/${mount}`)),
      /pg01 .* from \/etc\/fstab is not mounted.*: mount /,
    );
});

it('a volume that is mounted, or lies elsewhere, is no obstacle', async () => {
  await requireMounted('pg01', '/proc/data', listing('/proc'));
  await requireMounted('pg01', `${top}/disk2/data`, listing(`${top}/disk`));
  await requireMounted('pg01', `${top}/disk/data`, host({}));
});

it('a mount unit declares a volume too, unless it is masked', async () => {
  const check = (text: string): Promise<void> =>
    requireMounted(
      'pg01',
      '/no-such/disk/data',
      host({ '/etc/systemd/system/no\\x2dsuch-disk.mount': text }),
    );
  await assert.rejects(check('[Mount]\n'), /systemctl start \/no-such\/disk$/);
  await check('');
});

it('a member without data gets none there, but one that has its data there stays repairable', async () => {
  const member = { member: 'pg01', dataDirectory: `${top}/disk/data`, stateDirectory: top };
  await assert.rejects(requireVolume(member, listing(`${top}/disk`)), /not mounted/);
  mkdirSync(member.dataDirectory, { recursive: true });
  writeFileSync(`${member.dataDirectory}/PG_VERSION`, '17\n');
  await requireVolume(member, listing(`${top}/disk`));
});
