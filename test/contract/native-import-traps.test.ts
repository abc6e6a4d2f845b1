import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { rootCertificates } from 'node:tls';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { eventually } from '../support/eventually.js';
import { ImportSite, untilItBlocks, Writer, WRITTEN } from './import-site.js';
import { askOnce, clientOf } from './postgres-client.js';
import { becomeServerUser } from './server-process.js';
import { stirring } from './import-pair.js';

becomeServerUser();

const HIDDEN = `CREATE TABLE hidden (id int PRIMARY KEY); INSERT INTO hidden SELECT generate_series(1, 100);
  CREATE POLICY few ON hidden USING (id <= 10); ALTER TABLE hidden ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY`;

const BAD = `${HIDDEN}; CREATE TABLE keyless (n int); CREATE UNLOGGED TABLE scratch (id int PRIMARY KEY);
  CREATE TABLE documents (j json); ALTER TABLE documents REPLICA IDENTITY FULL; SELECT lo_create(0);
  CREATE TABLE queue (n int); RESET ROLE; ALTER EXTENSION plpgsql ADD TABLE queue`;

const APP = `${HIDDEN}; CREATE TYPE mood AS ENUM ('fine'); CREATE TABLE big (id int PRIMARY KEY, m mood);
  INSERT INTO big SELECT generate_series(1, 50000), 'fine'`;

const SWITCH = ['import', 'switch', '--accept-new-types', '--one-way'];

