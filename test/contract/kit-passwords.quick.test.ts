import assert from 'node:assert/strict';
import { writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, beforeEach, describe, it } from 'node:test';
import { prepareRunning } from '../../src/adapters/postgres/data/create.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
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

const ROLES = ['replicator', 'pgcm_proxy', 'app'];

describe('the passwords of a kit, in restored data', () => {
  let server: PostgresServer;
  let host: SetupHost;
  let kit: ClusterSecrets;
  const ask = (text: string) => sql(host, kit.place, text);
  const ofKit = () => [kit.passwords.standby, kit.passwords.proxy, kit.passwords.app];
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
      [places.standbyPassfile, places.proxyPassword, places.appPassfile].map(
        async (file) => (await host.read(file))?.trim().split(':').at(-1) ?? '',
      ),
    );

  async function init(endsEarly = false) {
    const secrets = await renewOutdatedPasswords(host, kit, endsEarly);
    await createRoles(host, secrets);
    assert.deepEqual((await readSecrets(host))?.passwords, secrets.passwords);
    return passwordNews(host, { secrets: kit, isClone: false });
  }

  before(async () => {
    server = await startPostgres();
    const { folder, data, port } = server;
    host = new SetupHost(folder, folder);
    kit = newSecrets('15', { dataDirectory: data, configFile: '', port, socketDir: folder });
    writeFileSync(join(folder, 'inheritance.json'), '{}');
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
    await prepareRunning({ local, standbyUser: 'replicator' } as ServerOptions, forever);
    await createRoles(host, kit);
  });
  beforeEach(async () => {
    host.isSetUp = false;
    await writeSecrets(host, kit);
    await set(ofKit());
  });
  after(() => server.stop());

  it('stay if they are current', async () => {
    assert.deepEqual(await init(), { notes: [] });
    assert.deepEqual([await admitted(ofKit()), await inFiles()], [ROLES, ofKit()]);
  });

  it('do not return once they are replaced, and the applications keep theirs', async () => {
    await set(['a', 'b', 'c']);
    const { notes, login } = await init();
    assert.deepEqual(await admitted(ofKit()), []);
    assert.deepEqual(await admitted([...(await inFiles()).slice(0, 2), 'c']), ROLES);
    assert.match(notes.join(), /replicator, pgcm_proxy\. Save a new kit.*app\.pgpass does not work/);
    assert.match(login ?? '', /^runuser -u postgres -- psql .* -d app$/);
  });

  it('do not return with a role that was dropped, or has lost its password', async () => {
    await ask('DROP DATABASE app; DROP ROLE app; ALTER ROLE replicator PASSWORD NULL');
    assert.equal((await init()).login, undefined);
    assert.deepEqual([await admitted(ofKit()), await admitted(await inFiles())], [['pgcm_proxy'], ROLES]);
  });

  it('are not confirmed by the data of an earlier time', async () => {
    await init(true);
    assert.deepEqual([await admitted(ofKit()), await admitted(await inFiles())], [['app'], ROLES]);
  });

  it('stay once other hosts can have joined', async () => {
    host.isSetUp = true;
    await init(true);
    assert.deepEqual(await admitted(ofKit()), ROLES);
  });
});
