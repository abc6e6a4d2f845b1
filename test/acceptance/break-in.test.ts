import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { z } from 'zod';
import { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts, tokensIn, type ReadmeHost } from '../../playground/hosts/installed.js';
import { clusterSecrets, newPassword } from '../../src/setup/certificates/cluster-secrets.js';
import { eventually } from '../support/eventually.js';
import { blocksIn, commandsOf, sectionOf, spansIn, textOf } from '../support/manual.js';
import { sql, untilWell } from './installed-cluster.js';
import { Minio, MINIO_ENDPOINT, rcloneRemote, type Key } from './minio-server.js';
import { addInstalledHost } from './readme-disks.js';

const PAGE = 'docs/break-in.md';
const [SETUP, RESTORE] = ['Set up the bucket', 'Restore the earlier state'];
const [lifecycle = '', policy = ''] = blocksIn(sectionOf(PAGE, SETUP)).filter((one) => one.startsWith('{'));
const setupWith = (program: string): readonly string[] =>
  commandsOf(PAGE, SETUP).filter((line) => line.startsWith(`${program} `));

/** The host of the cluster that is broken into. The README's database hosts replace it, and app1 has the store. */
const OLD = 'old1' as ReadmeHost;

const ROWS = `select count(*), md5(string_agg(id || note, ' ' order by id)) from orders`;

const listing = z.object({ Versions: z.array(z.object({ Key: z.string(), VersionId: z.string() })) });
type Version = z.infer<typeof listing>['Versions'][number];

const kitRecord = z.object({
  repository: z.object({ options: z.record(z.string(), z.string()) }),
  secrets: clusterSecrets,
});

