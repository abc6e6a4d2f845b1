import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { after, before, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { EtcdCoordinationStore } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdHostStore } from '../../src/adapters/etcd/stores/hosts/host-store.js';
import { commonNameOf, expiryOf, publicKeyOf } from '../../src/setup/certificates/certificates.js';
import { writeSecrets } from '../../src/setup/certificates/cluster-secrets.js';
import { reading } from '../../src/setup/programs/etcd.js';
import { ownKey, signOwnCertificate } from '../../src/setup/certificates/identity.js';
import { ask } from '../../src/setup/join/join-client.js';
import { appAnswer } from '../../src/setup/join/join-protocol.js';
import { places } from '../../src/setup/places.js';
import { renew, renewCertificate, replaceExpired, type Renewal } from '../../src/setup/certificates/renew.js';
import { worldReadable } from '../../src/setup/system.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { forever } from './etcd-support.js';
import { JoinSite, type Pem } from './join-site.js';
import { LoopbackHost } from './loopback-host.js';

const address = '127.78.4.1';

describe('pgcm renew, with a real etcd and join service', () => {
  const [database, app] = [new LoopbackHost('pg02', '127.78.4.2'), new LoopbackHost('app1', '127.78.4.3')];
  let site: JoinSite;

  before(async () => {
    site = await JoinSite.start(address);
    const member = {
      name: 'pg01',
      host: 'id',
      address: parseAddress(address),
      port: 5432,
      api: `${address}:8080`,
    };
    await new EtcdCoordinationStore(site.etcd, reading, new FakeLog()).list(member, forever);
    await signOwnCertificate(database, site.authority, database.host, forever);
    await writeSecrets(database, site.secrets);
    const { id, secret } = await site.newToken('app');
    const body = {
      kind: 'app',
      id,
      secret,
      name: 'app1',
      publicKey: publicKeyOf(await ownKey(app)),
      takesOwnRole: true,
    };
    const joined = await ask(
      { host: address, path: '/join' },
      body,
      appAnswer,
      { ca: site.authority.cert },
      forever,
    );
    await app.write(places.ca, joined.authority, worldReadable);
    await app.write(places.cert, joined.certificate, worldReadable);
  });
  after(() => Promise.all([site.stop(), database.remove(), app.remove()]));

  async function pemOf(system: LoopbackHost): Promise<Pem> {
    return {
      ca: site.authority.cert,
      cert: (await system.read(places.cert)) ?? '',
      key: await ownKey(system),
    };
  }

  async function renewal(system: LoopbackHost): Promise<Renewal> {
    const etcd = site.connect(await pemOf(system));
    return {
      ...system.options,
      etcd,
      isExternalEtcd: false,
      host: () => Promise.resolve(system.host),
      say: () => undefined,
    };
  }

  const readsEtcd = async (system: LoopbackHost): Promise<unknown> =>
    (await renewal(system)).etcd.get('/master', forever);

  async function expire(system: LoopbackHost): Promise<void> {
    const authority = ['-CA', database.path(places.ca), '-CAkey', database.path(places.caKey)];
    const { cert: valid, key } = await pemOf(system);
    await system.write('/run/public.key', publicKeyOf(key), worldReadable);
    const subject = ['-force_pubkey', system.path('/run/public.key'), '-subj', `/CN=${commonNameOf(valid)}`];
    const args = ['x509', '-new', ...authority, ...subject, '-days', '0'];
    const cert = execFileSync('openssl', args, { encoding: 'utf8' });
    for (const path of [places.cert, places.postgresCert]) await system.write(path, cert, worldReadable);
    await eventually(() => Date.now() > expiryOf(cert).getTime() + 1_000);
    await assert.rejects(readsEtcd(system));
  }

  for (const system of [database, app]) {
    it(`keeps the new certificate of ${system.host.name}, unless it is forced to replace it`, async () => {
      const before = await pemOf(system);
      await renewCertificate(await renewal(system));
      assert.deepEqual(await pemOf(system), before);
      // These hosts have no PgBouncer, so the reload is left for the next run.
      await assert.rejects(renewCertificate({ ...(await renewal(system)), isForced: true }), /PgBouncer/);
      assert.equal(await system.read(places.reloadPending), '');
      const { cert, key } = await pemOf(system);
      assert.notEqual(cert, before.cert);
      assert.deepEqual([commonNameOf(cert), key], [commonNameOf(before.cert), before.key]);
      await readsEtcd(system);
    });
  }

  it('a database host replaces an expired certificate without etcd', async () => {
    const valid = await pemOf(database);
    await replaceExpired(await renewal(database));
    assert.deepEqual(await pemOf(database), valid);
    await expire(database);
    await replaceExpired(await renewal(database));
    assert.equal(await database.read(places.postgresCert), await database.read(places.cert));
    await readsEtcd(database);
  });

  it('an application host with an expired certificate says how to come back', async () => {
    await expire(app);
    await assert.rejects(
      renewCertificate(await renewal(app)),
      /expired on \d{4}-.*pgcm leave.*pgcm remove app1,/,
    );
  });

  it('a removed host stops its etcd first, and keeps its timer if it then fails to leave', async (t) => {
    await database.write(places.hostId, 'gone\n', worldReadable);
    const removal = { kind: 'database', name: 'pg02', identity: 'gone', address: '' } as const;
    await new EtcdHostStore(site.etcd, reading, new FakeLog()).remove(removal, forever);
    const given = await renewal(database);
    const enabled = new Set(['pgcm-etcd', 'pgcm-proxy', 'pgcm-renew.timer']);
    t.mock.method(database, 'succeeds', () => Promise.resolve(true));
    t.mock.method(database, 'enable', (unit: string) => Promise.resolve(enabled.add(unit)));
    t.mock.method(database, 'run', (_: string, args: readonly string[]) => {
      if (args.includes('pgcm-upkeep')) throw new Error('Job for pgcm-upkeep.service canceled');
      if (args[0] === 'disable') for (const unit of args) enabled.delete(unit);
      return Promise.resolve('');
    });
    await assert.rejects(renew(given), /canceled/);
    assert.deepEqual([...enabled], ['pgcm-renew.timer']);
  });
});
