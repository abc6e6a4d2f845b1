import assert from 'node:assert/strict';
import { mkdtempDisposable } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { arm64Guest } from '../../playground/hosts/guests.js';
import { Machine } from '../../playground/hosts/machine.js';
import { arm64Packages } from './arm64-packages.js';
import { INSTALL, PSQL, untilWritable } from './single-host.js';

export const needsMachineAlone = 'the emulation needs all the processor time that it can get';

describe('one host with arm64, and the packages that this machine builds for it', () => {
  let machine: Machine;

  before(async () => {
    await using work = await mkdtempDisposable(join(tmpdir(), 'pgcm-arm64-'));
    const { pgcm, pgbouncer } = await arm64Packages(work.path);
    machine = await Machine.create(arm64Guest, { 'srv/pgcm.deb': pgcm, 'srv/pgbouncer.deb': pgbouncer });
    await machine.start();
    // Debian has made this cluster because the disk got PostgreSQL before pgcm.
    await machine.check('pg_dropcluster --stop 15 main');
    await machine.check(INSTALL);
  });
  after(() => machine.end('arm64'));

  const sql = (statement: string): Promise<string> => machine.check(`${PSQL} -c "${statement}"`);
  const TOTAL = 'select sum(n) from t';

  it('pgcm init makes a cluster, and a client writes through the backport of PgBouncer', async () => {
    await machine.check('pgcm init');
    await sql('create table t (n int primary key); insert into t select generate_series(1, 1000)');
    assert.equal(await sql(TOTAL), '500500');
    assert.match(await sql('select version()'), / on aarch64-/);
    assert.match(await machine.check('dpkg-query --show pgbouncer'), /~bpo12/);
  });

  it('pgcm makes a backup', async () => {
    await machine.check('install -d -o postgres /srv/backups');
    await machine.check('pgcm backup setup /srv/backups --verify-every 0');
    await machine.check('pgcm backup wait');
    assert.match(await machine.check('ls /srv/backups/backup/pgcm'), /^\d+-\d+F$/m);
  });

  it('after a reboot, the rows are there, and clients write', async () => {
    await machine.reboot();
    await untilWritable(machine);
    assert.equal(await sql(`insert into t values (1001); ${TOTAL}`), '501501');
    assert.match((await machine.run('pgcm status')).stdout, /pg01 +\S+ +primary/);
  });

  it('the backup and the archive restore all rows', async () => {
    await machine.check('pgcm restore --to latest --into /var/tmp/old');
    const restored = `cd / && runuser -u postgres -- psql -XAt -h /var/tmp/old -p 5432 -c '${TOTAL}' app`;
    assert.equal(await machine.check(restored), '501501');
  });
});
