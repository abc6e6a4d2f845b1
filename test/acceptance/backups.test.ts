import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { tokensIn, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, sql, switchOver, untilWell, Writers } from './installed-cluster.js';
import { S3_ENDPOINT, S3_KEYS, startS3 } from './s3-server.js';
import { addInstalledHost, bootReadmeCluster } from './readme-disks.js';

const ROWS = `select string_agg(id::text, ' ' order by id) from marks`;
const patient = { timeoutMs: 600_000 };

describe('backups of installed hosts in S3', () => {
  let hosts: Hosts;
  let writers: Writers;
  let rows = 0;
  const marks: { time: string; rows: string }[] = [];
  before(async () => {
    hosts = await bootReadmeCluster('t-backups');
    // These two stay untouched until all others are lost.
    await addInstalledHost(hosts, 'new1', '10.0.0.5');
    await addInstalledHost(hosts, 'new2', '10.0.0.6');
    for (const host of ['new1', 'new2']) await hosts.off(host);
    await hosts.check('pg01', 'cat >/root/s3.crt', { input: await startS3(hosts) });
    await sql(hosts, 'app1', 'create table marks (id int primary key)');
    writers = await Writers.start(hosts, ['app1']);
  });
  after(() => hosts.end());

  const pgcm = (words: string, on = 'pg01'): Promise<string> => hosts.check(on, `pgcm ${words}`, patient);
  const asPostgres = async (host: string, query: string, socket = '/var/run/postgresql'): Promise<string> =>
    (
      await hosts.check(host, `cd / && runuser -u postgres -- psql -XAt -h ${socket} app`, { input: query })
    ).trim();

  async function mark(): Promise<void> {
    await sql(hosts, 'app1', `insert into marks values (${(rows += 1)})`);
    marks.push({ rows: await sql(hosts, 'app1', ROWS), time: await sql(hosts, 'app1', 'select now()') });
    await sql(hosts, 'app1', `insert into marks values (${(rows += 1)})`);
  }

  /** Makes changes that neither a backup nor the kit has, and waits until the repository knows them. */
  async function tightenAccess(): Promise<void> {
    const primary = await primaryOf(hosts);
    await pgcm('config set sync-mode=strict');
    const rules = 'hostnossl app app 127.0.0.1/32 reject\\nhost all pgcm_proxy 10.0.0.5/32 reject';
    await hosts.check(primary, `sed -i '1i ${rules}' ${await asPostgres(primary, 'show hba_file')}`);
    await asPostgres(primary, 'select pg_reload_conf()');
    await hosts.check(
      primary,
      `sed -i '/^client_tls_sslmode/s/allow/require/' /etc/pgbouncer/pgbouncer.ini.template`,
    );
    const config = '/var/lib/pgcm/pgbackrest.conf';
    const read = `PGBACKREST_CIPHER_PASS=$(sed -n 's/^repo1-cipher-pass=//p' ${config}) pgbackrest --config=${config} repo-get pgcm-site.json`;
    await eventually(async () => /"strict".*template1.*"require"/.test(await hosts.check(primary, read)), {
      limit: 60_000,
      every: 500,
    });
  }

  it('the setup refuses wrong keys, and keeps the right ones secret', async () => {
    assert.match(await untilWell(hosts, 'pg01'), /makes no backups/);
    const setup = (secret: string): string =>
      `AWS_ACCESS_KEY_ID=${S3_KEYS.id} AWS_SECRET_ACCESS_KEY=${secret} ` +
      `pgcm backup setup s3://backups/shop --s3-endpoint ${S3_ENDPOINT} --s3-ca-file /root/s3.crt --encrypt`;
    const refused = await hosts.run('pg01', setup('wrong'), patient);
    assert.equal(refused.status, 3, refused.stdout + refused.stderr);
    assert.match(refused.stdout, /403/);
    await hosts.check('pg01', setup(S3_KEYS.secret), patient);
    const isVerified = async (): Promise<boolean> =>
      (await pgcm('backup list', 'app1')).includes('The last verified restore');
    await eventually(isVerified, { limit: 240_000, every: 2_000 });
    assert.match(await untilWell(hosts, 'app1'), /^Backups +made \d+.* ago, WAL archived/m);
    for (const host of [...databaseHosts, 'app1']) {
      const seen = await hosts.check(
        host,
        'journalctl --unit "pgcm*"; cat /var/log/postgresql/*.log; pgcm show-config; pgcm config list --json',
      );
      assert.ok(!seen.includes(S3_KEYS.secret), host);
    }
    const etcdctl =
      'etcdctl --endpoints https://10.0.0.1:2379 --cacert /etc/pgcm/tls/ca.crt --cert /etc/pgcm/tls/host.crt --key /etc/pgcm/tls/host.key';
    assert.match(
      (await hosts.run('app1', `${etcdctl} get --prefix /pgcm/repositories/`)).stderr,
      /permission denied/,
    );
  });

  it('backups and switchovers cost clients no error', async () => {
    await mark();
    const backup = pgcm('backup now --full');
    await switchOver(hosts, 'pg02');
    await backup;
    await mark();
    await writers.stopAndCheck();
  });

  it('a restore to a time on each timeline has the rows of that time, after a power loss too', async () => {
    const lost = await primaryOf(hosts);
    const other = databaseHosts.find((name) => name !== lost) as ReadmeHost;
    await hosts.kill(lost);
    await eventually(async () => (await primaryOf(hosts).catch(() => lost)) !== lost, {
      limit: 60_000,
      every: 500,
    });
    await mark();
    for (const [i, { time, rows: expected }] of marks.entries()) {
      // A scope outlives its command, like a login session. The unit of `hosts.check` would take the server with it.
      const restore = `systemd-run --scope pgcm restore --to '${time}' --into /var/tmp/old${i}`;
      const said = await hosts.check(other, restore, patient);
      assert.equal(await asPostgres(other, ROWS, `/var/tmp/old${i}`), expected, time);
      await hosts.check(other, `cd / && ${/^Afterwards: +(.*)$/m.exec(said)?.[1] ?? 'false'}`);
    }
    const hidden = await hosts.run(other, 'pgcm restore --to latest --into /root/old; ls /root', patient);
    assert.match(hidden.stderr, /refused: \/root\/old on \w+ cannot be used/);
    assert.doesNotMatch(hidden.stdout, /^old$/m);
    await hosts.start(lost);
  });

  it('an unreachable repository is reported, and no WAL is dropped', async () => {
    await untilWell(hosts, 'pg01');
    await hosts.check('app1', 'systemctl kill --signal STOP s3');
    await mark();
    await asPostgres(await primaryOf(hosts), 'select pg_switch_wal()');
    const warns = async (): Promise<boolean> =>
      (await hosts.run('pg01', 'pgcm status')).stdout.includes('the WAL archive');
    await eventually(warns, { limit: 90_000, every: 2_000 });
    const names = async (): Promise<boolean> =>
      /Problem: .*pgBackRest/.test((await hosts.run('pg01', 'pgcm backup list')).stdout);
    await eventually(names, { limit: 180_000, every: 2_000 });
    await hosts.check('app1', 'systemctl kill --signal CONT s3');
    await pgcm('backup verify');
  });

  it('the cluster goes back, and all members stream afterwards', async () => {
    const { time, rows: expected } = marks[1] ?? assert.fail();
    await pgcm(`restore --to '${time}' --yes`);
    await untilWell(hosts, 'app1');
    for (const host of databaseHosts) assert.equal(await asPostgres(host, ROWS), expected);
    await mark();
    await pgcm('backup now');
  });

  it('when all hosts are gone, the kit gets the data back', async () => {
    const [kit, expected] = [await pgcm('backup kit'), await sql(hosts, 'app1', ROWS)];
    assert.equal(await pgcm('backup kit >kit; stat --format %a kit'), '600\n');
    await tightenAccess();
    for (const host of databaseHosts) await hosts.kill(host);
    for (const host of ['new1', 'new2']) await hosts.start(host);
    await hosts.check('new1', 'cat >pgcm-kit.json', { input: kit });
    const said = await pgcm('init --from-backup pgcm-kit.json --force', 'new1');
    assert.match(said, /commits wait for a standby/);
    const { database } = tokensIn(said);
    await pgcm(`join 10.0.0.5 --token ${database}`, 'new2');
    assert.equal(await asPostgres('new2', ROWS), expected);
    assert.equal(await sql(hosts, 'new1' as ReadmeHost, ROWS), expected);
    await pgcm('backup now', 'new1');
    await pgcm('backup verify', 'new1');
  });

  it('the new cluster is as strict as the old one was at its end', async () => {
    assert.match(await pgcm('config list', 'new1'), /^sync-mode = "strict"/m);
    for (const host of ['new1', 'new2']) {
      const login = async (words: string): Promise<string> =>
        (
          await hosts.run(
            host,
            `psql -Xw -c '' 'host=127.0.0.1 user=app passfile=/etc/pgcm/app.pgpass ${words}'`,
          )
        ).stderr;
      assert.equal(await login('port=5432 dbname=app'), '');
      assert.match(await login('port=5432 dbname=app sslmode=disable'), /pg_hba.conf rejects/);
      assert.match(await login('port=5432 dbname=template1'), /pg_hba.conf rejects/);
      assert.match(await login('port=6432 dbname=app sslmode=disable'), /SSL required/);
    }
  });
});
