import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { EtcdBackupStore } from '../../src/adapters/etcd/stores/operations/backup-store.js';
import { EtcdCoordinationStore } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdHostReports } from '../../src/adapters/etcd/stores/hosts/host-reports.js';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { EtcdTurnStore } from '../../src/adapters/etcd/stores/hosts/turn-store.js';
import { keyId } from '../../src/util/crypto/seal.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { begins, masterKey, takerPairs } from '../support/job-takers.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, forever } from './etcd-support.js';
import { cancelSwitchover, EtcdFailoverLock } from '../../src/adapters/etcd/stores/switchover/lock.js';

let servers: EtcdServers;
let etcd: Etcd;
before(async () => {
  servers = await EtcdServers.start();
  etcd = connect(servers);
});
after(async () => {
  closeClients();
  await servers.stop();
});

describe('the turn to go down', () => {
  it('belongs to one of the hosts that ask at once, until that one ends it or stays away', async () => {
    const store = new EtcdTurnStore(etcd);
    const hosts = ['a', 'b', 'c'];
    const answers = await Promise.all(
      hosts.map((host) => store.take({ host, what: 'reboots' }, 600_000, forever)),
    );
    const [first = '', ...more] = hosts.filter((_, at) => answers[at] === undefined);
    assert.deepEqual(more, []);
    await store.release('d', forever);
    assert.equal((await store.take({ host: 'd', what: 'reboots' }, 2_000, forever))?.host, first);
    await store.release(first, forever);
    assert.equal(await store.take({ host: 'd', what: 'reboots' }, 2_000, forever), undefined);
    await eventually(async () => (await store.read(forever)) === undefined, { limit: 30_000, every: 200 });
  });
});

describe('jobs', () => {
  it('of two that exclude each other and ask at once, exactly one begins', async () => {
    for (const [one, other, expected] of takerPairs) {
      const own = etcd.within(`/${one}-${other}`);
      const results = await Promise.all([begins(one, own), begins(other, own)]);
      assert.equal(results.filter(Boolean).length, expected, `${one} and ${other}`);
    }
  });

  it('a switchover that is cancelled keeps its lock until it gives it back', async () => {
    const holder = { id: 's1', host: 'a', pid: 1, since: '' };
    const held = await new EtcdFailoverLock(etcd, masterKey, new FakeLog()).acquire(holder, forever);
    await cancelSwitchover(etcd, masterKey, 's1', forever);
    await eventually(() => held.cancelled?.aborted === true);
    assert.equal(held.lost.aborted, false);
    await held.release(forever);
    assert.deepEqual((await etcd.getPrefix(`${masterKey}/`, forever)).kvs, []);
  });
});

describe("the repository's keys", () => {
  const [older, newer] = [randomBytes(32), randomBytes(32)];
  const repository = { id: 'r1', options: { 's3-key-secret': 'very-secret' }, authority: '' };
  const warnings: string[] = [];
  const store = (...own: Buffer[]): EtcdBackupStore =>
    new EtcdBackupStore(
      etcd,
      () => Promise.resolve(own),
      (text) => warnings.push(text),
    );
  const stored = async (id = 'r1'): Promise<string> => String(await servers.get(keys.repositories + id));
  const reports = (name: string, ...own: Buffer[]): Promise<void> =>
    new EtcdHostReports(etcd).put(
      { name, certificates: [], old: [], stage: '', problem: '', keys: own.map(keyId) },
      forever,
    );

  before(async () => {
    const coordination = new EtcdCoordinationStore(
      etcd,
      { pollInterval: 60_000, getTimeout: 5_000 },
      new FakeLog(),
    );
    for (const name of ['a', 'b'])
      await coordination.list(
        { name, host: name, address: parseAddress('10.0.0.1'), port: 5432, api: '' },
        forever,
      );
  });

  it('stay readable for a member of an earlier release', async () => {
    await reports('a', older);
    await store(older).putRepository(repository, forever);
    await store(older).sealRepositories(forever);
    assert.deepEqual(JSON.parse(await stored()), { ...repository, format: 1 });
    assert.match(warnings.splice(0).join(), /as plain text .* not reported by b\. /);
  });

  it('have a format of their own with a key file, encrypted or not', async () => {
    const google = { ...repository, id: 'r3', options: { 'gcs-key-text': 'x'.repeat(2_000) } };
    await reports('b', older);
    for (const own of [[], [older]]) {
      await store(...own).putRepository(google, forever);
      assert.match(await stored('r3'), /"format":3/);
      assert.equal((await stored('r3')).includes('xxxxxxxxxx'), own.length === 0);
      assert.deepEqual(await store(...own).repository('r3', forever), google);
    }
    await store().keepOnly(['r1'], forever);
  });

  it('are encrypted once every member has the key', async () => {
    await reports('b', older);
    await store(older).sealRepositories(forever);
    await store(older).putRepository({ ...repository, id: 'r2' }, forever);
    assert.deepEqual(warnings, []);
    for (const id of ['r1', 'r2']) {
      assert.doesNotMatch(await stored(id), /very-secret/);
      assert.match(await stored(id), /"format":2/);
      assert.deepEqual(await store(older).repository(id, forever), { ...repository, id });
    }
    await assert.rejects(
      store(newer).repository('r1', forever),
      /cannot decrypt.*Copy \/etc\/pgcm\/repository.keys/,
    );
  });

  it('get the key of a new CA once every member has it, and never an older one again', async () => {
    await reports('a', newer, older);
    await store(newer, older).sealRepositories(forever);
    assert.deepEqual(await store(older).repository('r1', forever), repository);
    await reports('b', newer, older);
    await store(newer, older).sealRepositories(forever);
    await reports('b', older);
    for (const host of [store(newer, older), store(older)]) await host.sealRepositories(forever);
    assert.deepEqual(await store(newer).repository('r1', forever), repository);
  });
});
