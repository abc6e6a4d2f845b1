import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { readdirSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { sendSignal } from '../../src/adapters/postgres/process/processes.js';
import { eventually } from '../support/eventually.js';
import type { NativeMember } from './native-member.js';
import { RootShell } from './root-shell.js';
import { becomeServerUser } from './server-process.js';
import { processesOf } from './upgrade-faults.js';
import { besideData, CONTENT, NEW, OLD, UpgradedCluster } from './upgraded-cluster.js';

const root = new RootShell();
becomeServerUser();

const diskOf = ({ folder }: NativeMember): string => join(folder, 'fast disk');

/** What is on the disk of the tablespace, and what pgcm keeps with the data. Numbers that vary are left out. */
function foldersOf(member: NativeMember): string[] {
  const disk = diskOf(member);
  return [
    ...readdirSync(disk).flatMap((name) =>
      name.startsWith('pgcm-') ? `place/${readdirSync(join(disk, name)).join()}` : name,
    ),
    ...readdirSync(member.data).filter((name) => name.startsWith('pgsql_tmp')),
    ...besideData(member),
  ]
    .filter((name) => name !== 'lost+found')
    .map((name) => name.replace(/_\d{9}/g, ''))
    .sort();
}

describe('a major upgrade with tablespaces, and data directories that are mount points', () => {
  let site: UpgradedCluster;
  let content: unknown;
  before(async () => {
    site = await UpgradedCluster.start();
    content = await site.sql(CONTENT);
    // The members share one machine, so the tablespaces begin in each data directory, and then move to their disks.
    const client = (await site.cluster.primary()).client();
    await client.connect();
    for (const statement of [
      'SET allow_in_place_tablespaces = on',
      ...['fast', 'unused'].map((name) => `CREATE TABLESPACE ${name} LOCATION ''`),
      ...['TABLE odd', 'TABLE written', 'TABLE scratch', 'INDEX even_pkey'].map(
        (what) => `ALTER ${what} SET TABLESPACE fast`,
      ),
      'CREATE DATABASE whole TABLESPACE fast',
    ])
      await client.query(statement);
    await client.end();
    const { members } = site.cluster;
    for (const member of members)
      await eventually(
        async () => (await member.ask(`SELECT 1 FROM pg_database WHERE datname = 'whole'`)) === 1,
        { limit: 60_000 },
      );
    await site.sql('CHECKPOINT');
    await Promise.all(members.map((member) => member.stop()));
    for (const member of members) {
      const { data, folder } = member;
      execFileSync(`/usr/lib/postgresql/${OLD}/bin/pg_ctl`, ['stop', '--pgdata', data]);
      for (const [index, oid] of readdirSync(join(data, 'pg_tblspc')).sort().entries()) {
        const disk = index === 0 ? diskOf(member) : join(folder, 'unused');
        execFileSync('mv', [join(data, 'pg_tblspc', oid), disk]);
        symlinkSync(disk, join(data, 'pg_tblspc', oid));
      }
      writeFileSync(join(diskOf(member), 'notes'), '');
      for (const disk of [diskOf(member), data]) await root.mount(disk);
      await root.run('chown postgres "$1/lost+found"', data);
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

  const fileOfTable = async (member: NativeMember): Promise<readonly number[]> => {
    const { dev, ino } = statSync(
      join(member.data, String(await member.ask(`SELECT pg_relation_filepath('odd')`))),
    );
    return [dev, ino];
  };

  it('is undone without a trace if pgcm and pg_upgrade die after they have written to a tablespace', async () => {
    const primary = await site.cluster.primary();
    const upgrading = site.upgrade(4);
    await Promise.race([
      upgrading,
      eventually(() => foldersOf(primary).includes(`PG_${NEW}`), { limit: 300_000, every: 20 }),
    ]);
    await primary.stop('SIGKILL');
    for (const pid of processesOf(primary, /^\S*\/pg_upgrade\0/)) sendSignal(pid, 'SIGKILL');
    primary.start();
    await upgrading;
    await site.lostNothing();
    await site.allRun(OLD, content);
    // A standby takes over if pgcm is slow to return. pg_rewind would delete the notes, so the old primary then gets a copy.
    const isReplaced = (await site.cluster.primary()) !== primary;
    const expected = isReplaced ? ['notes', `place/PG_${OLD}`] : [`PG_${OLD}`, 'notes'];
    assert.deepEqual(foldersOf(primary), expected, site.cluster.story());
    await site.cluster.member('pg02').pgcm('cleanup');
    await site.isWell();
  });

  it('goes back to the reserve, if the disk of each tablespace has room', async () => {
    await site.upgrade(0);
    await site.lostNothing();
    await site.stopWriting();
    assert.equal(await site.sql(CONTENT), content);
    await site.sql('DELETE FROM odd');
    const disk = diskOf(await site.cluster.primary());
    const resize = 'mount -o "remount,size=$(($(df -k --output=used "$1" | tail -n 1) + $2))k" "$1"';
    await root.run(resize, disk, '5000');
    const said = await site
      .pgcm(3, 'upgrade', '--back', '--yes')
      .finally(() => root.run(resize, disk, '2000000'));
    assert.match(said, /fast\s+disk[^]*reserve\s+needs/);
    await site.pgcm(0, 'upgrade', '--back', '--yes');
    await site.pgcm(0, 'upgrade', '--finish');
    await site.allRun(OLD, content);
    await site.isWell();
  });

  it('links the tables on every member, and leaves only the new version', async () => {
    const { members } = site.cluster;
    const files = await Promise.all(members.map(fileOfTable));
    await site.upgrade(0);
    await site.pgcm(0, 'upgrade', '--finish');
    assert.match(await site.pgcm(0, 'upgrade', '--finish', '--force'), /o data of another version is left/);
    await site.allRun(NEW, content);
    assert.deepEqual(await Promise.all(members.map(fileOfTable)), files);
    for (const member of members) {
      assert.deepEqual(foldersOf(member), ['notes', `place/PG_${NEW}`]);
      await member.ask(`SELECT bt_index_check('even_pkey', true)`);
      assert.equal(await member.ask(`SELECT pg_database_size('whole') > 5e6`), true);
    }
    await site.sql('CREATE TABLE later TABLESPACE unused AS TABLE scratch');
    await site.isWell();
  });
});
