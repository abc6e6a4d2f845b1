import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, rmSync, statfsSync } from 'node:fs';
import { after, afterEach, before, describe, it } from 'node:test';
import { findProcesses } from '../../src/adapters/postgres/process/processes.js';
import type { Target } from '../../src/domain/backup/restore-target.js';
import { NoRoom } from '../../src/domain/server.js';
import { findDrops } from '../../src/operations/get-back/drops.js';
import { getBack, planPart, type PartWish } from '../../src/operations/get-back/get-back.js';
import { ArchivingSite } from './get-back-site.js';
import { dumpOf } from './get-back-support.js';
import { RootShell } from './root-shell.js';
import { becomeServerUser } from './server-process.js';

const root = new RootShell();
becomeServerUser();
const never = new AbortController().signal;
const END: Target = { kind: 'end' };

describe('tables and databases come back from the backups', () => {
  let site: ArchivingSite;
  let [began, original] = [0, ''];
  let good: Target;
  before(async () => {
    site = await ArchivingSite.start();
    mkdirSync(site.at('space'));
    site.sql(
      'postgres',
      `CREATE DATABASE shop; CREATE DATABASE large; CREATE DATABASE earlier; CREATE TABLESPACE "Far" LOCATION '${site.at('space')}';
      CREATE ROLE owner`,
    );
    site.sql(
      'large',
      `CREATE TABLE ballast AS SELECT n, repeat('x', 1000) AS pad FROM generate_series(1, 30000) n; VACUUM FREEZE`,
    );
    site.sql('earlier', 'CREATE TABLE t AS SELECT 7 AS n');
    site.sql(
      'shop',
      `CREATE TABLE events (id int PRIMARY KEY) PARTITION BY RANGE (id); CREATE TABLE carts (id int PRIMARY KEY);
      CREATE TABLE events_1 PARTITION OF events DEFAULT TABLESPACE "Far"; INSERT INTO events SELECT generate_series(1, 500);
      ALTER TABLE events OWNER TO owner; ALTER TABLE events_1 OWNER TO owner; CREATE MATERIALIZED VIEW m AS SELECT 1`,
    );
    await site.backUp();
    began = Date.now();
    site.sql('shop', 'INSERT INTO events SELECT generate_series(501, 1000); INSERT INTO carts VALUES (1)');
    site.sql('large', 'UPDATE ballast SET n = 0 WHERE n < 100; VACUUM');
    site.sql('postgres', 'ALTER DATABASE earlier RENAME TO renamed');
    original = dumpOf(site.live.options.local, 'shop', '--table=events*');
    good = await site.now();
    site.sql(
      'shop',
      `REINDEX TABLE carts; REFRESH MATERIALIZED VIEW m; CREATE TEMP TABLE passing (); DROP TABLE passing;
      BEGIN; CREATE TABLE brief (); DROP TABLE brief; COMMIT; VACUUM FULL carts; TRUNCATE carts; DROP TABLE events`,
    );
    site.sql('postgres', 'DROP DATABASE renamed');
    await site.archive();
  });
  afterEach(async () => {
    await root.unmountAll();
    assert.deepEqual(
      readdirSync(site.live.folder).filter((name) => name.includes('part-')),
      [],
    );
    assert.deepEqual(await findProcesses(site.at(`data.pgcm-part-${process.pid}/data`)), []);
    assert.equal(
      site.sql('postgres', `SELECT count(*) FROM pg_database WHERE datname ~ '^pgcm_restoring'`),
      '0',
    );
  });
  after(async () => {
    root.end();
    await site.live.remove();
  });

  it('lists the drops, and the moment before one has the table', async () => {
    const { drops, failure } = await findDrops(site.wish(END, ''), began, never);
    assert.deepEqual(
      [failure, ...drops.map(({ database, kind, tables }) => [database, kind, ...tables].join(' '))],
      [
        undefined,
        'earlier drop-database',
        'shop drop',
        'shop truncate public.carts',
        'shop rewrite public.carts',
      ],
    );
    const moment = (drops[1]?.time ?? 0) - 1;
    const target = {
      kind: 'time',
      time: new Date(Math.floor(moment / 1_000)),
      micros: moment % 1_000,
    } as const;
    // These are what a killed command leaves.
    mkdirSync(site.at('data.pgcm-part-99999999'));
    site.sql('postgres', 'CREATE DATABASE pgcm_restoring_99999999 CONNECTION LIMIT 0');
    let used = 0;
    const onProgress: PartWish['onProgress'] = (step) => {
      const folder = site.at(`data.pgcm-part-${process.pid}/data/base`);
      if (step === 'creating the tables')
        used = Number.parseInt(execFileSync('du', ['-sB1', folder], { encoding: 'utf8' }));
    };
    const wish = site.wish(target, 'shop', { tables: ['events'], onProgress });
    const { bytes } = await planPart(wish, never);
    assert.equal((await getBack(wish, never)).rows, 1_000);
    assert.equal(dumpOf(site.live.options.local, 'shop', '--table=events*'), original);
    const all = Number(site.sql('postgres', 'SELECT sum(pg_database_size(oid)) FROM pg_database'));
    for (const size of [bytes, used]) assert.ok(size > 0 && size < all - 25e6, `${size} of ${all}`);
  });

  it('a dropped database that had another name in the backup', async () => {
    assert.equal((await getBack(site.wish(good, 'renamed'), never)).database, 'renamed');
    assert.equal(site.sql('renamed', 'TABLE t'), '7');
  });

  it('a cancellation in the replay leaves nothing', async () => {
    const cancel = new AbortController();
    const onProgress = (step: string): void => {
      if (step === 'preparing the replay') setTimeout(() => cancel.abort(), 500);
    };
    await assert.rejects(getBack(site.wish(good, 'shop', { onProgress }), cancel.signal), {
      code: 'aborted',
    });
  });

  it('refuses a disk that is too small, and stops when one fills up', async () => {
    const scratch = site.at('scratch');
    await root.mount(scratch, '20M');
    await assert.rejects(planPart(site.wish(good, 'shop', { scratch }), never), NoRoom);
    await root.run('mount -o remount,size=300M "$1"', scratch);
    let isFilled = false;
    const onProgress = (step: string): void => {
      if (step !== 'creating the tables' || isFilled) return;
      const { bavail, bsize } = statfsSync(scratch);
      execFileSync('fallocate', ['-l', String(bavail * bsize - 1e6), `${scratch}/filler`]);
      isFilled = true;
    };
    await assert.rejects(getBack(site.wish(good, 'large', { scratch, onProgress }), never), NoRoom);
    rmSync(`${scratch}/filler`);
    assert.deepEqual(readdirSync(scratch), ['lost+found']);
  });

  it('needs no restore to refuse tables for a database that is not there', async () => {
    await assert.rejects(getBack(site.wish(END, 'shopp', { tables: ['t'] }), never), { code: 'refused' });
  });
});
