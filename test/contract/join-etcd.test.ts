import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import { EtcdAdmin } from '../../src/adapters/etcd/admin.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { newAuthority, type Authority } from '../../src/setup/certificates/certificates.js';
import { clientUrl } from '../../src/setup/programs/configuration.js';
import { APP_ROLE, createUsers, startFirstMember, withEtcd } from '../../src/setup/programs/etcd.js';
import { etcdOfHost } from '../../src/setup/etcd/binary.js';
import { upgradeEtcd } from '../../src/setup/etcd/upgrade.js';
import { confineAppUsers } from '../../src/setup/etcd/users.js';
import { joinEtcd, survivalNote } from '../../src/setup/programs/etcd-members.js';
import { signOwnCertificate } from '../../src/setup/certificates/identity.js';
import { removeHost } from '../../src/setup/leave/remove.js';
import { hostStore } from '../../src/setup/programs/roster.js';
import { FakeLog } from '../fakes/log.js';
import { stays } from '../support/eventually.js';
import { forever } from './etcd-support.js';
import { LoopbackHost } from './loopback-host.js';
import { places } from '../../src/setup/places.js';

const refused = (work: Promise<unknown>, why: RegExp): Promise<void> =>
  assert.rejects(work, (error) => hasCode(error, 'refused') && why.test(error.message));

