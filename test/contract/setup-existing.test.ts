import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import {
  appendFileSync,
  chmodSync,
  chownSync,
  lstatSync,
  readdirSync,
  readFileSync,
  renameSync,
  statSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join, relative } from 'node:path';
import { describe, it } from 'node:test';
import { Client } from 'pg';
import { newAuthority, type Authority } from '../../src/setup/certificates/certificates.js';
import { newSecrets } from '../../src/setup/certificates/cluster-secrets.js';
import { examine } from '../../src/setup/init/existing.js';
import { places } from '../../src/setup/places.js';
import { createRoles } from '../../src/setup/programs/postgres.js';
import type { System } from '../../src/setup/system.js';
import { describeCaveats } from '../../src/setup/takeover/caveats.js';
import { certificateOf } from '../../src/setup/takeover/certificate.js';
import { describeChanges } from '../../src/setup/takeover/changes.js';
import { findExisting } from '../../src/setup/takeover/inspect.js';
import { obstaclesTo } from '../../src/setup/takeover/obstacles.js';
import { eventually } from '../support/eventually.js';
import {
  authority,
  folder,
  host,
  signal,
  start,
  system,
  takeOver,
  TestSystem,
  tls,
  type Site,
} from './existing-site.js';
import { describeError } from '../../src/domain/errors.js';

/** The server listens only on loopback, so pgcm gets to see `listen` instead. */
async function obstacles(
  site: Site,
  listen = '*',
  on: System = system,
  mayReplaceCertificate = false,
): Promise<string> {
  const found = await findExisting(on, site.data);
  const existing = { ...found, settings: { ...found.settings, listen_addresses: listen } };
  const certificate = await certificateOf(on, existing, host);
  return (await obstaclesTo(on, { existing, host, certificate, mayReplaceCertificate })).join('\n');
}