describe('backups in a bucket with versions', () => {
  let hosts: Hosts;
  let minio: Minio;
  let hostsKey: Key;
  let [kit, rows, goodTime] = ['', '', ''];

  const on = (host: string, command: string): Promise<string> =>
    hosts.check(host, `export RCLONE_CA_CERT=/root/store.crt; ${command}`, { timeoutMs: 600_000 });
  const save = (host: string, file: string, input: string): Promise<string> =>
    hosts.check(host, `cat >${file}`, { input });
  const asPostgres = async (host: string, input: string): Promise<string> =>
    (
      await hosts.check(host, 'cd / && runuser -u postgres -- psql -XAt -v ON_ERROR_STOP=1', { input })
    ).trim();
  const administer = (commands: readonly string[]): Promise<string> =>
    minio.check(minio.administrator, commands.join('\n'));

  async function follow(host: string, commands: readonly string[]): Promise<void> {
    const store = `--storage-endpoint ${MINIO_ENDPOINT} --storage-ca-file store.crt`;
    for (const command of commands) await on(host, command.replace(/ s3:\/\/\S+/, `$& ${store}`));
  }

  /** The storage administrator's part of the setup. The key goes into a file on the host. */
  async function setUpPath(path: string, host: string, file: string): Promise<Key> {
    const atPath = (text: string): string => text.replaceAll('shop', path);
    await save('app1', 'lifecycle.json', atPath(lifecycle));
    await administer(setupWith('aws'));
    const key = await minio.addUser(`pgcm-${path}`, atPath(policy));
    await save(host, file, `aws_access_key_id = ${key.id}\naws_secret_access_key = ${key.secret}\n`);
    await save(host, 'store.crt', await minio.certificate());
    return key;
  }

  async function versions(): Promise<readonly Version[]> {
    const text = await administer(['aws s3api list-object-versions --bucket backups --prefix shop/']);
    return listing.parse(JSON.parse(text)).Versions;
  }

  async function addOrders(host: ReadmeHost): Promise<void> {
    await sql(
      hosts,
      host,
      'insert into orders (note) select md5(random()::text) from generate_series(1, 5000)',
    );
    const last = await asPostgres(host, 'select pg_walfile_name(pg_switch_wal())');
    await eventually(
      async () => (await asPostgres(host, 'select last_archived_wal from pg_stat_archiver')) >= last,
      { limit: 60_000, every: 500 },
    );
  }

  before(async () => {
    hosts = await Hosts.create({ name: 't-break-in' });
    for (const [host, address] of Object.entries({ ...readmeHosts, [OLD]: '10.0.0.5' }))
      await addInstalledHost(hosts, host, address);
    [minio] = await Promise.all([
      Minio.start(hosts),
      on(OLD, 'pgcm init'),
      on('pg01', 'apt-get install --yes --no-install-recommends rclone'),
    ]);
    await sql(hosts, OLD, 'create table orders (id serial primary key, note text)');
  });
  after(() => hosts.end());

  it("are made and expired with the manual's policy", async () => {
    hostsKey = await setUpPath('shop', OLD, 'pgcm.key');
    await follow(OLD, setupWith('pgcm'));
    kit = await on(OLD, 'cat pgcm-kit.json');
    await on(OLD, 'pgcm backup wait');
    await addOrders(OLD);
    await on(OLD, 'pgcm backup setup --keep-backups 1 && pgcm backup now --full');
    const count = 'aws s3 ls --recursive backups | grep -c /backup.manifest$';
    await eventually(async () => (await administer([count])) === '1\n', { limit: 60_000, every: 500 });
    await on(OLD, 'pgcm backup wait');
  });

  it('get new versions between two backups only where the short lifecycle rule applies', async () => {
    const [, prefix = assert.fail('no rule lasts one day')] =
      /"Prefix": "([^"]+)"},\s+"NoncurrentVersionExpiration": {"NoncurrentDays": 1}/.exec(lifecycle) ?? [];
    // The primary rewrites this record once, after its first look for missing libraries and locales.
    const config = '/var/lib/pgcm/pgbackrest.conf';
    const site = `PGBACKREST_CIPHER_PASS=$(sed -n 's/^repo1-cipher-pass=//p' ${config}) pgbackrest --config=${config} repo-get pgcm-site.json`;
    await eventually(async () => (await on(OLD, site)).includes('"missingFiles"'), {
      limit: 120_000,
      every: 1_000,
    });
    const known = new Set((await versions()).map(({ VersionId }) => VersionId));
    let rewritten: readonly string[] = [];
    const hasTwoRewrites = async (): Promise<boolean> => {
      await addOrders(OLD);
      const all = await versions();
      const hasOthers = (one: Version): boolean =>
        all.some((other) => other !== one && other.Key === one.Key);
      rewritten = all.filter((one) => !known.has(one.VersionId) && hasOthers(one)).map(({ Key }) => Key);
      return rewritten.length >= 2;
    };
    await eventually(hasTwoRewrites, { limit: 120_000, every: 5_000 });
    assert.deepEqual(
      rewritten.filter((name) => !name.startsWith(prefix)),
      [],
    );
  });

  it("can be overwritten and deleted with the hosts' key, but their versions stay", async () => {
    rows = await sql(hosts, OLD, ROWS);
    await hosts.kill(OLD);
    const earlier = await versions();
    const wal = earlier.findLast(({ Key }) => /\/[0-9A-F]{24}-/.test(Key)) ?? assert.fail('there is no WAL');
    // The manual's margin before the first change.
    await sleep(2_000);
    await minio.check(
      hostsKey,
      `echo ruined >junk
       aws s3 cp junk s3://backups/${wal.Key}
       aws s3 cp junk s3://backups/shop/backup/pgcm/backup.info
       aws s3 rm --recursive s3://backups/shop/
       aws s3 cp junk s3://backups/shop/archive/pgcm/archive.info`,
    );
    assert.match(await administer(['aws s3 ls --recursive backups']), /^.* 7 \S+archive\.info\n$/);

    for (const call of [
      `delete-object --key ${wal.Key} --version-id ${wal.VersionId}`,
      `delete-objects --delete '${JSON.stringify({ Objects: [wal] })}'`,
      'put-bucket-versioning --versioning-configuration Status=Suspended',
      'put-bucket-lifecycle-configuration --lifecycle-configuration file://lifecycle.json',
      `put-bucket-policy --policy '{"Version": "2012-10-17", "Statement": []}'`,
      'delete-bucket',
    ]) {
      const { stdout, stderr } = await minio.run(hostsKey, `aws s3api ${call} --bucket backups`);
      assert.match(stdout + stderr, /AccessDenied/, call);
    }
    const left = new Set((await versions()).map(({ VersionId }) => VersionId));
    assert.deepEqual(
      earlier.filter(({ VersionId }) => !left.has(VersionId)),
      [],
    );
  });

  it('show when the damage began', async () => {
    await administer([
      `./mc admin user remove store ${hostsKey.id}`,
      ...commandsOf(PAGE, 'After a break-in'),
    ]);
    const changes = (await administer(commandsOf(PAGE, 'Find the last good time'))).trim().split('\n');
    const first = changes.findIndex((line) => /\/[0-9A-F]{24}-\S+\t\d+$/.test(line));
    assert.ok(first > 0, changes.join('\n'));
    const normal = /backup\.(info|manifest)|pgcm-site\.json|archive\.info|\tNone$/;
    assert.deepEqual(
      changes.slice(0, first).filter((line) => !normal.test(line)),
      [],
    );
    const [time = ''] = changes[first]?.split('\t') ?? [];
    goodTime = new Date(Date.parse(time) - 1_000).toISOString().replace(/\.\d+/, '');
  });

  it('bring all rows back on new hosts, which get new secrets and working backups', async () => {
    const commands = commandsOf(PAGE, RESTORE, { TIME: goodTime });
    const [moveAt, verifyAt] = ['setup', 'verify'].map((word) =>
      commands.findIndex((line) => line.startsWith(`pgcm backup ${word}`)),
    );
    const rights = spansIn(sectionOf(PAGE, RESTORE)).filter((span) => /^s3:\w+$/.test(span));
    const statement = { Effect: 'Allow', Action: rights, Resource: ['arn:aws:s3:::backups*'] };
    const reader = await minio.addUser(
      'reader',
      JSON.stringify({ Version: '2012-10-17', Statement: [statement] }),
    );
    await save('pg01', 'pgcm-kit.json', kit);
    await save('pg01', 'store.crt', await minio.certificate());
    await on('pg01', rcloneRemote(reader));
    await follow('pg01', commands.slice(0, moveAt));
    assert.equal(await sql(hosts, 'pg01', ROWS), rows);

    await setUpPath('shop-2', 'pg01', 'new.key');
    await follow('pg01', commands.slice(moveAt, verifyAt));

    const { repository, secrets } = kitRecord.parse(JSON.parse(kit));
    const { standby, app } = secrets.passwords;
    const change = blocksIn(textOf('docs/security.md')).find((block) => block.includes('passwords.sed'));
    for (const [role, old] of Object.entries({ replicator: standby, app })) {
      const next = newPassword();
      await asPostgres('pg01', `alter role ${role} password '${next}'`);
      await save('pg01', 'passwords.sed', `s/${old}/${next}/\n`);
      await hosts.check('pg01', 'bash -es', {
        input: change ?? assert.fail('no command changes a password'),
      });
    }

    for (const host of ['pg02', 'pg03'])
      await on(host, `pgcm join pg01 --token ${tokensIn(await on('pg01', 'pgcm token')).database}`);
    await addOrders('pg01');
    await follow('pg01', commands.slice(verifyAt));
    assert.equal(await sql(hosts, 'pg03', ROWS), await sql(hosts, 'pg01', ROWS));
    assert.match(await untilWell(hosts, 'pg01'), /^Backups +made \d+.* ago, WAL archived/m);
    const newKit = await on('pg01', 'cat pgcm-kit-2.json');
    assert.match(newKit, /shop-2[^]*cipher-pass/);
    for (const stolen of [hostsKey.secret, repository.options['cipher-pass'] ?? '', standby, app])
      assert.ok(!newKit.includes(stolen));
  });
});
