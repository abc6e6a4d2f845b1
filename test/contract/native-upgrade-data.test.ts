import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { existsSync, mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { promisify } from 'node:util';
import { Client } from 'pg';
import { killProcesses } from '../../src/adapters/postgres/process/processes.js';
import { eventually } from '../support/eventually.js';
import { forever } from './etcd-support.js';
import { becomeServerUser } from './server-process.js';
import { besideData, CONTENT, NEW, OLD, scan, UpgradedCluster, VERSION } from './upgraded-cluster.js';

becomeServerUser();

const EVERYTHING = `SELECT (${CONTENT}) || (SELECT count(*) || ' ' || sum(hashtext(h::text)) FROM huge h)`;

const run = (program: string, ...args: string[]): Promise<unknown> =>
  promisify(execFile)(`/usr/lib/postgresql/${NEW}/bin/${program}`, args);

describe(`the data after an upgrade from PostgreSQL ${OLD} to ${NEW}`, () => {
  const folder = mkdtempSync('/dev/shm/pgcm-upgrade-');
  let site: UpgradedCluster;
  let content: unknown;
  before(async () => {
    site = await UpgradedCluster.start();
    // With one row in each page, little WAL makes a table of two segments.
    await site.sql('CREATE TABLE huge (id int PRIMARY KEY, pad text) WITH (fillfactor = 10)');
    for (let first = 0; first < 140_000; first += 10_000)
      await site.sql(
        `INSERT INTO huge SELECT i, repeat(md5(i::text), 15) FROM generate_series(${first}, ${first + 9_999}) i`,
      );
    const file = await site.sql(`SELECT pg_relation_filepath('huge')`);
    assert.ok(existsSync(join((await site.cluster.primary()).data, `${String(file)}.1`)));
    content = await scan(await site.cluster.primary(), EVERYTHING);
    await site.pgcm(0, 'backup', 'setup', join(folder, 'repository'), '--verify-every', '0');
    await site.pgcm(0, 'backup', 'now');
  });
  after(async () => {
    await killProcesses(join(folder, 'copy/data'), 10_000, forever);
    await site.remove();
    rmSync(folder, { recursive: true });
  });

  it('is the same on all members, none of which has copied it, and the client has seen no error', async () => {
    const since = site.cluster.members.map(({ log }) => log.length);
    await site.upgrade(0);
    await site.pgcm(0, 'upgrade', '--finish');
    await site.allRun(NEW, content, EVERYTHING);
    await site.noticedNothing();
    for (const [at, member] of site.cluster.members.entries()) {
      const copies = member.log.slice(since[at]).filter(({ event }) => event === 'native.copy');
      assert.deepEqual([copies, besideData(member)], [[], []]);
    }
  });

  it('passes pg_amcheck on all members', async () => {
    const primary = await site.cluster.primary();
    for (const member of [...site.cluster.others(primary), primary])
      await run('pg_amcheck', '--heapallindexed', '--host', member.folder, '--username=postgres', 'postgres');
  });

  it('is in a new backup, which restores', async () => {
    const hasBackup = async (): Promise<boolean> =>
      (await site.pgcm(0, 'backup', 'list')).includes('You can restore');
    await eventually(hasBackup, { limit: 180_000, every: 1_000 });
    await site.pgcm(0, 'restore', '--to', 'latest', '--into', join(folder, 'copy'));
    const client = new Client({ host: join(folder, 'copy'), user: 'postgres' });
    await client.connect();
    const { rows } = await client.query(`SELECT (${VERSION}) AS version, (${EVERYTHING}) AS content`);
    await client.end();
    assert.deepEqual(rows, [{ version: NEW, content }]);
  });

  it('survives a failover', async () => {
    const lost = await site.cluster.primary();
    await lost.crash();
    assert.equal(await scan(await site.cluster.primary(lost), EVERYTHING), content);
    await site.lostNothing();
    lost.start();
    await site.cluster.isComplete();
  });

  it('passes pg_checksums on all members', async () => {
    await site.stopWriting();
    await Promise.all(site.cluster.members.map((member) => member.stop()));
    for (const { data } of site.cluster.members) {
      await run('pg_ctl', 'stop', '--pgdata', data);
      await run('pg_checksums', '--check', '--pgdata', data);
    }
  });
});
