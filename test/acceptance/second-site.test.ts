import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { tokensIn, type ReadmeHost } from '../../playground/hosts/installed.js';
import { parseSite } from '../../src/operations/backup/site-record.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, sql, Writers } from './installed-cluster.js';
import { addInstalledHost, bootReadmeCluster } from './readme-disks.js';

const REPOSITORY = '/mnt/shared/backups';
const INIT = 'pgcm init --from-backup /mnt/shared/kit.json';
const ROWS = 'select count(*), sum(id) from written_on_app1';

describe('a clone and a second site', () => {
  let hosts: Hosts;
  let writers: Writers;
  const patient = { timeoutMs: 300_000 };
  const run = (host: string, command: string, input = '') =>
    hosts.check(host, `cd / && ${command}`, { ...patient, input });
  const asPostgres = async (host: string, input: string, socket = '/var/run/postgresql') =>
    (await run(host, `runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1 -h ${socket} app`, input)).trim();
  const asApp = (host: string, query: string) => sql(hosts, host as ReadmeHost, query);

  async function fails(host: string, command: string, pattern: RegExp) {
    const { status, stdout, stderr } = await hosts.run(host, command, patient);
    assert.match(stdout + stderr, pattern);
    assert.notEqual(status, 0);
  }

  async function untilStatus(host: string, pattern: RegExp) {
    let said = '';
    const matches = async () => pattern.test((said = (await hosts.run(host, 'pgcm status 2>&1')).stdout));
    await eventually(matches, { limit: 120_000, every: 2_000 }).catch(() => assert.match(said, pattern));
  }

  before(async () => {
    hosts = await bootReadmeCluster('t-second-site');
    writers = await Writers.start(hosts, ['app1']);
    await asPostgres(
      'pg01',
      `create extension postgres_fdw; create server billing foreign data wrapper postgres_fdw;
       create subscription orders connection 'host=/nonexistent' publication orders with (connect = false); alter subscription orders enable`,
    );
    await run(
      'pg01',
      `install -d -o postgres ${REPOSITORY} && pgcm backup setup ${REPOSITORY} --encrypt --verify-every 0`,
    );
    await run('pg01', 'pgcm backup now && pgcm backup kit >/mnt/shared/kit.json');
  });
  after(() => hosts.end());

  it('a clone comes from a read-only mount, and has no secret and no job of the source', async () => {
    await addInstalledHost(hosts, 'stage1', '10.0.0.8');
    await run('stage1', `mount --bind -o ro ${REPOSITORY} ${REPOSITORY} && ! touch ${REPOSITORY}/test`);
    await fails('stage1', INIT, /may still run.*--clone/);
    const said = await run('stage1', `${INIT} --clone`);
    for (const note of [
      /subscriptions.*: orders in app/,
      /foreign servers.*: billing in app/,
      /new passwords for these roles: app$/m,
    ])
      assert.match(said, note);
    assert.equal(await asApp('stage1', 'select count(*) > 0 from written_on_app1'), 't');
    assert.equal(await asPostgres('stage1', 'select subenabled, subslotname from pg_subscription'), 'f|');
    assert.doesNotMatch(await asPostgres('stage1', 'show archive_command'), /pgbackrest/);
    const secrets = await run(
      'pg01',
      `sed -nE 's/.*"(cipher-pass|standby|proxy|app)": "(.*)".*/\\2/p' /mnt/shared/kit.json; sed -n 3p /etc/pgcm/join/ca.key`,
    );
    assert.equal(secrets.trim().split('\n').length, 5);
    assert.equal(
      await run('stage1', 'grep -rlFf - /etc/pgcm /etc/pgbouncer /var/lib/pgcm* || [ $? = 1 ]', secrets),
      '',
    );
    await run(
      'stage1',
      'install -d -o postgres /var/tmp/own && pgcm backup setup /var/tmp/own --verify-every 0 && pgcm backup now',
    );
    await run('stage1', 'cp -a /var/tmp/own /var/tmp/other && pgcm backup setup --keep-backups 3');
    await run('stage1', `sed -n 's/^repo1-cipher-pass=//p' /var/lib/pgcm/pgbackrest.conf >/root/passphrase`);
    await fails(
      'stage1',
      'pgcm backup setup /var/tmp/other --passphrase-file /root/passphrase',
      /is a clone/,
    );
  });

  it('a refresh gives the clone newer data, and keeps its CA, its login and its backups', async () => {
    const refresh = `${INIT} --clone --discard-data`;
    await fails('pg01', refresh, /not marked as a clone/);
    const ca = await run('stage1', 'cat /etc/pgcm/tls/ca.crt');
    await asApp('stage1', 'create table of_staging ()');
    await asApp('pg01', 'create table of_production ()');
    await run('pg01', 'pgcm backup now');
    await fails('stage1', `${refresh} --repository /var/tmp/own`, /own backups/);
    await run('stage1', refresh);
    const tables = `select tablename from pg_tables where tablename ~ '^of_'`;
    assert.equal(await asPostgres('stage1', tables), 'of_production');
    assert.equal(await asApp('stage1', 'select count(*) from of_production'), '0');
    assert.equal(await run('stage1', 'cat /etc/pgcm/tls/ca.crt'), ca);
    await run('stage1', 'pgcm backup now && pgcm backup verify');
    await hosts.kill('stage1');
  });

  it('a follower can be made after an unreadable repository and a full disk', async () => {
    await addInstalledHost(hosts, 'far1', '10.0.0.5');
    await run('far1', `mount -t tmpfs -o mode=700 none ${REPOSITORY}`);
    await fails('far1', `${INIT} --follow`, /Permission denied/);
    await run('far1', `umount ${REPOSITORY} && mount -t tmpfs -o size=10m none /var/lib/postgresql`);
    await fails('far1', `${INIT} --follow`, /has only .* free/);
    await run('far1', `umount /var/lib/postgresql && ${INIT} --follow`);
    await untilStatus('far1', /All is well/);
    for (const command of ['init', 'backup list', 'failover', 'maintenance on'])
      await fails('far1', `pgcm ${command}`, /is a follower/);
    await fails('far1', INIT, /may still run/);
  });

  it('it names a file of the source that its host lacks, but none that a takeover makes', async () => {
    for (const host of databaseHosts)
      await run(host, 'install -m 644 /etc/pgcm/tls/ca.crt /etc/ssl/client-ca.crt');
    await run('pg01', 'pgcm config set ssl_ca_file=/etc/ssl/client-ca.crt');
    await untilStatus('far1', /client-ca\.crt" is missing/);
    await fails('far1', `${INIT} --force`, /client-ca\.crt" is missing/);
    await run('pg01', 'pgcm config set ssl_ca_file=/etc/pgcm/tls/ca.crt');
    await untilStatus('far1', /All is well/);
  });

  it('it survives its reboot, and a failover of the source', async () => {
    await hosts.kill('pg01');
    await hosts.reboot('far1');
    await eventually(async () => (await primaryOf(hosts).catch(() => 'pg01')) !== 'pg01', {
      limit: 60_000,
      every: 500,
    });
    await writers.untilAllWrite();
    await asPostgres(await primaryOf(hosts), 'create table later (); select pg_switch_wal()');
    const hasIt = async () =>
      (await asPostgres('far1', 'table later', '/var/lib/pgcm/follower').catch(String)) === '';
    await eventually(hasIt, { limit: 90_000, every: 1_000 });
    await untilStatus('far1', /All is well/);
  });

  it('it takes over with every archived row, other hosts join, and a backup verifies', async () => {
    await run('far1', `${INIT} --follow --delay 1h`);
    const replayed = await asPostgres('far1', ROWS, '/var/lib/pgcm/follower');
    await run('pg02', 'pgcm backup now');
    await Promise.all(['pg02', 'pg03', 'app1'].map((host) => hosts.kill(host)));
    await addInstalledHost(hosts, 'far2', '10.0.0.6');
    await addInstalledHost(hosts, 'app2', '10.0.0.7');
    await run(
      'app2',
      'systemd-run --scope pgcm restore --to latest --into /var/tmp/all --from-backup /mnt/shared/kit.json',
    );
    const archived = await asPostgres('app2', ROWS, '/var/tmp/all');
    assert.notEqual(archived, replayed);
    const said = await run('far1', INIT);
    assert.match(said, /The last commit is from 20/);
    const { database, app } = tokensIn(said);
    await Promise.all([
      run('far2', `pgcm join 10.0.0.5 --token ${database}`),
      run('app2', `pgcm join 10.0.0.5 --app --token ${app}`),
    ]);
    assert.equal(await asApp('app2', ROWS), archived);
    await run('far1', 'pgcm backup now && pgcm backup verify');
    await hosts.kill('app2');
  });

  it('the old site returns, says what has happened, and leaves the backups and the rules alone', async () => {
    // The new primary completes its record after its first rehearsal, and up to a minute after init has set a password.
    const config = '/var/lib/pgcm/pgbackrest.conf';
    const read = `PGBACKREST_CIPHER_PASS=$(sed -n 's/^repo1-cipher-pass=//p' ${config}) pgbackrest --config=${config} repo-get pgcm-site.json`;
    const hash = await asPostgres('far1', `SELECT rolpassword FROM pg_authid WHERE rolname = 'replicator'`);
    const roles = await asPostgres('far1', `SELECT count(*) FROM pg_authid WHERE rolname !~ '^pg_'`);
    const isComplete = (text: string): boolean =>
      text.includes('missingFiles') &&
      text.includes(hash) &&
      parseSite(text)?.roles?.all.length === Number(roles);
    await eventually(async () => isComplete(await run('far1', read)), { limit: 120_000, every: 1_000 });
    const stored = () => run('far1', `ls ${REPOSITORY}/backup/pgcm; md5sum ${REPOSITORY}/pgcm-site.json`);
    const before = await stored();
    const old = databaseHosts.slice(1);
    await Promise.all(old.map((host) => hosts.start(host)));
    await untilStatus('pg02', /far1 replaced this cluster/);
    await run('pg02', 'pgcm config set work_mem=9MB --force');
    await fails('pg02', 'pgcm backup now --full', /far1 replaced this cluster/);
    await fails('pg02', 'pgcm restore --to latest --yes --force', /far1 replaced this cluster/);
    assert.equal(await stored(), before);
    await Promise.all(old.map((host) => hosts.kill(host)));
  });

  it('a planned move back loses nothing', async () => {
    await addInstalledHost(hosts, 'back1', '10.0.0.9');
    await run('far1', 'pgcm backup kit >/mnt/shared/kit.json');
    await run('back1', `${INIT} --follow`);
    await asApp('far1', 'insert into written_on_app1 values (-1, 0)');
    const rows = await asApp('far1', ROWS);
    const position = await asPostgres('far1', 'select pg_switch_wal()');
    const hasArrived = async () =>
      (await asPostgres(
        'back1',
        `select pg_last_wal_replay_lsn() >= '${position}'`,
        '/var/lib/pgcm/follower',
      ).catch(String)) === 't';
    await eventually(hasArrived, { limit: 60_000, every: 1_000 });
    await run('far1', 'pgcm backup off');
    await run('back1', `${INIT} --force`);
    assert.equal(await asApp('back1', ROWS), rows);
    await run('back1', 'pgcm backup now && pgcm backup verify');
  });
});
