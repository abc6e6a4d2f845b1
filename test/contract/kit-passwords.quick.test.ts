import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { prepareRunning } from '../../src/adapters/postgres/data/create.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import { inheritance } from '../../src/adapters/postgres/data/inheritance.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { SiteReader } from '../../src/operations/backup/site-reader.js';
import { parseSite } from '../../src/operations/backup/site-record.js';
import {
  newSecrets,
  readSecrets,
  writeSecrets,
  type ClusterSecrets,
} from '../../src/setup/certificates/cluster-secrets.js';
import { passwordNews, renewOutdatedPasswords } from '../../src/setup/init/kit-passwords.js';
import { places } from '../../src/setup/places.js';
import { createRoles, sql } from '../../src/setup/programs/postgres.js';
import { forever } from './etcd-support.js';
import { askOnce, clientOf } from './postgres-client.js';
import { startPostgres, type PostgresServer } from './postgres-server.js';
import { becomeServerUser } from './server-process.js';
import { SetupHost } from './setup-host.js';

becomeServerUser();

const ROLES = ['replicator', 'app'];

describe('the passwords of a kit, in restored data', () => {
  let server: PostgresServer;
  let host: SetupHost;
  let kit: ClusterSecrets;
  let options: ServerOptions;
  const ask = (text: string) => sql(host, kit.place, text);
  const ofKit = () => [kit.passwords.standby, kit.passwords.app];
  const set = (passwords: readonly string[]) =>
    ask(ROLES.map((role, i) => `ALTER ROLE ${role} PASSWORD '${passwords[i]}'`).join(';'));

  /** The roles that can log in with these passwords. */
  async function admitted(passwords: readonly string[]): Promise<unknown[]> {
    const logins = ROLES.map((user, i) =>
      askOnce(
        clientOf({
          host: server.folder,
          port: server.port,
          user,
          database: 'postgres',
          password: passwords[i],
        }),
        'SELECT current_user',
      ).catch(() => []),
    );
    return (await Promise.all(logins)).flat();
  }

  const inFiles = () =>
    Promise.all(
      [places.standbyPassfile, places.appPassfile].map(
        async (file) => (await host.read(file))?.trim().split(':').at(-1) ?? '',
      ),
    );

  /** The old primary records its last passwords, and the restore ends at a time with the `earlier` ones. */
  async function restore(last: readonly string[], earlier: readonly string[]) {
    await set(last);
    const facts = { syncMode: 'async', syncStandbys: 1, bouncer: () => Promise.resolve(undefined) } as const;
    const site = parseSite(await new SiteReader(options, facts).read(EMPTY_SPEC, forever));
    writeFileSync(join(server.folder, 'inheritance.json'), JSON.stringify(inheritance.parse(site)));
    await set(earlier);
  }

  async function init(endsEarly = false) {
    const secrets = await renewOutdatedPasswords(host, kit, endsEarly);
    await createRoles(host, secrets);
    assert.deepEqual((await readSecrets(host))?.passwords, secrets.passwords);
    return passwordNews(host, { secrets: kit, isClone: false, endsEarly });
  }

  before(async () => {
    server = await startPostgres();
    const { folder, data, port } = server;
    host = new SetupHost(folder, folder);
    kit = newSecrets('15', { dataDirectory: data, configFile: '', port, socketDir: folder });
    writeFileSync(join(data, 'pg_hba.conf'), 'local all postgres trust\nlocal all all scram-sha-256\n');
    await ask('SELECT pg_reload_conf()');
    const local = {
      socketDir: folder,
      port,
      user: 'postgres',
      database: 'postgres',
      password: '',
      timeout: 60_000,
    };
    options = { local, standbyUser: 'replicator', dataDirectory: data } as ServerOptions;
    await prepareRunning(options, forever);
    await createRoles(host, kit);
  });
  beforeEach(async () => {
    host.isSetUp = false;
    writeFileSync(join(server.folder, 'inheritance.json'), '{}');
    await writeSecrets(host, kit);
    await set(ofKit());
  });
  after(() => server.stop());

  it('come with the command that lets a host serve the privileged roles again', async (test) => {
    await ask('CREATE ROLE "the migrator" LOGIN CREATEROLE');
    test.after(() => ask('DROP ROLE "the migrator"'));
    assert.match((await init()).notes.join(), /run: pgcm roles HOST '\*' 'the migrator'$/);
  });

  it('stay if they are current', async () => {
    assert.deepEqual(await init(), { notes: [] });
    assert.deepEqual([await admitted(ofKit()), await inFiles()], [ROLES, ofKit()]);
  });

  it('do not return once they are replaced, and the applications keep theirs', async () => {
    await set(['a', 'c']);
    const { notes, login } = await init();
    assert.deepEqual(await admitted(ofKit()), []);
    assert.deepEqual(await admitted([...(await inFiles()).slice(0, 1), 'c']), ROLES);
    assert.match(notes.join(), /replicator\. Save a new kit.*app\.pgpass does not work/);
    assert.match(login ?? '', /^runuser -u postgres -- psql .* -d app$/);
  });

  it('do not return with a role that was dropped, or has lost its password', async () => {
    await ask('DROP DATABASE app; DROP ROLE app; ALTER ROLE replicator PASSWORD NULL');
    assert.equal((await init()).login, undefined);
    assert.deepEqual([await admitted(ofKit()), await admitted(await inFiles())], [[], ROLES]);
  });

  it('stay at an earlier time if they are current, even if that time had others', async () => {
    for (const earlier of [ofKit(), ['a', kit.passwords.app]]) {
      await restore(ofKit(), earlier);
      assert.deepEqual(await init(true), { notes: [] });
      assert.deepEqual([await admitted(ofKit()), await inFiles()], [ROLES, ofKit()]);
    }
  });

  it('are compared with the data, with a note, if release 0.4.0 has written the repository', async () => {
    assert.match((await init(true)).notes.join(), /does not say whether/);
    await ask(`ALTER ROLE replicator PASSWORD 'a'`);
    assert.match((await init(true)).notes.join(), /replicator\. Save a new kit/);
    assert.deepEqual(await admitted(ofKit()), ['app']);
  });

  it('are not confirmed by the data of an earlier time', async () => {
    await restore(['a', 'c'], ofKit());
    await init(true);
    assert.deepEqual([await admitted(ofKit()), await admitted(await inFiles())], [['app'], ROLES]);
  });

  it('admit no host of the old cluster', async () => {
    await ask(
      `ALTER ROLE pgcm_proxy LOGIN PASSWORD 'a'; CREATE ROLE pgcm_host_a_0123456789abcdef LOGIN PASSWORD 'a'`,
    );
    await init();
    assert.equal(await ask(`SELECT count(*) FROM pg_roles WHERE rolname ~ '^pgcm_' AND rolcanlogin`), '0');
  });

  it('stay once other hosts can have joined', async () => {
    host.isSetUp = true;
    await restore(['a', 'c'], ofKit());
    await init(true);
    assert.deepEqual(await admitted(ofKit()), ROLES);
  });
});
