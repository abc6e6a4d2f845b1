import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { EtcdAdmin } from '../../src/adapters/etcd/admin.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { Lease } from '../../src/adapters/etcd/client/lease.js';
import { sharedGrants } from '../../src/adapters/etcd/rights.js';
import { seenProxy } from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { careKeys, hostKeys, keys, operationKeys } from '../../src/adapters/etcd/stores/keys.js';
import type { SeenProxy } from '../../src/domain/cluster/switchover.js';
import { copyEtcd, type EtcdCopy } from '../../src/operations/recovery/etcd-copy.js';
import { fillEtcd } from '../../src/operations/recovery/new-etcd.js';
import type { RecoveryPlan } from '../../src/operations/recovery/plan.js';
import { appIdentity, reportName } from '../../src/setup/join/app-names.js';
import { enrolHost } from '../../src/setup/join/enrolment.js';
import { APP_ROLE, createUsers } from '../../src/setup/programs/etcd.js';
import { completeAppUsers, confineAppUsers } from '../../src/setup/etcd/users.js';
import { FakeLog } from '../fakes/log.js';
import { forever } from './etcd-support.js';
import { JoinSite } from './join-site.js';

const KEY = '0123456789abcdef';
const LONG = `${'long-name.'.repeat(6)}one`;
const identityOf = (name: string): string => appIdentity(name, KEY);

const denied = (work: Promise<unknown>, what: string): Promise<void> =>
  assert.rejects(work, /permission denied/, what);
const put = (etcd: Etcd, key: string, value = '', lease?: bigint): Promise<unknown> =>
  etcd.repeatableTxn({ compare: [], then: [{ put: key, value, ...(lease && { lease }) }] }, forever);
const remove = (etcd: Etcd, key: string): Promise<unknown> =>
  etcd.repeatableTxn({ compare: [], then: [{ delete: key }] }, forever);
const register = (etcd: Etcd, proxy: Omit<SeenProxy, 'since'>): Promise<unknown> =>
  put(etcd, keys.proxiesSeen + proxy.id, seenProxy.stored({ ...proxy, since: new Date().toISOString() }));

/** An etcd with the users of `pgcm init`, for one suite. */
function useSite(address: string) {
  let site: JoinSite;
  before(async () => {
    site = await JoinSite.start(address);
  });
  after(() => site.stop());
  const access = () => ({ etcd: site.etcd, isExternalEtcd: false, log: new FakeLog() });
  const as = async (name: string): Promise<Etcd> => site.connect(await site.issue(identityOf(name)));
  return {
    access,
    as,
    root: () => site.etcd,
    admin: () => new EtcdAdmin(site.etcd),
    join: (name: string) => enrolHost(access(), { kind: 'app', name, key: KEY, address }, false, forever),
    /** Tries to write the keys of all these proxies and hosts. */
    async writable(name: string, ids: readonly string[]): Promise<readonly string[]> {
      const etcd = await as(name);
      const found: string[] = [];
      for (const id of ids) {
        for (const key of [
          keys.proxies + id,
          keys.proxiesSeen + id,
          keys.upkeep + reportName(identityOf(id)),
        ]) {
          // etcd checks the right to write even if the condition is false.
          const never = { compare: [{ key, modRevision: 1n }], then: [{ put: key, value: '' }] };
          await etcd.repeatableTxn(never, forever).then(
            () => found.push(key),
            (error: unknown) => assert.match(String(error), /permission denied/),
          );
        }
      }
      return found;
    },
  };
}

const keysOf = (name: string, id = name): readonly string[] => [
  keys.proxies + id,
  keys.proxiesSeen + id,
  keys.upkeep + reportName(identityOf(name)),
];

describe('what an application host gets in etcd', () => {
  const site = useSite('127.78.31.1');
  const names = ['app', 'app1', 'app10', LONG];
  let app1: Etcd;
  before(async () => {
    for (const name of names) await site.join(name);
    app1 = await site.as('app1');
  });

  it('it writes its own three keys, and none of a host whose name begins in the same way', async () => {
    for (const name of names) assert.deepEqual(await site.writable(name, [...names, 'pg01']), keysOf(name));
    for (const key of keysOf('app1')) {
      await put(app1, key);
      await remove(app1, key);
      await denied(put(app1, `${key}/more`), `below ${key}`);
    }
  });

  it("it deletes no other host's key, alone or in a range", async () => {
    for (const key of keysOf('app10')) await denied(remove(app1, key), key);
    const request = {
      key: Buffer.from(`${keys.proxies}app1`),
      range_end: Buffer.from(`${keys.proxies}app2`),
    };
    await denied(
      app1.call({ service: 'KV', method: 'deleteRange', request, what: 'delete' }, forever),
      'range',
    );
  });

  it("it revokes its own lease, but not another host's", async () => {
    for (const [other, key] of [
      [await site.as('app10'), `${keys.proxies}app10`],
      [site.root(), `${keys.coordination}reports/pg01`],
    ] as const) {
      const lease = await Lease.grant(other, 600, forever);
      await put(other, key, 'alive', lease.id);
      const request = { ID: lease.id.toString() };
      await denied(
        app1.call({ service: 'Lease', method: 'leaseRevoke', request, what: 'revoke' }, forever),
        key,
      );
      assert.equal((await other.get(key, forever)).kv?.value.toString(), 'alive');
      await lease.release(forever);
      assert.equal((await other.get(key, forever)).kv, undefined);
    }
  });

  it('it reads the state of the cluster, but cannot move the primary, pause clients or change settings', async () => {
    for (const key of [
      ...['/master', '/master/lock', keys.topology, keys.entitlement, keys.request, `${keys.history}1`],
      ...[operationKeys.spec, careKeys.authority, `${hostKeys.removed}app1`, `${keys.journal}events/1`],
    ]) {
      await app1.get(key, forever);
      await denied(put(app1, key), key);
      await denied(remove(app1, key), key);
    }
  });

  it('it cannot read the secrets of the backups, or manage users and members', async () => {
    await denied(app1.getPrefix(keys.repositories, forever), 'repositories');
    const admin = new EtcdAdmin(app1);
    await denied(admin.giveRole(identityOf('app1'), 'root', forever), 'a role');
    await denied(admin.addRole(APP_ROLE, [{ right: 'write', key: '/master' }], forever), 'a right');
    await denied(admin.removeUser(identityOf('app10'), forever), 'a user');
    await denied(admin.addLearner('https://127.78.31.2:2380', forever), 'a member');
  });

  it("it cannot join under a name that leads to another host's keys", async () => {
    await register(site.root(), { id: 'machine-7', host: 'machine-7', member: 'pg01' });
    await assert.rejects(site.join('machine-7'), /pg01.*Choose another name/);
    await assert.rejects(site.join(reportName(identityOf(LONG))), /Choose another name/);
  });

  it('its removal deletes its role, and no other', async () => {
    await site.admin().removeUser(identityOf('app1'), forever);
    await denied(put(app1, `${keys.proxies}app1`), 'write');
    await denied(app1.get('/master', forever), 'read');
    const left = ['app', 'app10', LONG].map((name) => `${identityOf(name)}/${name}`);
    assert.deepEqual([...(await site.admin().roles(forever))].sort(), [APP_ROLE, ...left].sort());
  });
});

