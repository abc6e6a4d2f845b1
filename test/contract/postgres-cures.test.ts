import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdirSync, readdirSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { hostSupplies } from '../../src/adapters/postgres/checkup/supplies.js';
import { Room, FOR_HOST } from '../../src/adapters/postgres/disk/room.js';
import { statusFindings } from '../../src/checks/findings/all.js';
import type { Finding } from '../../src/domain/checks/finding.js';
import { findLeftovers, LeftoverSearch } from '../../src/adapters/postgres/checkup/leftovers.js';
import type { Leftover } from '../../src/domain/checks/checkup.js';
import { judge, on } from '../fakes/checkup-cases.js';
import { eventually } from '../support/eventually.js';
import { assertFound } from '../support/found.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { BINARIES } from './binaries.js';
import { loginOf, realFacts, run } from './real-facts.js';

const shell = (command: string): string =>
  execFileSync('sh', ['-ec', command], { encoding: 'utf8', cwd: '/' });

describe('faults of a real PostgreSQL, and their advice', () => {
  let pg01: PostgresServer;
  before(async () => {
    pg01 = await startPostgres();
  });
  after(() => pg01.stop());

  const found = async (code: string): Promise<readonly Finding[]> =>
    statusFindings((await realFacts({ pg01 })).facts).filter((one) => one.code === code);

  it('a tablespace without inodes is a problem, and the command finds the small files', async (t) => {
    const disk = join(pg01.folder, 'disk');
    const [space, spool] = [join(disk, 'space'), join(disk, 'spool')];
    mkdirSync(disk);
    shell(
      `mount -t tmpfs -o size=1G,nr_inodes=500 disk ${disk}; install -d -o postgres -m 700 ${space} ${spool}`,
    );
    t.after(() => shell(`umount --lazy ${disk}`));
    await run(pg01, `CREATE TABLESPACE space LOCATION '${space}'`);
    assertFound(await found('inodes-run-out'));
    shell(`cd ${spool}; seq 500 | xargs touch 2>/dev/null || true`);
    await assert.rejects(run(pg01, 'CREATE TABLE fresh (id int) TABLESPACE space'), { code: '53100' });

    const [finding = assert.fail()] = await found('inodes-run-out');
    assertFound([finding], ['inodes-run-out', ['pg01'], { used: 500, limit: 500 }]);
    assert.equal(finding.weight, 'forbids');
    assert.match((await new Room('the restore', 'pg01', FOR_HOST).lack([[spool, 1]])) ?? '', /inodes/);
    const largest = shell(finding.wayOut.split('run there: ')[1] ?? '')
      .trim()
      .split(/\s/)
      .at(-3);
    assert.equal(largest, spool);
    rmSync(spool, { recursive: true });
    assertFound(await found('inodes-run-out'));
    await run(
      pg01,
      'CREATE TABLE fresh (id int) TABLESPACE space',
      'DROP TABLE fresh',
      'DROP TABLESPACE space',
    );
  });

  it('names the limit of a postmaster that is about to run out of open files', async () => {
    const limit = readdirSync(`/proc/${pg01.pid}/fd`).length + 1;
    const set = (files: number): string =>
      shell(`runuser -u postgres -- prlimit --pid ${pg01.pid} --nofile=${files}:`);
    set(limit);
    const all = await hostSupplies(pg01.data, []).finally(() => set(1_024));
    assert.equal(all.find(({ place }) => place === 'LimitNOFILE')?.limit, limit);
    assertFound(await found('open-files-run-out'));
  });

  it('names a role with an md5 password, and the command gives it a new one', async () => {
    await run(pg01, 'SET password_encryption = md5', `CREATE ROLE legacy LOGIN PASSWORD 'ancient'`);
    assertFound(await found('roles-have-md5'));
    await run(
      pg01,
      `CREATE SCHEMA pgcm; CREATE FUNCTION pgcm.clients(OUT name text, OUT secret text) RETURNS SETOF record
      LANGUAGE sql AS $$ SELECT rolname::text, rolpassword FROM pg_authid WHERE rolpassword LIKE 'SCRAM%' $$`,
    );
    const [finding = assert.fail()] = await found('roles-have-md5');
    assertFound([finding], ['roles-have-md5', ['pg01'], { roles: ['legacy'] }]);
    // Without a terminal, psql reads the password twice from its input.
    const place = `PATH=${BINARIES}:$PATH PGHOST=${pg01.folder} PGPORT=${pg01.port}`;
    shell(`printf 'ancient\\nancient\\n' | ${place} setsid -w ${/runuser.*/.exec(finding.wayOut)?.[0]} 2>&1`);
    assertFound(await found('roles-have-md5'));
  });

  describe('interrupted work', () => {
    async function left(search: LeftoverSearch): Promise<readonly Finding[]> {
      const leftovers = await search.leftovers(loginOf(pg01), '2');
      const { status } = await judge(on('pg01', {}, { leftovers }));
      return status.filter(({ kind }) => kind === 'left-behind');
    }

    async function cure(kind: Leftover['kind']): Promise<void> {
      const search = new LeftoverSearch();
      let all: readonly Finding[] = [];
      await eventually(async () => (all = await left(search)).length > 0);
      assertFound(all, ['work-left-behind', ['pg01'], { kind }]);
      await run(pg01, /on pg01: (.*)/s.exec(all[0]?.wayOut ?? '')?.[1] ?? assert.fail());
      await eventually(async () => (await left(search)).length === 0);
    }

    /** Terminates a statement while it waits for an open transaction, as a switchover would. */
    async function interrupt(blocker: string, statement: string): Promise<void> {
      const holder = await pg01.connect();
      await holder.query(`BEGIN; ${blocker}`);
      const ended = assert.rejects(run(pg01, statement));
      const waiting = `FROM pg_stat_activity WHERE wait_event_type = 'Lock'`;
      await eventually(async () => (await run(pg01, `SELECT ${waiting}`)).length > 0);
      assert.deepEqual(await findLeftovers(loginOf(pg01), () => true), []);
      await run(pg01, `SELECT pg_terminate_backend(pid) ${waiting}`);
      await ended;
      await holder.end();
    }

    before(() =>
      run(
        pg01,
        `CREATE TABLE "odd; ""name""" (id int PRIMARY KEY); CREATE VIEW t AS TABLE "odd; ""name""";
        CREATE TABLE whole (id int) PARTITION BY LIST (id); CREATE TABLE part PARTITION OF whole FOR VALUES IN (1);
        CREATE TABLE child (id int REFERENCES "odd; ""name""")`,
      ),
    );

    it('an index', async () => {
      await interrupt('INSERT INTO t VALUES (1)', 'CREATE INDEX CONCURRENTLY ON "odd; ""name""" (id)');
      await cure('invalid-index');
      await interrupt('INSERT INTO t VALUES (1)', 'REINDEX TABLE CONCURRENTLY "odd; ""name"""');
      await cure('spare-index');
    });

    it('a partition', async () => {
      await interrupt('SELECT FROM whole', 'ALTER TABLE whole DETACH PARTITION part CONCURRENTLY');
      await cure('half-detached');
    });

    it('a load without foreign keys', async () => {
      await run(pg01, 'ALTER TABLE child DISABLE TRIGGER ALL');
      await cure('disabled-triggers');
    });

    it('a database', async () => {
      await run(
        pg01,
        'CREATE DATABASE "Old"',
        `UPDATE pg_database SET datconnlimit = -2 WHERE datname = 'Old'`,
      );
      await cure('invalid-database');
    });
  });
});
