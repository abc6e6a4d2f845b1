import assert from 'node:assert/strict';
import { X509Certificate } from 'node:crypto';
import { after, before, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { hasCode } from '../../src/domain/errors.js';
import { EtcdAdmin } from '../../src/adapters/etcd/admin.js';
import {
  EtcdCoordinationStore,
  memberReport,
} from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { enrolHost } from '../../src/setup/join/enrolment.js';
import { keylessIdentity } from '../../src/setup/join/app-names.js';
import { DATABASE_HOST, newKey, publicKeyOf, sign } from '../../src/setup/certificates/certificates.js';
import { APP_ROLE, reading } from '../../src/setup/programs/etcd.js';
import { ask } from '../../src/setup/join/join-client.js';
import { appAnswer, databaseAnswer, renewAnswer } from '../../src/setup/join/join-protocol.js';
import { removeHost, type Removed } from '../../src/setup/leave/remove.js';
import { revocationCheck } from '../../src/setup/certificates/revocation.js';
import { hostStore, readRoster, type EtcdAccess } from '../../src/setup/programs/roster.js';
import type { Token } from '../../src/setup/join/tokens.js';
import { FakeLog } from '../fakes/log.js';
import { forever } from './etcd-support.js';
import { JoinSite, type Pem } from './join-site.js';
import {
  EtcdProxyRegistry,
  proxyRegistration,
} from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { proxyOf } from '../fakes/proxies.js';
import { eventually } from '../support/eventually.js';
import { running } from './etcd-samples.js';
import { uncoded } from '../../src/domain/problems/problem.js';

const refused = (work: Promise<unknown>, why: RegExp): Promise<void> =>
  assert.rejects(work, (error) => hasCode(error, 'refused') && why.test(error.message));

for (const isExternalEtcd of [false, true]) {
  describe(`admitting and removing hosts, with ${isExternalEtcd ? 'an external' : "pgcm's own"} etcd`, () => {
    const host = isExternalEtcd ? '127.78.1.2' : '127.78.1.1';
    let site: JoinSite;
    let access: EtcdAccess;
    let members: EtcdCoordinationStore;
    before(async () => {
      site = await JoinSite.start(host, isExternalEtcd);
      access = { etcd: site.etcd, isExternalEtcd, log: new FakeLog() };
      members = new EtcdCoordinationStore(site.etcd, reading, access.log);
    });
    after(() => site.stop());

    async function joinApp(name: string, key = newKey(), given?: Token): Promise<Pem> {
      const [{ id, secret }, ca] = [given ?? (await site.newToken('app')), site.authority.cert];
      const request = { kind: 'app', id, secret, name, publicKey: publicKeyOf(key), takesOwnRole: true };
      const { certificate } = await ask({ host, path: '/join' }, request, appAnswer, { ca }, forever);
      return { ca, cert: certificate, key };
    }

    /** Asks to join as a database host, and signs its certificate as `pgcm join` does. */
    async function joinDatabase(name: string, key = newKey(), given?: Token): Promise<Pem> {
      const [{ id, secret }, ca] = [given ?? (await site.newToken('database')), site.authority.cert];
      const versions = { postgres: ['17'], etcd: '3.5', takesOwnRole: true };
      const request = { kind: 'database', id, secret, name, publicKey: publicKeyOf(key), ...versions };
      await ask({ host, path: '/join' }, request, databaseAnswer, { ca }, forever);
      return databaseCertificate(name, key);
    }

    async function databaseCertificate(name: string, key = newKey()): Promise<Pem> {
      const subject = { commonName: DATABASE_HOST, addresses: ['10.0.0.9', name] };
      return {
        ca: site.authority.cert,
        cert: await sign(site.authority, publicKeyOf(key), subject, forever),
        key,
      };
    }

    /** Does what the join service of version 0.1.0 does. */
    async function joinEarlier(name: string): Promise<Pem> {
      if (!isExternalEtcd) await new EtcdAdmin(site.etcd).addUser(keylessIdentity(name), APP_ROLE, forever);
      return site.issue(keylessIdentity(name));
    }

    const list = (name: string, id: string): Promise<void> =>
      members.list(
        { name, host: id, address: parseAddress('10.0.0.9'), port: 5432, api: '10.0.0.9:8080' },
        forever,
      );
    const remove = (name: string): Promise<Removed> => removeHost({ ...access, name, signal: forever });
    const renew = (pem: Pem): Promise<{ readonly certificate: string }> =>
      ask({ host, path: '/renew' }, { publicKey: publicKeyOf(pem.key) }, renewAnswer, pem, forever);

    async function isRefusedByApi({ cert }: Pem): Promise<boolean> {
      const records = await hostStore(access).read(forever);
      const known = { records, members: (await readRoster(access, records, forever)).members };
      const certificate = new X509Certificate(cert);
      return revocationCheck(access, known)(certificate.subject.replace('CN=', ''), certificate);
    }

    async function works(pem: Pem): Promise<void> {
      const renewed = { ...pem, cert: (await renew(pem)).certificate };
      assert.equal(await isRefusedByApi(renewed), false);
      if (!isExternalEtcd) await site.connect(renewed).get('/master', forever);
    }

    async function isRevoked(pem: Pem): Promise<void> {
      await refused(renew(pem), /does not belong to the cluster/);
      assert.equal(await isRefusedByApi(pem), true);
      if (!isExternalEtcd)
        await assert.rejects(site.connect(pem).get('/master', forever), /permission denied/);
    }

    for (const name of ['app1', `${'long-name.'.repeat(6)}one`]) {
      it(`the removed host ${name} stays revoked when a new host takes its name`, async () => {
        const old = await joinApp(name);
        await works(old);
        await refused(joinApp(name), new RegExp(`already has a host named ${name}.*pgcm remove ${name}`));
        // The host has no keys in etcd, as if it had deleted them.
        await remove(name);
        await isRevoked(old);
        await refused(joinApp(name, old.key), /needs a new key/);
        await works(await joinApp(name));
        await isRevoked(old);
      });
    }

    it('a certificate of version 0.1.0 works and renews until its host is removed', async () => {
      const old = await joinEarlier('app2');
      await works(old);
      if (isExternalEtcd) await refused(remove('app2'), /there is no host app2.*pgcm keeps it out/);
      else await remove('app2');
      await works(await joinApp('app2'));
      await isRevoked(old);
    });

    if (!isExternalEtcd) {
      it('a host that version 0.1.0 has removed stays revoked, too', async () => {
        const old = await joinEarlier('app3');
        await refused(joinApp('app3'), /already has a host named app3/);
        await new EtcdAdmin(site.etcd).removeUser(keylessIdentity('app3'), forever);
        await works(await joinApp('app3'));
        await isRevoked(old);
      });

      it('an application host with the name of a running database host is removed alone', async () => {
        const app = await joinEarlier('running');
        await list('running', 'id-running');
        const idle = { primaryOf: 0, streams: true, record: 1, position: 0n, asks: 0, answers: 0 };
        const report = memberReport.serialise({ name: 'running', state: 'standby', doing: '', ...idle });
        await site.etcd.put('/pgcm/cluster/reports/running', report, forever);
        assert.equal(await remove('running'), 'namesake');
        await isRevoked(app);
        assert.ok((await members.read(forever)).members.some(({ name }) => name === 'running'));
        await refused(remove('running'), /pgcm still runs on running/);
      });
    }

    it('a host may ask again, but its key takes no second name with the same token', async () => {
      const [token, key, other] = [await site.newToken('database'), newKey(), newKey()];
      await joinApp('again', key, token);
      await works(await joinApp('again', key, token));
      await refused(joinDatabase('other', key, token), /already used this token/);
      await joinDatabase('db-again', other, token);
      await list('db-again', 'id-again');
      await joinDatabase('db-again', other);
      await remove('db-again');
      await refused(joinDatabase('db-again', other, token), /already used this token/);
    });

    it('refuses names that are taken, differ only in case, or need the same slot', async () => {
      await list('pg-1', 'id-1');
      await joinApp('web');
      // A refused host does not use up the token, which admits five hosts.
      const token = await site.newToken('database');
      await refused(joinDatabase('pg-1', newKey(), token), /already has a host named pg-1/);
      for (const name of ['pg_1', 'PG-1', 'pg.1']) {
        await refused(joinDatabase(name, newKey(), token), /too similar to that of the host pg-1/);
      }
      await refused(joinApp('PG-1', newKey(), token), /too similar to that of the host pg-1/);
      await refused(joinApp('WEB', newKey(), token), /too similar to that of the host web/);
      await refused(joinDatabase('web', newKey(), token), /already has a host named web/);
      await joinApp('pg_1', newKey(), token);
    });

    it('admits only one of several hosts with similar names that ask at the same moment', async () => {
      const store = hostStore(access);
      const admit = (name: string): Promise<void> =>
        enrolHost(access, { kind: 'database', name, key: name, address: '10.0.0.1' }, false, forever);
      await Promise.allSettled(['db-2', 'db_2', 'DB-2'].map(admit));
      assert.equal((await store.read(forever)).admitted.filter(({ name }) => /^db.2$/i.test(name)).length, 1);
    });

    it('forgets the proxy of a removed member, also if it has the full name of the machine', async (t) => {
      const registry = new EtcdProxyRegistry(site.etcd, reading, access.log);
      const ids = async () => (await registry.seen(forever)).map(({ id }) => id);
      for (const member of ['pg07', 'pg08']) {
        const id = `${member}.example.com`;
        running(t, proxyRegistration(site.etcd, { id, host: id, member }, access.log)).set(proxyOf(id));
      }
      await eventually(async () => (await ids()).length === 2);
      await list('pg07', 'id-7');
      await remove('pg07');
      assert.deepEqual(await ids(), ['pg08.example.com']);
    });

    it('the API refuses a removed database host, also if a new host has its name and address', async () => {
      const [old, other] = [await databaseCertificate('pg03'), await databaseCertificate('pg04')];
      await list('pg03', 'id-old');
      assert.equal(await isRefusedByApi(old), false);
      await remove('pg03');
      assert.equal(await isRefusedByApi(old), true);
      const successor = await joinDatabase('pg03');
      await list('pg03', 'id-new');
      assert.deepEqual(await Promise.all([old, successor, other].map(isRefusedByApi)), [true, false, false]);
      await remove('pg03');
      assert.equal(await isRefusedByApi(successor), true);
      // The join service of version 0.1.0 records no enrolment.
      await list('pg03', 'id-newest');
      assert.equal(await isRefusedByApi(await databaseCertificate('pg03')), false);
    });

    it('warns that a member has the only copy of commits', async () => {
      const place = { address: parseAddress('10.0.0.77'), port: 5432, api: '10.0.0.77:8080' };
      await members.list(
        { name: 'pg77', host: 'id77', ...place, keptCommits: uncoded('pg77 has 3 commits') },
        forever,
      );
      const warnings: string[] = [];
      await removeHost({ ...access, name: 'pg77', signal: forever }, { warn: (text) => warnings.push(text) });
      assert.match(warnings.join(), /pg77 has 3 commits.*only copy/);
    });
  });
}