describe('what else uses an existing server', () => {
  it('another cluster manager is found among the processes, the files and the databases', async (t) => {
    const site = await start(t);
    const [program, config] = [join(folder.path, 'patroni'), join(folder.path, 'member.yml')];
    writeFileSync(program, 'read line\n');
    writeFileSync(config, `postgresql:\n  data_dir: ${site.data}/\n`);
    const patroni = spawn('sh', [program, config]);
    t.after(() => patroni.kill());
    await once(patroni, 'spawn');
    assert.match(await obstacles(site), new RegExp(`^Patroni manages.*process ${patroni.pid} `));
    patroni.kill();
    await once(patroni, 'exit');
    assert.equal(await obstacles(site), '');
    await site.run(`create database "it's a=b"`);
    const client = await site.connect("it's a=b");
    await client.query('create schema repmgr; create table repmgr.nodes ()').finally(() => client.end());
    assert.match(await obstacles(site), /^repmgr manages.*the database it's a=b has/);
  });

  it("a role with one of pgcm's names is an obstacle, and other reserved names are announced", async (t) => {
    const site = await start(t);
    await site.run('create role pgbouncer login; create role pgcmail login; create database pgbouncer');
    const caveats = await describeCaveats(system, await findExisting(system, site.data), host);
    for (const what of ['role "pgbouncer"', 'role "pgcmail"', 'database "pgbouncer"'])
      assert.ok(caveats.includes(`The ${what} cannot be used through PgBouncer`), caveats);
    assert.equal(await obstacles(site), '');
    await site.run('create role pgcm; create role pgcm_proxy login');
    assert.match(await obstacles(site), /^the role pgcm exists.*\nthe role pgcm_proxy exists.*RENAME TO/);
  });
});

describe('finding an existing server', () => {
  it('gives the same place for every way to write the path, and uses the socket of postmaster.pid', async (t) => {
    const site = await start(t);
    const link = join(folder.path, 'link');
    symlinkSync(site.data, link);
    const place = {
      dataDirectory: site.data,
      configFile: '',
      port: site.port,
      socketDir: site.folder,
      folders: [site.folder],
    };
    for (const path of [
      site.data,
      `${site.data}/`,
      link,
      `${link}/`,
      relative('.', site.data),
      `${site.data}/base/..`,
    ]) {
      assert.deepEqual((await findExisting(system, path)).place, place, path);
    }
  });

  it('names the cause if the path is no running server of the user postgres', async (t) => {
    const site = await start(t);
    for (const path of [site.folder, site.file('PG_VERSION'), join(site.folder, 'missing')]) {
      await assert.rejects(findExisting(system, path), {
        code: 'refused',
        message: /is not a data directory/,
      });
    }
    const rules = readFileSync(site.file('pg_hba.conf'));
    writeFileSync(site.file('pg_hba.conf'), 'local all all scram-sha-256\n');
    site.signal('SIGHUP');
    await eventually(() => site.run('select 1').then(() => false, () => true)); // oxfmt-ignore
    await assert.rejects(
      findExisting(system, site.data),
      /must log in as the superuser postgres without a password/,
    );
    writeFileSync(site.file('pg_hba.conf'), rules);
    await site.end('SIGINT');
    await assert.rejects(findExisting(system, site.data), /is not running/);
    chownSync(site.data, 0, 0);
    await assert.rejects(findExisting(system, site.data), /belongs to the user root/);
  });
});

describe('the obstacles to a takeover', () => {
  it('are found before any change, in any spelling', async (t) => {
    const site = await start(t);
    for (const listen of ['*', '0.0.0.0 , ::', ' ::,"0.0.0.0"', 'localhost,*'])
      assert.equal(await obstacles(site, listen), '', listen);
    for (const listen of ['', 'localhost', '::', '10.0.0.1'])
      assert.match(await obstacles(site, listen), /does not listen on all/, listen);

    const cases: readonly (readonly [string, string, RegExp])[] = [
      ['postgresql.auto.conf', "SSL = 'off'", /postgresql.auto.conf sets ssl,.*ALTER SYSTEM RESET ssl'/],
      ['postgresql.auto.conf', "ssl_key_file = 'ours.key'", /postgresql.auto.conf sets ssl_key_file/],
      ['postgresql.conf', 'work_memm = 1', /line \d+ of .*postgresql.conf has an error \(unrecognized/],
      ['pg_hba.conf', 'host all', /line \d+ of .*pg_hba.conf has an error/],
      ['pg_hba.conf', 'hostssl all all all trust', /could admit clients that are refused today/],
      ['pg_hba.conf', 'hostnossl all bob all reject', /could admit clients that are refused today/],
    ];
    for (const [name, line, expected] of cases) {
      const old = readFileSync(site.file(name));
      appendFileSync(site.file(name), `${line}\n`);
      assert.match(await obstacles(site), expected);
      writeFileSync(site.file(name), old);
    }
    chownSync(site.file('postgresql.conf'), 0, 0);
    chmodSync(site.file('postgresql.conf'), 0o644);
    assert.match(await obstacles(site), /the user postgres cannot change .*postgresql.conf/);

    const names = readdirSync(site.data);
    await assert.rejects(
      examine(system, site.data, { host, mayReplaceCertificate: false }),
      /changed nothing, because \(1\) .* \(2\) /,
    );
    assert.deepEqual(readdirSync(site.data), names);
  });

  it("include a certificate of the site, unless the cluster's CA has signed it for this address", async (t) => {
    const site = await start(t, tls);
    assert.match(
      await obstacles(site),
      /certificate of its own .* cannot keep it, because the other hosts accept only/,
    );
    assert.equal(await obstacles(site, '*', system, true), '');
    const existing = await findExisting(system, site.data);
    const withCa = ({ cert, key }: Authority): System =>
      new TestSystem({ [places.ca]: cert, [places.caKey]: key });
    assert.equal(await certificateOf(withCa(authority), existing, host), 'accepted');
    assert.equal(
      await certificateOf(withCa(authority), existing, { ...host, address: '127.0.0.9' }),
      'foreign',
    );
    assert.equal(await certificateOf(withCa(await newAuthority(signal)), existing, host), 'foreign');
  });
});

describe('a takeover', () => {
  it('lists its changes, and says what will not work', async (t) => {
    const site = await start(t, { max_wal_senders: '2', synchronous_commit: 'off' });
    await site.run(
      `create role near login password 'a'; create role shut login password 'a'; create role ldap login password 'a'`,
    );
    const rules =
      'host all shut all reject\nhost all ldap db.example.invalid ident\nhost all near samehost md5\n';
    writeFileSync(site.file('pg_hba.conf'), `local all all trust\n${rules}`);
    const existing = await findExisting(system, site.data);
    const changes = await describeChanges(
      system,
      { existing, host, certificate: 'none', mayReplaceCertificate: false },
      true,
    );
    for (const expected of [
      ...Object.values(existing.files),
      'fsync = on (now: off)',
      'turn on TLS',
      'role app',
      'userlist.txt',
    ]) {
      assert.ok(changes.includes(expected), `${expected} in:\n${changes}`);
    }
    const caveats = await describeCaveats(system, existing, host);
    assert.match(caveats, /does not admit them from 127.0.0.1: ldap, shut\./);
    assert.match(caveats, /demands ident[^]*host names in pg_hba.conf \(db.example.invalid\)/);
    assert.match(caveats, /SET max_wal_senders = 16[^]*synchronous_commit = off/);
    const hasChecksums = (await site.run('show data_checksums')) === 'on';
    assert.equal(/repair needs a base backup/.test(caveats), !hasChecksums);
  });

  const asAfterCreate = (site: Awaited<ReturnType<typeof start>>, standbyUser: string) =>
    site.run(
      `create schema pgcm; create role pgcm; create role ${standbyUser} login replication password 'a'`,
    );

  it('says why a statement of the setup has failed, and not only where', async (t) => {
    const site = await start(t, tls);
    const { postgres, place, takeover } = await takeOver(site);
    await assert.rejects(createRoles(system, { ...newSecrets(postgres, place), takeover }), (error) => {
      assert.match(describeError(error), /schema "pgcm" does not exist/);
      return true;
    });
  });

  it("admits pgcm's roles from any subnet with TLS, and nobody else", async (t) => {
    const site = await start(t, tls);
    await site.run(
      `create role replicator login replication password 'a'; create role bob login password 'a'`,
    );
    writeFileSync(site.file('pg_hba.conf'), 'local all all trust\nhost template1 all all scram-sha-256\n');
    const { postgres, place, takeover } = await takeOver(site);
    const secrets = { ...newSecrets(postgres, place), takeover };
    await asAfterCreate(site, takeover.standbyUser);
    await createRoles(system, secrets);
    const admits = async (
      user: string,
      password: string,
      database: string,
      isTls = true,
    ): Promise<boolean> => {
      const client = new Client({
        host: '127.0.0.1',
        port: site.port,
        user,
        password,
        database,
        ssl: isTls && { rejectUnauthorized: false },
      });
      return client.connect().then(() => client.end().then(() => true), () => false); // oxfmt-ignore
    };
    const { proxy, app } = secrets.passwords;
    assert.ok(!(await admits('pgcm_proxy', proxy, 'postgres')));
    // The rules for the group are those of its members.
    await site.run(`alter role pgcm_proxy login password '${proxy}'`);
    assert.ok(await admits('pgcm_replicator', 'a', 'postgres'));
    assert.ok(await admits('pgcm_proxy', proxy, 'postgres'));
    assert.ok(await admits('app', app, 'app'));
    assert.ok(await admits('bob', 'a', 'template1'));
    for (const user of ['replicator', 'bob']) assert.ok(!(await admits(user, 'a', 'postgres')), user);
    assert.ok(!(await admits('pgcm_proxy', proxy, 'postgres', false)));
    assert.ok(!(await admits('pgcm_proxy', proxy, 'template1')));
    assert.ok(!(await admits('app', app, 'template1')));
    assert.ok(!(await admits('app', app, 'app', false)));
    assert.equal(
      await site.run(`select distinct address from pg_hba_file_rules where type <> 'local'`),
      'all',
    );
  });

  it("gives the site's own role app no rule and no database", async (t) => {
    const site = await start(t, tls);
    await site.run('create role app login');
    const { postgres, place, takeover } = await takeOver(site);
    await asAfterCreate(site, takeover.standbyUser);
    await createRoles(system, { ...newSecrets(postgres, place), takeover });
    assert.equal(await site.run(`select count(*) from pg_hba_file_rules where 'app' = any (user_name)`), '0');
    assert.equal(await site.run(`select count(*) from pg_database where datname = 'app'`), '0');
  });

  it('keeps the bytes, the mode and the links of the files, and keeps one copy of each', async (t) => {
    const site = await start(t, tls);
    const comment = Buffer.from('# Gr\xF6\xDFe\t \r\n\n\n# no line end ', 'latin1');
    renameSync(site.file('pg_hba.conf'), site.file('rules'));
    symlinkSync('rules', site.file('pg_hba.conf'));
    const names = ['postgresql.conf', 'pg_hba.conf', 'postgresql.auto.conf'];
    for (const name of names.slice(0, 2)) appendFileSync(site.file(name), comment);
    chmodSync(site.file('postgresql.conf'), 0o640);
    const contents = (ending = ''): readonly Buffer[] =>
      names.map((name) => readFileSync(site.file(name + ending)));
    const original = contents();

    await takeOver(site);
    const changed = contents();
    assert.ok(changed.every((bytes, at) => bytes.includes(original[at] ?? '-')));
    await takeOver(site);
    assert.deepEqual(contents(), changed);
    assert.deepEqual(contents('.before-pgcm'), original);
    assert.equal(readdirSync(site.data).filter((name) => name.includes('pgcm')).length, 3);
    assert.ok(lstatSync(site.file('pg_hba.conf')).isSymbolicLink());
    assert.equal(statSync(site.file('postgresql.conf')).mode & 0o777, 0o640);
  });
});