describe('pgcm import, with what logical replication cannot carry', () => {
  let site: ImportSite;
  let writer: Writer | undefined;
  before(async () => {
    site = await ImportSite.start();
    await site.createDatabase('bad', BAD);
    await site.createDatabase('app', APP);
  });
  after(async () => {
    await writer?.stop();
    await site.remove();
  });

  async function staysOnSource(): Promise<void> {
    await writer?.goesOn();
    assert.deepEqual(writer?.errors, []);
    assert.deepEqual(
      [await site.sideOf('pooled', 'app'), await site.openSides('app')],
      ['source', ['source']],
    );
  }

  /** The statement commits after all checks, while the pause waits for its transaction. */
  async function switchDuring(
    statement: string,
    flags: readonly string[] = [],
    first?: () => Promise<unknown>,
  ): Promise<string> {
    const client = site.client('pooled', 'app');
    await client.connect();
    await client.query('BEGIN');
    const { length } = site.process('pgbouncer').output;
    const commit = async (): Promise<void> => {
      await eventually(() => site.process('pgbouncer').output.includes('PAUSE', length), { limit: 90_000 });
      await first?.();
      await client.query(`${statement}; COMMIT`);
      await client.end();
    };
    return (await Promise.all([site.pgcm(4, ...SWITCH, ...flags), commit()]))[0];
  }

  it('names all obstacles, and publishes nothing', async () => {
    await site.sql(
      'source',
      'postgres',
      `SET password_encryption = md5; CREATE ROLE legacy LOGIN PASSWORD 'legacy'`,
    );
    site.setPasswords('app:wrong', 'legacy:legacy');
    const connected = site.client('source', 'app');
    await connected.connect();
    const said = await site.pgcm(3, 'import', 'copy', ...site.from()).finally(() => connected.end());
    assert.doesNotMatch(said, /lacks their passwords|sets no password/);
    for (const obstacle of [
      /the role app cannot log in/,
      /does not use SCRAM for the role legacy/,
      /row-level security hides rows .*public\.hidden.* BYPASSRLS/,
      /no replica identity: public\.keyless/,
      /unlogged .*public\.scratch/,
      /type json.*public\.documents\. Add a primary key/,
      /large objects are not replicated/,
      /neither copied nor compared: public\.queue/,
    ])
      assert.match(said, obstacle);
    await askOnce(site.client('source', 'bad'), 'DELETE FROM keyless');
    assert.deepEqual(await site.traces('source', 'bad'), []);
  });

  it('brings the rows that a policy hides', async () => {
    site.setPasswords('app:app');
    await site.sql('source', 'postgres', 'ALTER ROLE mover BYPASSRLS');
    await site.pgcm(0, 'import', 'copy', ...site.from('app'));
    await site.sql('source', 'app', 'INSERT INTO hidden VALUES (101)');
    await site.becomesEqual('app');
    writer = new Writer(site, 'app');
  });

  it('needs consent for new OIDs, and for a switch without a way back', async () => {
    assert.match(await site.pgcm(3, 'import', 'switch'), /public\.mood.*--accept-new-types/);
    const said = await site.pgcm(3, 'import', 'switch', '--accept-new-types');
    assert.match(said, /way back.*--one-way.*may not create subscriptions/);
    assert.doesNotMatch(said, /comparing/i);
    await staysOnSource();
  });

  it('does not finish before the switch', async () => {
    assert.match(await site.pgcm(3, 'import', 'finish'), /still sends clients there/);
  });

  it('refuses before the pause if it could not end a session', async () => {
    const superuser = await site.session('source', 'app', 'SELECT');
    const said = await site.pgcm(3, ...SWITCH).finally(() => superuser.end());
    assert.match(said, /may not terminate the sessions of postgres/);
  });

  it('does not let a password work again that the source has changed', async () => {
    await site.sql('source', 'postgres', `CREATE ROLE leaked LOGIN PASSWORD 'old'`);
    site.setPasswords('# The applications', 'app: app  ', 'leaked:"old" # for reports');
    await site.pgcm(0, 'import', 'copy', ...site.from());
    await site.sql('source', 'postgres', 'ALTER ROLE leaked PASSWORD NULL');
    assert.match(await site.pgcm(3, ...SWITCH), /leaked has another password/);
    await site.sql('source', 'postgres', 'DROP ROLE leaked');
    assert.match(await site.pgcm(0, 'import', 'copy', ...site.from()), /Note: the role leaked is closed/);
    site.setPasswords('app:app');
  });

  it('waits longer for a silent source than for a silent member', async () => {
    const sender = (): Promise<unknown> =>
      site.sql('source', 'postgres', 'SELECT active_pid FROM pg_replication_slots');
    const pid = Number((await sender()) ?? assert.fail());
    process.kill(pid, 'SIGSTOP');
    await delay(7_000);
    process.kill(pid, 'SIGCONT');
    await site.pgcm(0, ...SWITCH, '--dry-run');
    assert.equal(await sender(), pid);
  });

  it('finds a table that is published, but not subscribed to', async () => {
    for (const side of ['cluster', 'source'] as const)
      await site.sql(side, 'app', 'SET ROLE app; CREATE TABLE added (id int PRIMARY KEY)');
    await site.sql('source', 'app', 'ALTER PUBLICATION pgcm_import ADD TABLE added');
    assert.match(await site.pgcm(3, ...SWITCH), /does not receive public\.added.*pgcm import copy/);
    await site.sql('source', 'app', 'INSERT INTO added VALUES (1)');
    await site.sql('cluster', 'app', 'ALTER SUBSCRIPTION pgcm_import REFRESH PUBLICATION');
    const isReady = `SELECT bool_and(srsubstate = 'r') FROM pg_subscription_rel`;
    await eventually(async () => (await site.sql('cluster', 'app', isReady)) === true, { limit: 60_000 });
    await site.pgcm(0, ...SWITCH, '--dry-run');
  });

  it('finds a missing, a changed and a surplus row', async () => {
    await site.sql(
      'cluster',
      'app',
      'UPDATE big SET id = 99999 WHERE id = 40001; UPDATE big SET m = NULL WHERE id = 50000',
    );
    assert.match(await site.pgcm(3, ...SWITCH), /public\.big differs .* at least 3 of its rows/);
    await site.sql(
      'cluster',
      'app',
      `UPDATE big SET id = 40001 WHERE id = 99999; UPDATE big SET m = 'fine' WHERE m IS NULL`,
    );
  });

  it('finds a missing row that changes all the time', async () => {
    await site.sql('cluster', 'app', 'DELETE FROM hot');
    const client = site.client('source', 'app');
    await client.connect();
    const stirred = assert.rejects(client.query(stirring('UPDATE hot SET n = n + 1')), /terminating/);
    assert.match(await site.pgcm(4, ...SWITCH), /Pausing.*public\.hot differs/s);
    await stirred;
    await site.sql('cluster', 'app', 'INSERT INTO hot VALUES (1, 0)');
    await staysOnSource();
  });

  it('finds a table that is created at the last moment', async () => {
    assert.match(await switchDuring('CREATE TABLE late AS SELECT 1 AS n'), /not replicated: public\.late/);
    await staysOnSource();
    await site.sql('source', 'app', 'DROP TABLE late');
  });

  it('finds a new column, and warns while that stops the replication', async () => {
    assert.match(await switchDuring('ALTER TABLE hot ADD note text'), /schemas differ in public\.hot/);
    await staysOnSource();
    const warns = async (): Promise<boolean> =>
      /import of app does not replicate/.test(
        (await site.cluster.member('pg02').pgcm('status', '--json')).stdout,
      );
    await eventually(warns, { limit: 90_000, every: 5_000 });
    await site.sql('cluster', 'app', 'ALTER TABLE hot ADD note text');
  });

  it('resumes on the source if the last changes do not arrive in time', async () => {
    const blocker = clientOf({ ...(await site.socketOf('cluster')), database: 'app' });
    await blocker.connect();
    const block = (): Promise<unknown> => blocker.query('BEGIN; LOCK big IN SHARE MODE');
    const said = await switchDuring('DELETE FROM big WHERE id = 1', ['--max-pause=3s'], block).finally(() =>
      blocker.end(),
    );
    assert.match(said, /handing over the last changes/);
    await staysOnSource();
  });

  it('removes everything when it is cancelled, and keeps the clients working', async () => {
    assert.match(await site.pgcm(3, 'upgrade', '--to', '19'), /the import from 127\.0\.0\.1/);
    await site.pgcm(0, 'cancel', 'import');
    assert.deepEqual(
      [await site.traces('source', 'app'), await site.traces('cluster', 'postgres')],
      [[], []],
    );
    await staysOnSource();
    await writer?.stop();
    await site.pgcm(0, 'import', 'detach');
    await site.sql('cluster', 'postgres', 'CREATE DATABASE app');
    await eventually(async () => (await site.sideOf('pooled', 'app')) === 'cluster');
  });

  it('waits for an open transaction, and publishes no table that has appeared without a key meanwhile', async () => {
    for (const name of ['one', 'two']) await site.createDatabase(name);
    const open = await site.session('source', 'one', 'BEGIN; INSERT INTO hot VALUES (2, 0)');
    const meanwhile = async (): Promise<void> => {
      await untilItBlocks(open);
      await askOnce(site.client('source', 'two'), 'CREATE TABLE keyless (n int)');
      await open.query('COMMIT').finally(() => open.end());
    };
    const [said] = await Promise.all([
      site.pgcm(5, 'import', 'copy', ...site.from('one', 'two')),
      meanwhile(),
    ]);
    assert.match(said, /need a primary key: public\.keyless/);
    await askOnce(site.client('source', 'two'), 'DELETE FROM keyless; DROP TABLE keyless');
    await site.pgcm(0, 'import', 'copy', ...site.from());
    await site.becomesEqual('one');
  });

  it('switches one way, names what stays behind, and says how to open the source', async () => {
    writer = new Writer(site, 'one');
    assert.match(await site.pgcm(0, ...SWITCH), /stay on the source: app, bad/);
    await writer.goesOn();
    assert.deepEqual([writer.errors, await writer.lostOn('cluster')], [[], []]);
    assert.deepEqual(await site.openSides('one'), ['cluster']);
    assert.match(await site.pgcm(3, 'import', 'back'), /no way back/);
    const [, opening = ''] = /postgres: (.*?)\.?$/m.exec(await site.pgcm(0, 'import', 'finish')) ?? [];
    assert.equal(await site.sql('cluster', 'postgres', 'SHOW wal_receiver_timeout'), '1min');
    await site.sql('source', 'postgres', opening);
    await askOnce(site.client('source', 'two'), 'DELETE FROM hot');
  });

  it('brings the database postgres under another name, with a pasted URI and a large bundle of CAs', async () => {
    await writer?.stop();
    await site.sql(
      'source',
      'postgres',
      `ALTER DATABASE postgres OWNER TO app; SET ROLE app; ${WRITTEN}; CREATE TABLE keyless (n int)`,
    );
    const uri = new URL(site.uri);
    const ca = readFileSync(uri.searchParams.get('sslrootcert') ?? '', 'utf8');
    writeFileSync(site.file('bundle'), [...rootCertificates, ca].join('\r\n'));
    const pasted = `postgres://mover@${uri.host}/postgres?sslmode=require&channel_binding=require&sslrootcert=${site.file('bundle')}`;
    const from = [pasted, 'postgres=main', '--passwords-file', site.file('passwords')];
    const { stdout, stderr } = await site.cluster.member('pg02').pgcm('import', 'check', '--sql', ...from);
    assert.match(stdout, /^-- Read this.*\\connect "postgres".*keyless REPLICA IDENTITY FULL;/s, stderr);
    await site.sql('source', 'postgres', stdout.replace(/^\\.*/gm, ''));
    await site.allowWayBack();
    await site.pgcm(0, 'import', 'copy', ...from);
    writer = new Writer(site, 'main');
    for (const [action, side] of [
      ['switch', 'cluster'],
      ['back', 'source'],
      ['switch', 'cluster'],
    ] as const) {
      await writer.goesOn();
      await site.pgcm(0, 'import', action);
      assert.equal(await site.sideOf('pooled', 'main'), side);
    }
    await site.pgcm(0, 'import', 'finish');
    assert.deepEqual([writer.errors, await writer.lostOn('cluster')], [[], []]);
  });
});
