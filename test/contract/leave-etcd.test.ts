import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { EtcdAdmin } from '../../src/adapters/etcd/admin.js';
import { EtcdEntitlementStore } from '../../src/adapters/etcd/stores/cluster/entitlement-store.js';
import { newAuthority, type Authority } from '../../src/setup/certificates/certificates.js';
import { newSecrets, writeSecrets } from '../../src/setup/certificates/cluster-secrets.js';
import { clientUrl } from '../../src/setup/programs/configuration.js';
import { joinEtcd } from '../../src/setup/programs/etcd-members.js';
import { createUsers, reading, startFirstMember, withEtcd } from '../../src/setup/programs/etcd.js';
import { isLastHost } from '../../src/setup/hand-back/steps.js';
import { signOwnCertificate } from '../../src/setup/certificates/identity.js';
import type { LeaveOptions } from '../../src/setup/leave/leave-options.js';
import { leaveSteps } from '../../src/setup/leave/leave.js';
import { worldReadable } from '../../src/setup/system.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { forever } from './etcd-support.js';
import { LoopbackHost } from './loopback-host.js';

const dataDirectory = '/var/lib/postgresql/17/pgcm';

// Each test continues with the etcd that the test before it has left.
describe('database hosts leave a real etcd', () => {
  const hosts: LoopbackHost[] = [];
  let authority: Authority;
  let first: LoopbackHost;
  let second: LoopbackHost;

  async function newHost(name: string): Promise<LoopbackHost> {
    const one = new LoopbackHost(name, `127.78.3.${hosts.length + 1}`);
    hosts.push(one);
    await signOwnCertificate(one, authority, one.host, forever);
    await writeSecrets(one, newSecrets('17', { dataDirectory, configFile: '', port: 5432 }));
    return one;
  }

  /** The host knows only its own member, as the first host does until `pgcm renew` has run. */
  const on = <T>(one: LoopbackHost, work: (given: LeaveOptions) => Promise<T>): Promise<T> =>
    withEtcd([clientUrl(one.host.address)], one.options, (etcd) =>
      work({ name: one.host.name, etcd, isExternalEtcd: false, log: new FakeLog(), signal: forever }),
    );
  const isLast = (one: LoopbackHost): Promise<boolean> => on(one, (given) => isLastHost(given, one));
  const members = async (one: LoopbackHost): Promise<readonly string[]> =>
    (await on(one, ({ etcd }) => new EtcdAdmin(etcd).members(forever))).map(({ name }) => name).sort();

  async function join(name: string, via: LoopbackHost): Promise<LoopbackHost> {
    const one = await newHost(name);
    await on(via, ({ etcd }) => joinEtcd(etcd, one.options));
    return one;
  }

  /** Runs the steps that concern etcd. */
  const leave = (one: LoopbackHost): Promise<void> =>
    on(one, async (given) => {
      const steps = leaveSteps(given, dataDirectory, one).filter(({ what }) => /^check|etcd$/.test(what));
      assert.equal(steps.length, 2);
      for (const step of steps) await step.run(() => undefined);
    });

  const setPrimary = (one: LoopbackHost, primary: string, counter: number): Promise<void> =>
    on(one, async ({ etcd, log }) => {
      const store = new EtcdEntitlementStore(etcd, reading, log);
      const entitled = new Map([[primary, 0n]]);
      const record = {
        system: '7',
        counter,
        primary,
        timeline: counter,
        highest: counter,
        claim: undefined,
        entitled,
      };
      await store.write(record, (await store.read(forever)).revision, forever);
    });

  before(async () => {
    authority = await newAuthority(forever);
    first = await newHost('pg01');
    await on(first, async ({ etcd }) => {
      await startFirstMember(etcd, first, first.host, forever);
      await createUsers(etcd, forever);
    });
  });
  after(() => Promise.all(hosts.map((one) => one.remove())));

  it('without a record, a host counts as the last one only if its data already starts as a primary', async () => {
    assert.equal(await isLast(first), false);
    await first.write(`${dataDirectory}/PG_VERSION`, '17\n', worldReadable);
    assert.equal(await isLast(first), true);
    await first.write(`${dataDirectory}/standby.signal`, '', worldReadable);
    assert.equal(await isLast(first), false);
  });

  it('the primary is the last host only while it is alone', async () => {
    await setPrimary(first, 'pg01', 1);
    assert.equal(await isLast(first), true);
    second = await join('pg02', first);
    assert.equal(await isLast(first), false);
    await assert.rejects(leave(first), /is the primary.*let all other database hosts leave first/);
  });

  it('the only voter leaves a cluster of two, but not while the other member is down', async () => {
    await setPrimary(first, 'pg02', 2);
    await second.killEtcd();
    await assert.rejects(leave(first), { code: 'refused', message: /etcd on pg02 .* does not answer/ });
    await second.enable();
    await eventually(
      async () => (await on(second, ({ etcd }) => etcd.silentMembers(1_000, forever))).length === 0,
      { limit: 60_000 },
    );
    await leave(first);
    assert.deepEqual(await members(second), ['pg02']);
    assert.equal(await isLast(second), true);
  });

  it('a host stays if etcd would lose its majority, and three hosts can shrink to one', async () => {
    const [third, fourth] = [await join('pg03', second), await join('pg04', second)];
    await fourth.killEtcd();
    await assert.rejects(leave(third), {
      code: 'refused',
      message: /etcd would have no majority.*127\.78\.3\.4/,
    });
    await fourth.enable();
    await eventually(async () => (await members(fourth).catch(() => [])).length === 3, { limit: 60_000 });
    for (const one of [third, fourth]) await leave(one);
    assert.deepEqual(await members(second), ['pg02']);
  });
});