describe('the application hosts of a cluster of version 0.6.0', () => {
  const fromCopy = useSite('127.78.31.4');
  const fromEarlierCopy = useSite('127.78.31.5');
  const site = useSite('127.78.31.3');
  const ids = ['app1', 'app10', LONG, 'off', 'renamed', 'own-id', 'late', 'machine-7'];
  const wanted = new Map([
    ...['app1', 'app10', LONG, 'off'].map((name) => [name, keysOf(name)] as const),
    ['renamed', keysOf('renamed', 'own-id')],
  ]);
  let earlierCopy: EtcdCopy;

  async function areConfined(where: typeof site): Promise<void> {
    for (const [name, own] of wanted)
      assert.deepEqual([...(await where.writable(name, ids))].sort(), [...own].sort(), name);
  }

  before(async () => {
    const wide = [keys.proxies, keys.proxiesSeen, keys.upkeep].map(
      (key) => ({ right: 'readwrite', key }) as const,
    );
    await site.admin().addRole(APP_ROLE, wide, forever);
    for (const name of wanted.keys()) await site.admin().addUser(identityOf(name), APP_ROLE, forever);
    for (const id of ['app1', 'app10', LONG]) await register(site.root(), { id, host: 'localhost' });
    await register(site.root(), { id: 'own-id', host: 'renamed' });
    await register(site.root(), { id: 'machine-7', host: 'app1', member: 'pg01' });
    await put(site.root(), `${keys.proxiesSeen}app1/`);
    earlierCopy = { ...(await copyEtcd(site.root(), forever)), roles: undefined };
  });

  it('keep their rights through an update of the package, and a repeated pgcm init', async () => {
    await completeAppUsers(site.access(), forever);
    await createUsers(site.root(), forever);
    assert.deepEqual(await site.writable('off', ['off']), keysOf('off'));
  });

  it('get rights of their own, and neither they nor a database host miss a write meanwhile', async () => {
    const done = new AbortController();
    const write = async (etcd: Etcd, key: string): Promise<void> => {
      while (!done.signal.aborted) await put(etcd, key);
    };
    const writers = [write(await site.as('app10'), `${keys.proxies}app10`), write(site.root(), '/master')];
    await Promise.all([...writers, confineAppUsers(site.access(), forever).finally(() => done.abort())]);
    await areConfined(site);
    assert.deepEqual(new Set(await site.admin().grantsOf(APP_ROLE, forever)), new Set(sharedGrants));
  });

  it('gain nothing from what they write afterwards', async () => {
    await remove(await site.as('app1'), `${keys.proxiesSeen}app1`);
    await register(await site.as('renamed'), { id: 'own-id', host: 'app10' });
    await remove(site.root(), keys.proxiesSeen + LONG);
    await confineAppUsers(site.access(), forever);
    await areConfined(site);
  });

  it('get the same rights from pgcm recover, also with the copy of etcd that version 0.6.0 has kept', async () => {
    const plan = { puts: [], deletions: [] } as unknown as RecoveryPlan;
    for (const [where, copy] of [
      [fromCopy, await copyEtcd(site.root(), forever)],
      [fromEarlierCopy, earlierCopy],
    ] as const) {
      await fillEtcd({ ...where.access(), signal: forever }, plan, { ...copy, token: '' });
      await areConfined(where);
    }
  });

  it('a host that version 0.6.0 admits afterwards gets its role from the upkeep', async () => {
    await site.admin().addUser(identityOf('late'), APP_ROLE, forever);
    await completeAppUsers(site.access(), forever);
    assert.deepEqual(await site.writable('late', ids), keysOf('late'));
  });

  it('a proxy-id that shows no host goes only to a host without a proxy', async () => {
    await site.admin().addUser(identityOf('unknown'), APP_ROLE, forever);
    await register(site.root(), { id: 'stray', host: 'elsewhere' });
    await confineAppUsers(site.access(), forever);
    assert.deepEqual(
      await site.writable('unknown', ['stray', ...ids]),
      keysOf('unknown', 'stray').slice(0, 2),
    );
    assert.deepEqual(await site.writable('off', ['stray']), []);
  });
});
