import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { EtcdLoginStore, hostLogin } from '../../src/adapters/etcd/stores/hosts/login-store.js';
import { loginKeys } from '../../src/adapters/etcd/stores/keys.js';
import { EtcdBackupStore } from '../../src/adapters/etcd/stores/operations/backup-store.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import type { HostLogin } from '../../src/domain/cluster/host-logins.js';
import { copyKeys } from '../../src/operations/recovery/etcd-copy.js';
import { newKey, publicKeyOf } from '../../src/setup/certificates/certificates.js';
import { ask } from '../../src/setup/join/join-client.js';
import { appAnswer, databaseAnswer } from '../../src/setup/join/join-protocol.js';
import type { Token } from '../../src/setup/join/tokens.js';
import { removeHost } from '../../src/setup/leave/remove.js';
import type { EtcdAccess } from '../../src/setup/programs/roster.js';
import { setServed } from '../../src/setup/roles/logins.js';
import { hashOfPassword } from '../../src/setup/roles/own-role.js';
import { FakeLog } from '../fakes/log.js';
import { forever } from './etcd-support.js';
import { JoinSite, type Pem } from './join-site.js';

const host = '127.78.9.1';
const hash = hashOfPassword('tea');

describe("the records of the hosts' roles, with the join service and a real etcd", () => {
  let site: JoinSite;
  let access: EtcdAccess;
  beforeEach(async () => {
    site = await JoinSite.start(host);
    access = { etcd: site.etcd, isExternalEtcd: false, log: new FakeLog() };
  });
  afterEach(() => site.stop());

  async function joinApp(name: string, token?: Token, key = newKey(), more: object = { takesOwnRole: true }) {
    const [{ id, secret }, ca] = [token ?? (await site.newToken('app')), site.authority.cert];
    const request = { kind: 'app', id, secret, name, publicKey: publicKeyOf(key), ...more };
    const { certificate, passwords } = await ask(
      { host, path: '/join' },
      request,
      appAnswer,
      { ca },
      forever,
    );
    return { ca, cert: certificate, key, passwords };
  }

  const wish = ({ ca, cert, key }: Pem, body: object): Promise<HostLogin> =>
    ask({ host, path: '/login' }, body, hostLogin.schema, { ca, cert, key }, forever);
  const stored = () => new EtcdLoginStore(site.etcd).read(forever);
  const remove = (name: string) => removeHost({ ...access, name, signal: forever });

  it('a host gets the list of its token, and no password of a role outside of it', async () => {
    const [token, key] = [await site.newToken('app', ['shop']), newKey()];
    const [usual, narrow] = [await joinApp('app-1'), await joinApp('app_1', token, key)];
    assert.deepEqual([usual.passwords, narrow.passwords], [{ app: site.secrets.passwords.app }, {}]);
    const [first, second] = [await wish(usual, { hash }), await wish(narrow, { hash })];
    assert.deepEqual([first.serves, second.serves], [['*'], ['shop']]);
    assert.notEqual(first.role, second.role);
    await setServed(access, second, ['reports'], forever);
    await joinApp('app_1', token, key);
    assert.deepEqual(await wish(narrow, {}), { ...second, serves: ['reports'] });
  });

  it("a host can change neither its list nor another host's record, and cannot read the records", async () => {
    const [app, other] = [await joinApp('app1', await site.newToken('app', ['shop'])), await joinApp('app2')];
    const [own, theirs] = [await wish(app, { hash }), await wish(other, { hash })];
    await wish(app, { ...theirs, hash: hashOfPassword('mine'), state: undefined });
    assert.deepEqual((await stored()).hosts, [{ ...own, hash: hashOfPassword('mine') }, theirs]);
    for (const wrong of ['plain', hash.replace('4096', '99999999'), `${hash}'`])
      await assert.rejects(wish(app, { hash: wrong }), /does not understand/);
    await assert.rejects(site.connect(app).getPrefix(loginKeys.all, forever), /permission denied/);
    await assert.rejects(site.connect(app).put(loginKeys.sharedClosed, '', forever), /permission denied/);
    assert.equal(
      (await copyKeys(site.etcd, forever)).filter(([key]) => key.startsWith(loginKeys.hosts)).length,
      2,
    );
  });

  it('a host that has left, or was removed, gets no role again', async () => {
    const [left, removed] = [await joinApp('app1'), await joinApp('app2')];
    const { role } = await wish(removed, { hash });
    await wish(left, { hash });
    await wish(left, { state: 'left' });
    await remove('app2');
    await assert.rejects(wish(left, { hash }), /has left/);
    await assert.rejects(wish(removed, { hash }), /does not belong/);
    assert.deepEqual(
      (await stored()).hosts.map((one) => one.hash),
      [undefined],
    );
    assert.notEqual((await wish(await joinApp('app2'), { hash })).role, role);
  });

  it('the shared login ends when the last host that needs it has its role, or is removed', async () => {
    const [first, second] = [await joinApp('app1'), await joinApp('app2'), await joinApp('app3')];
    await wish(first, { hash, state: 'own' });
    await wish(second, { hash, state: 'own' });
    assert.equal((await stored()).isSharedClosed, false);
    await remove('app3');
    assert.equal((await stored()).isSharedClosed, true);
  });

  it('release 0.6.0 joins only as a database host, and only while the shared login works and no setting is encrypted', async () => {
    await assert.rejects(joinApp('old', undefined, newKey(), {}), /Update pgcm on old/);
    const [{ id, secret }, ca] = [await site.newToken('database'), site.authority.cert];
    const joinAs = (name: string) => {
      const versions = { postgres: ['17'], etcd: '3.5', wantsTree: true };
      const request = { kind: 'database', id, secret, name, publicKey: publicKeyOf(newKey()), ...versions };
      return ask({ host, path: '/join' }, request, databaseAnswer, { ca }, forever);
    };
    await joinAs('pg02');
    const store = new EtcdBackupStore(site.etcd, () => Promise.resolve([Buffer.alloc(32)]));
    await store.putFirstSpec({ ...EMPTY_SPEC, settings: { archive_command: 'push %p' } }, forever);
    await assert.rejects(joinAs('pg03'), /Update pgcm on pg03/);
    await store.putFirstSpec(EMPTY_SPEC, forever);
    await wish(await joinApp('app1'), { hash, state: 'own' });
    await assert.rejects(joinAs('pg03'), /Update pgcm on pg03/);
  });
});
