import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  closeSync,
  existsSync,
  fstatSync,
  mkdirSync,
  openSync,
  readdirSync,
  renameSync,
  rmSync,
  statSync,
  writeSync,
} from 'node:fs';
import { basename, join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { copiesOf, follows, limitWal, outrunSlots } from './absence.js';
import { BackedUp } from './native-backed-up.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('a member that was away, in a cluster with backups', () => {
  let site: BackedUp;
  let primary: NativeMember;
  let away: NativeMember;
  before(async () => {
    site = await BackedUp.start();
    away = site.cluster.member('pg03');
    mkdirSync(site.repository);
    await site.sql('CREATE TABLE t (n int)');
    await site.sql('CREATE TABLE still AS SELECT generate_series(1, 1000) AS n');
    await site.pgcm(0, 'backup', 'setup', site.repository, '--verify-every', '0');
    await site.until('there is a backup', ({ backups }) => backups.length > 0);
  });
  after(() => site.remove());
  beforeEach(async () => {
    await site.cluster.isComplete();
    primary = await site.cluster.primary();
    await follows(away, primary);
  });

  function archived(name: string): string {
    const paths = readdirSync(site.repository, { recursive: true }).map(String);
    return join(
      site.repository,
      paths.find((path) => basename(path).startsWith(`${name}-`)) ?? assert.fail(name),
    );
  }
  const fileOf = async (table: string): Promise<string> =>
    join(away.data, String(await site.sql(`SELECT pg_relation_filepath('${table}')`)));

  it('catches up from the archive, also if the primary moves while the archive hangs', async () => {
    await away.crash();
    await limitWal(site.cluster.member('pg02'), '48MB');
    const path = archived(await outrunSlots(primary));
    await follows(site.cluster.member('pg02'), primary);
    await site.cluster.member('pg02').ask('CHECKPOINT');
    await limitWal(site.cluster.member('pg02'), '1GB');
    renameSync(path, join(site.folder, 'kept'));
    execFileSync('mkfifo', [path]);
    away.start();
    await away.logs(/has removed the WAL that follows/);
    await eventually(() => readdirSync(join(away.data, 'pg_wal')).includes('pgcm_fetched'));
    await site.cluster.move(site.cluster.member('pg02'));
    primary = site.cluster.member('pg02');
    await eventually(async () => String(await away.ask('SHOW primary_conninfo')).includes(primary.address));
    await site.pgcm(0, 'maintenance', 'on');
    await eventually(() => !readdirSync(join(away.data, 'pg_wal')).includes('pgcm_fetched'));
    renameSync(join(site.folder, 'kept'), path);
    await site.pgcm(0, 'maintenance', 'off');
    await follows(away, primary);
    await away.logs(/pgcm fetches WAL/);
    assert.ok(!away.log.some(({ msg }) => msg?.startsWith('repair')));
  });

  it('gets only the files that differ from a later backup, if the archive has a gap', async () => {
    await away.ask('CHECKPOINT');
    await away.crash();
    const [copies, file] = [copiesOf(away), await fileOf('still')];
    const old = openSync(file, 'r+');
    writeSync(old, 'damage', 8_000);
    rmSync(archived(await outrunSlots(primary)));
    await site.pgcm(0, 'backup', 'now');
    away.start();
    await follows(away, primary, 150_000);
    assert.deepEqual([statSync(file).ino, copiesOf(away)], [fstatSync(old).ino, copies]);
    assert.equal(await away.ask('SELECT sum(n)::int FROM still'), 500_500);
    closeSync(old);
  });

  it('reuses its tablespaces in a rebuild from the backup, but only with consent', async () => {
    // The members share one host, so the standbys must not replay the creation.
    for (const member of site.cluster.others(primary)) await member.crash();
    mkdirSync(join(site.folder, 'fast'));
    await site.sql(`CREATE TABLESPACE fast LOCATION '${site.folder}/fast'`);
    await site.sql('CREATE TABLE outside TABLESPACE fast AS SELECT 7 AS n');
    await site.pgcm(0, 'backup', 'now');
    for (const path of [away.data, join(away.state, 'data')]) rmSync(path, { recursive: true });
    away.start();
    await follows(away, primary);
    const file = await fileOf('outside');
    for (const consent of [['--discard-data'], []]) {
      const old = openSync(file, 'r');
      await site.pgcm(0, 'rebuild', away.name, '--use-backup', '--force', ...consent);
      assert.equal(statSync(file).ino === fstatSync(old).ino, consent.length > 0, away.lastLines());
      assert.equal(await away.ask('SELECT n FROM outside'), 7);
      closeSync(old);
    }

    // A delta restore keeps them even if it is killed in its replay.
    const [old, copies] = [openSync(file, 'r'), copiesOf(away)];
    const rebuilding = primary.pgcm('rebuild', away.name, '--use-backup', '--force', '--discard-data');
    await eventually(() => existsSync(`${away.data}.pgcm-new/postmaster.pid`), { every: 5, limit: 90_000 });
    await away.crash();
    away.start();
    assert.equal((await rebuilding).status, 0, away.lastLines());
    assert.deepEqual([statSync(file).ino, copiesOf(away)], [fstatSync(old).ino, copies]);
    assert.equal(await away.ask('SELECT n FROM outside'), 7);
    closeSync(old);
  });
});