// Each test continues with the etcd that the test before it has left.
describe('database hosts join a real etcd', () => {
  const hosts: LoopbackHost[] = [];
  let authority: Authority;
  let first: LoopbackHost;
  let second: LoopbackHost;

  async function newHost(name: string, number = hosts.length + 1): Promise<LoopbackHost> {
    const one = new LoopbackHost(name, `127.78.2.${number}`);
    hosts.push(one);
    await signOwnCertificate(one, authority, one.host, forever);
    return one;
  }

  const onEtcd = <T>(work: (etcd: Etcd) => Promise<T>): Promise<T> =>
    withEtcd([clientUrl(first.host.address)], first.options, work);
  const join = (one: LoopbackHost): Promise<boolean> => onEtcd((etcd) => joinEtcd(etcd, one.options));
  const note = (): Promise<string> => onEtcd((etcd) => survivalNote(etcd, false, forever));
  const remove = (name: string): Promise<unknown> =>
    onEtcd((etcd) => removeHost({ name, etcd, isExternalEtcd: false, log: new FakeLog(), signal: forever }));

  async function members(): Promise<readonly string[]> {
    const all = await onEtcd((etcd) => new EtcdAdmin(etcd).members(forever));
    return all.map(({ name, isLearner }) => `${name || 'unnamed'}${isLearner ? ' learns' : ''}`).sort();
  }

  /** Joins, but etcd never starts on this host. */
  async function abandon(one: LoopbackHost): Promise<void> {
    one.insteadOfStart = () => Promise.reject(new Error('interrupted'));
    await assert.rejects(join(one), /interrupted/);
  }

  before(async () => {
    authority = await newAuthority(forever);
    first = await newHost('pg01');
    await onEtcd(async (etcd) => {
      await startFirstMember(etcd, first, first.host, forever);
      await createUsers(etcd, forever);
    });
  });
  after(() => Promise.all(hosts.map((one) => one.remove())));

  it('pgcm remove takes an abandoned host out of etcd, where it has no name', async () => {
    const lost = await newHost('lost');
    const enrolment = { kind: 'database', ...lost.host, key: '0123456789abcdef' } as const;
    await onEtcd((etcd) =>
      hostStore({ etcd, log: new FakeLog() }).admit(enrolment, () => Promise.resolve(), forever),
    );
    await abandon(lost);
    assert.deepEqual(await members(), ['pg01', 'unnamed learns']);
    await remove('lost');
    assert.deepEqual(await members(), ['pg01']);
  });

  it('a host takes the place of an abandoned second host', async () => {
    await abandon(await newHost('gone'));
    second = await newHost('pg02');
    assert.equal(await join(second), true);
    assert.deepEqual(await members(), ['pg01', 'pg02 learns']);
    assert.match(await note(), /does not yet survive.*and has 1\./);
  });

  it('refuses the name or the address of another member', async () => {
    await refused(join(await newHost('pg02')), /already has this name.*pgcm remove pg02/);
    await refused(join(await newHost('other', 1)), /pg01 already has the address 127.78.2.1/);
    assert.deepEqual(await members(), ['pg01', 'pg02 learns']);
  });

  it('a host whose newest etcd is too far ahead joins with its other one', async () => {
    await remove('pg02');
    second.installEtcd('#!/bin/sh\necho "etcd Version: 3.9.0"\n');
    assert.equal(await join(second), true);
    assert.deepEqual(await members(), ['pg01', 'pg02 learns']);
    const outcome = await onEtcd((etcd) => upgradeEtcd(etcd, second.options));
    assert.match(outcome ?? '', /stays at .* 3\.9\.0 is more than one minor version ahead/);
    assert.notEqual((await etcdOfHost(second))?.version, '3.9.0');
  });

  it('refuses a host that has no fitting etcd, before the learner gets a vote', async () => {
    const ahead = await newHost('ahead');
    ahead.lacksSystemEtcd = true;
    ahead.installEtcd('#!/bin/sh\necho "etcd Version: 3.9.0"\n');
    await refused(join(ahead), /cannot add ahead to etcd: etcd 3\.9\.0 is more than one minor version ahead/);
    assert.deepEqual(await members(), ['pg01', 'pg02 learns']);
  });

  it('does not let a learner vote that is down, because etcd would lose its quorum', async () => {
    await second.killEtcd();
    await refused(join(await newHost('early')), /etcd on pg02 .* does not answer.*pgcm remove pg02/);
    assert.deepEqual(await members(), ['pg01', 'pg02 learns']);
  });

  it('a host joins again although it has the data of a member that was removed', async () => {
    await remove('pg02');
    assert.equal(await join(second), true);
    assert.deepEqual(await members(), ['pg01', 'pg02 learns']);
  });

  it('a host takes the place of an abandoned third host, which then joins without etcd', async () => {
    const late = await newHost('late');
    await abandon(late);
    assert.deepEqual(await members(), ['pg01', 'pg02', 'unnamed learns']);
    assert.match(await note(), /does not yet survive.*and has 2\./);
    assert.equal(await join(await newHost('pg03')), true);
    assert.equal(await join(late), false);
    assert.deepEqual(await members(), ['pg01', 'pg02', 'pg03']);
    assert.equal(await note(), 'The cluster survives the loss of any one host.');
  });

  it('a long series of changes to the rights fails no write on any member', async () => {
    const done = new AbortController();
    const write = (one: LoopbackHost): Promise<void> =>
      withEtcd([clientUrl(one.host.address)], one.options, async (etcd) => {
        const put = { compare: [], then: [{ put: `/${one.host.name}`, value: '' }] };
        while (!done.signal.aborted) await etcd.repeatableTxn(put, forever);
      });
    await onEtcd(async (etcd) => {
      for (let number = 0; number < 30; number++)
        await new EtcdAdmin(etcd).addUser(`pgcm-app-app${number}`, APP_ROLE, forever);
    });
    const confine = onEtcd((etcd) => confineAppUsers({ etcd, log: new FakeLog() }, forever));
    await Promise.all([write(first), write(second), confine.finally(() => done.abort())]);
  });

  it('a member starts again with its data, but not without', async () => {
    await second.killEtcd();
    await second.enable();
    assert.equal(second.hasStartedEtcd, true);
    await second.killEtcd();
    await second.removeFolders([`${places.etcdData}/member`]);
    await refused(join(second), /its data .* is missing. Run: pgcm repair-etcd/);
    await second.enable();
    assert.equal(second.hasStartedEtcd, false);
  });

  it('a member that is alone starts no elections, which would unseat the leader when it returns', async () => {
    const term = async (): Promise<string> => {
      const call = { service: 'Maintenance', method: 'status', request: {}, what: 'status' } as const;
      return (await onEtcd((etcd) => etcd.call<{ raftTerm: string }>(call, forever))).raftTerm;
    };
    await Promise.all(hosts.filter((one) => one !== first).map((one) => one.killEtcd()));
    const before = await term();
    await stays(async () => (await term()) === before, 3_000);
  });
});
