import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import type { VipReport } from '../../src/adapters/etcd/stores/hosts/vip-store.js';
import { places } from '../../src/setup/places.js';
import { worldReadable } from '../../src/setup/system.js';
import { vipPlaces } from '../../src/setup/programs/virtual-address.js';
import { followVip, type Follower } from '../../src/setup/vip/follow.js';
import { FakeHost } from './vip-host.js';

describe('a host that follows the virtual address in etcd', () => {
  const vip = '10.0.0.100';
  let machine: FakeHost;
  beforeEach(() => {
    machine = new FakeHost();
  });

  /** @returns the report of the host. `machine.events` then lists what this run has done. */
  async function follow(address?: string, more: Partial<Follower> = {}): Promise<VipReport | undefined> {
    let reported: VipReport | undefined;
    machine.events.length = 0;
    await followVip({
      system: machine,
      edit: (system, change) =>
        system.write(places.config, change(machine.files.get(places.config) ?? ''), worldReadable),
      store: {
        read: () => Promise.resolve({ address, reports: [] }),
        report: (one) => Promise.resolve(void (reported = one)),
      },
      host: () => Promise.resolve({ name: 'pg01', address: '10.0.0.1' }),
      ports: () => Promise.resolve({ pooledPort: 6432, otherPorts: [] }),
      renewCertificate: () => {
        machine.events.push(
          `certificate for ${/=(.*)/.exec(machine.files.get(vipPlaces.settings) ?? '')?.[1]}`,
        );
        return Promise.resolve();
      },
      say: () => undefined,
      signal: new AbortController().signal,
      ...more,
    });
    return reported;
  }

  it('gets its certificate before keepalived starts, and then leaves keepalived alone', async () => {
    assert.deepEqual(await follow(vip), { name: 'pg01', address: vip, problem: '' });
    assert.deepEqual(machine.events, [`certificate for ${vip}`, 'enable']);
    assert.match(machine.files.get(places.config) ?? '', /^vip = "10\.0\.0\.100"$/m);
    machine.addresses.push({ local: vip, prefixlen: 32 });
    assert.equal((await follow(vip))?.problem, '');
    assert.deepEqual(machine.events, []);
  });

  it('does not take an address on which its PgBouncer would refuse clients', async () => {
    machine.files.set(places.bouncerTemplate, '[pgbouncer]\nlisten_addr = localhost, 10.0.0.1\n');
    assert.match((await follow(vip))?.problem ?? '', /pgcm listen '?localhost,10\.0\.0\.1,10\.0\.0\.100/);
    assert.deepEqual(machine.events, []);
  });

  it('reloads keepalived if it gets another endpoint', async () => {
    await follow(vip);
    await follow(vip, { ports: () => Promise.resolve({ pooledPort: 6432, otherPorts: [6433] }) });
    assert.deepEqual(machine.events, ['reload']);
    assert.match(machine.files.get(vipPlaces.keepalived) ?? '', /answers 10\.0\.0\.1 6433/);
  });

  it('gives up the old address first, even if it cannot take the new one', async () => {
    await follow(vip);
    await follow('10.0.0.101');
    assert.deepEqual(machine.events, ['disable', 'certificate for 10.0.0.101', 'enable']);
    assert.match((await follow('10.0.1.1'))?.problem ?? '', /outside the subnet of pg01/);
    assert.deepEqual(machine.events, ['disable']);
  });

  it('leaves nothing behind after a removal', async () => {
    await follow(vip);
    assert.deepEqual(await follow(''), { name: 'pg01', address: '', problem: '' });
    assert.deepEqual([machine.files, machine.isRunning], [new FakeHost().files, false]);
  });

  it('stays as it is if etcd has lost the record', async () => {
    await follow(vip);
    const before = new Map(machine.files);
    await follow(undefined);
    assert.deepEqual([machine.files, machine.events], [before, []]);
  });

  it('reports a missing keepalived, and takes part once it is installed', async () => {
    machine.hasKeepalived = false;
    assert.match((await follow(vip))?.problem ?? '', /apt install keepalived/);
    machine.hasKeepalived = true;
    assert.equal((await follow(vip))?.problem, '');
    assert.ok(machine.isRunning);
  });

  it('does not start keepalived if PgBouncer has not loaded the certificate', async () => {
    const renewCertificate = (): Promise<void> => Promise.reject(new PgcmError('unavailable', 'no reload'));
    assert.equal((await follow(vip, { renewCertificate }))?.problem, 'no reload');
    assert.ok(!machine.isRunning);
  });

  it('never hands one of its fixed addresses to keepalived', async () => {
    machine.addresses.push({ local: vip, prefixlen: 24 });
    assert.match((await follow(vip))?.problem ?? '', /is a fixed address of pg01/);
    assert.ok(!machine.files.has(vipPlaces.settings));
  });

  it('only stores the option if it is an application host, and nothing if it has left', async () => {
    machine.files.delete(places.caKey);
    assert.equal(await follow(vip), undefined);
    assert.deepEqual([...machine.files], [[places.config, `member-name = "pg01"\nvip = "${vip}"\n`]]);
    machine.files.clear();
    await follow(vip);
    assert.equal(machine.files.size, 0);
  });
});
