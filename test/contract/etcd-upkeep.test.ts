import assert from 'node:assert/strict';
import { randomBytes } from 'node:crypto';
import { after, before, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { EtcdBackupStore } from '../../src/adapters/etcd/stores/operations/backup-store.js';
import { EtcdCoordinationStore } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdHostReports } from '../../src/adapters/etcd/stores/hosts/host-reports.js';
import { journalKeys, keys, operationKeys } from '../../src/adapters/etcd/stores/keys.js';
import { EtcdTurnStore } from '../../src/adapters/etcd/stores/hosts/turn-store.js';
import { EtcdJournal } from '../../src/adapters/etcd/stores/operations/journal.js';
import { clusterSpec } from '../../src/adapters/etcd/stores/operations/operation-records.js';
import {
  openedSpec,
  sealedProposal,
  sealStoredSpecs,
} from '../../src/adapters/etcd/stores/operations/spec-seal.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { keyId } from '../../src/util/crypto/seal.js';
import { textKey } from '../../src/util/crypto/sealed-text.js';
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
  const store = (...own: Buffer[]): EtcdBackupStore => new EtcdBackupStore(etcd, () => Promise.resolve(own));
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

  it('are encrypted although a member has yet to report its keys', async () => {
    await reports('a', older);
    await store(older).putRepository(repository, forever);
    assert.doesNotMatch(await stored(), /very-secret/);
    assert.deepEqual(await store(older).repository('r1', forever), repository);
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

  it('are encrypted later if an earlier release has stored them as plain text', async () => {
    await store().putRepository(repository, forever);
    assert.deepEqual(JSON.parse(await stored()), { ...repository, format: 1 });
    await reports('b', older);
    await store(older).sealRepositories(forever);
    await store(older).putRepository({ ...repository, id: 'r2' }, forever);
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

  describe('for the values of pgcm config', () => {
    const plain = { ...EMPTY_SPEC, revision: 2, settings: { 'shop.dsn': 'very-secret' } };
    const proposal = { ...plain, hba: ['host all all all ldap ldapbindpasswd=new-secret'] };
    const upgraded = (name: string, ...own: Buffer[]) => reports(name, ...own, ...own.map(textKey));
    const spec = async () =>
      clusterSpec.parse(Buffer.from(String(await servers.get(operationKeys.spec))), '');
    const all = async () =>
      [
        ...(await etcd.getPrefix(journalKeys.specs, forever)).kvs,
        ...(await etcd.getPrefix(operationKeys.spec, forever)).kvs,
      ]
        .map(({ value }) => value)
        .join();

    it('are not used while a member could not decrypt, and a new secret is refused meanwhile', async () => {
      await store().putFirstSpec(plain, forever);
      for (const one of [
        { ...plain, revision: 1 },
        { ...EMPTY_SPEC, revision: 2 },
      ])
        await new EtcdJournal(etcd).addVersion(
          { at: new Date().toISOString(), by: '', summary: '', spec: one },
          forever,
        );
      await upgraded('a', older);
      await reports('b', older);
      await sealStoredSpecs(etcd, [older], forever);
      assert.deepEqual(await spec(), plain);
      await assert.rejects(
        sealedProposal(etcd, { proposal, stored: plain }, [older], forever),
        /but b has not reported/,
      );
      const harmless = { ...plain, settings: { ...plain.settings, work_mem: '8MB' } };
      assert.deepEqual(
        await sealedProposal(etcd, { proposal: harmless, stored: plain }, [older], forever),
        harmless,
      );
    });

    it('encrypt what an earlier release has stored, and keep the order of the history', async () => {
      await upgraded('b', older);
      await sealStoredSpecs(etcd, [older], forever);
      assert.doesNotMatch(await all(), /secret/);
      assert.deepEqual(openedSpec(await spec(), [older]), plain);
      const versions = await new EtcdJournal(etcd).versions(forever);
      assert.deepEqual(
        versions.map((one) => one.spec.revision),
        [2, 1],
      );
      const sealed = await sealedProposal(etcd, { proposal, stored: await spec() }, [older], forever);
      assert.doesNotMatch(JSON.stringify(sealed), /secret/);
      assert.deepEqual(openedSpec(sealed, [older]), proposal);
    });

    it('change with the CA, so that a host that joins later can decrypt', async () => {
      for (const name of ['a', 'b']) await upgraded(name, newer, older);
      for (const own of [[newer, older], [older]]) await sealStoredSpecs(etcd, own, forever);
      assert.deepEqual(openedSpec(await spec(), [newer]), plain);
    });
  });
});
