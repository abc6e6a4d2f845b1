import assert from 'node:assert/strict';
import { mkdirSync, readdirSync, readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { chooseRelease, postgresPlaces } from '../../playground/release.js';
import { eventually } from '../support/eventually.js';
import { BINARIES } from './binaries.js';
import { monitoredCluster, type MonitoredCluster } from './monitored-cluster.js';
import type { NativeMember } from './native-member.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

export const onlyInFullRun = 'it needs a second version of PostgreSQL';

const versionOf = (programs: string): string => /\d+/.exec(programs)?.[0] ?? '';
const [OLD = '', NEW = ''] = [postgresPlaces(chooseRelease(undefined, {})).programs, BINARIES]
  .map(versionOf)
  .sort();

const VERSION = `SELECT (current_setting('server_version_num')::int / 10000)::text`;
const CONTENT = `SELECT md5(string_agg(t::text, '' ORDER BY id)) FROM bulk t`;

describe(`an upgrade from PostgreSQL ${OLD} to ${NEW}`, () => {
  let site: MonitoredCluster;
  const acknowledged: number[] = [];
  const errors: string[] = [];
  const stop = new AbortController();
  let writing: Promise<void>;

  before(async () => {
    assert.notEqual(OLD, NEW, 'set PGCM_POSTGRESQL to a second version');
    site = await monitoredCluster(OLD);
    await sql(`DO $$ BEGIN CREATE TABLE written (n int PRIMARY KEY); GRANT ALL ON written TO app;
      CREATE TABLE bulk (id int PRIMARY KEY, pad text) PARTITION BY HASH (id);
      CREATE TABLE even PARTITION OF bulk FOR VALUES WITH (modulus 2, remainder 0);
      CREATE TABLE odd PARTITION OF bulk FOR VALUES WITH (modulus 2, remainder 1);
      INSERT INTO bulk SELECT i, md5(i::text) FROM generate_series(1, 20000) AS i; DELETE FROM bulk WHERE id % 7 = 0;
      CREATE EXTENSION amcheck; CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY); PERFORM lo_from_bytea(4711, 'large'); END $$`);
    const client = await site.bouncer.connect('app');
    const write = async (): Promise<void> => {
      for (let n = 1; !stop.signal.aborted; n += 1, await delay(50))
        await client.query(`INSERT INTO written VALUES (${n})`).then(
          () => acknowledged.push(n),
          (error: unknown) => errors.push(String(error)),
        );
    };
    writing = write();
  });
  after(async () => {
    stop.abort();
    await site.remove();
  });

  const sql = async (text: string): Promise<unknown> => (await site.cluster.primary()).ask(text);
  async function pgcm(status: number, ...args: string[]): Promise<string> {
    const { status: found, stdout, stderr } = await site.cluster.member('pg02').pgcm(...args);
    assert.equal(found, status, `${stdout}${stderr}\n${site.cluster.story()}`);
    return stdout;
  }
  const upgrade = (status: number, ...flags: string[]): Promise<string> =>
    pgcm(status, 'upgrade', '--to', NEW, ...flags);
  const besideData = ({ folder }: NativeMember): string[] =>
    readdirSync(folder).filter((name) => name.startsWith('data.'));

  async function clientsWork(): Promise<void> {
    const count = acknowledged.length + 3;
    await eventually(() => acknowledged.length >= count || errors.length > 0, { limit: 60_000 });
    assert.deepEqual(errors, [], site.cluster.story());
    const sent = [...acknowledged];
    const found = new Set((await sql('SELECT array_agg(n) FROM written')) as number[]);
    assert.deepEqual(
      sent.filter((n) => !found.has(n)),
      [],
    );
  }
  async function allRun(version: string, content: unknown): Promise<void> {
    await site.cluster.isComplete();
    const primary = await site.cluster.primary();
    // A read on the primary can send whole pages, which would hide damage on a standby.
    for (const member of [...site.cluster.others(primary), primary])
      assert.deepEqual(
        [await member.ask(VERSION), await member.ask(CONTENT), await member.ask(`SELECT lo_get(4711)::text`)],
        [version, content, '\\x6c61726765'],
      );
  }

  it('lists all obstacles at once, and changes nothing', async () => {
    const [pg01 = assert.fail(), pg02 = assert.fail(), pg03 = assert.fail()] = site.cluster.members;
    for (const member of [pg01, pg02]) member.addPrograms(NEW);
    await pg02.ask('ALTER SYSTEM SET old_snapshot_threshold = -1');
    await sql('CREATE VIEW gone AS SELECT checkpoints_timed FROM pg_stat_bgwriter');
    const said = await upgrade(3, '--dry-run');
    assert.match(said, new RegExp(`pg03: PostgreSQL ${NEW} is not installed`));
    assert.match(said, /pg02: PostgreSQL \d+ has no setting old_snapshot_threshold/);
    assert.match(said, /pg01: .*rejects VIEW gone: .*checkpoints_timed/);
    assert.deepEqual(site.cluster.members.flatMap(besideData), []);
    pg03.addPrograms(NEW);
    await pg02.ask('ALTER SYSTEM RESET old_snapshot_threshold');
    await sql('DROP VIEW gone');
  });

  it('undoes an upgrade that fails in the pause, without an error for clients', async () => {
    const content = await sql(CONTENT);
    const upgrading = upgrade(4, '--max-pause', '5m');
    const primary = await site.cluster.primary();
    await eventually(() => besideData(primary).includes('data.pgcm-upgrade'), { limit: 300_000, every: 20 });
    // The rehearsal is over, so only the real pg_upgrade meets this view.
    await primary.ask('CREATE VIEW gone AS SELECT checkpoints_timed FROM pg_stat_bgwriter');
    assert.match(await upgrading, /Going back to the old version.\n(  .*\n)*Undone: .*rejects VIEW gone/);
    await clientsWork();
    await allRun(OLD, content);
    await sql('DROP VIEW gone');
    assert.deepEqual(site.cluster.members.flatMap(besideData), []);
  });

  it('upgrades while a client writes, and can go back to the reserve', async () => {
    const content = await sql(CONTENT);
    assert.match(await upgrade(0, '--max-pause', '5m'), /ALTER EXTENSION amcheck UPDATE[^]*pg0\d is stopped/);
    await clientsWork();
    assert.equal(await sql(VERSION), NEW);
    stop.abort();
    await writing;
    await sql('DELETE FROM bulk');
    assert.match(await pgcm(3, 'upgrade', '--back'), /lose every commit since the upgrade/);
    await pgcm(0, 'upgrade', '--back', '--yes');
    await allRun(OLD, content);
    await pgcm(0, 'upgrade', '--finish');
    assert.deepEqual(site.cluster.members.flatMap(besideData), []);
  });

  it('keeps the files of each member, links the reserve at the end, and survives a failover', async () => {
    const content = await sql(CONTENT);
    for (const { data, name } of site.cluster.members) {
      mkdirSync(join(data, 'conf.d'));
      writeFileSync(join(data, 'conf.d/own.conf'), name);
    }
    const since = site.cluster.members.map(({ log }) => log.length);
    console.log(await upgrade(0, '--max-pause', '5m'));
    await pgcm(0, 'upgrade', '--finish');
    await allRun(NEW, content);
    for (const [at, member] of site.cluster.members.entries()) {
      assert.equal(readFileSync(join(member.data, 'conf.d/own.conf'), 'utf8'), member.name);
      assert.deepEqual(
        [member.log.slice(since[at]).filter(({ event }) => event === 'native.copy'), besideData(member)],
        [[], []],
      );
    }
    const lost = await site.cluster.primary();
    await lost.crash();
    assert.equal(await (await site.cluster.primary(lost)).ask(CONTENT), content);
  });
});
