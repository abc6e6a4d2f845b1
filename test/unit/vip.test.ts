import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { parse } from 'smol-toml';
import { optionalAddress } from '../../src/config/network-kinds.js';
import { allOwnAddresses } from '../../src/setup/host.js';
import { localVip } from '../../src/setup/programs/virtual-address.js';
import { requireUsable, type VipCandidate } from '../../src/setup/vip/change.js';
import { withVip } from '../../src/setup/vip/follow.js';
import { channelOf, unitSettings } from '../../src/setup/vip/keepalived.js';
import { placeFor, type Assignment } from '../../src/setup/vip/network.js';
import { describeVip, vipNotices, type VipState } from '../../src/setup/vip/state.js';
import { FakeHost } from './vip-host.js';

const host = { name: 'pg01', address: '10.0.0.1' };
const on = (device: string, address: string, prefix: number, hasArp = true): Assignment => ({
  ...{ device, address, prefix, hasArp },
});
const eth0 = on('eth0', '10.0.0.1', 24);

describe('the option vip', () => {
  it('accepts an IP address, or nothing', () => {
    for (const value of ['10.0.0.100', ''])
      assert.deepEqual(optionalAddress().read(value), { ok: true, value });
    assert.deepEqual(optionalAddress().readToml('FD00:0::0100'), { ok: true, value: 'fd00::100' });
  });

  it('refuses everything else', () => {
    const malformed = ['10.0.0', '10.0.0.256', '10.0.0.010', '10.0.0.9/24', '10.0.0.9:6432', '10.0.0.9\n}'];
    for (const value of [
      ...malformed,
      'db.example.org',
      'fd00::1/64',
      '[fd00::1]:6432',
      'fe80::1',
      'ff02::12',
      '::',
      '0.0.0.0',
      '224.0.0.18',
    ]) {
      assert.equal(optionalAddress().read(value).ok, false, value);
      assert.equal(optionalAddress().readToml(value).ok, false, value);
    }
  });

  it('is added, changed and removed in a file, and the rest stays', () => {
    for (const config of [
      '',
      'a = 1',
      '# vip = "x"\nvip-address = ""\n',
      'a = 1\n[[output]] # x\nvip = 2\n',
    ]) {
      const added = withVip(config, '10.0.0.100');
      const changed = withVip(added, '10.0.0.101');
      assert.deepEqual({ ...parse(added) }, { ...parse(config), vip: '10.0.0.100' });
      assert.deepEqual({ ...parse(changed) }, { ...parse(config), vip: '10.0.0.101' });
      assert.equal(withVip(changed, '').trimEnd(), config.trimEnd());
      assert.equal(withVip(added, '10.0.0.100'), added);
    }
  });
});

describe('the interface for a virtual address', () => {
  it('is the one in its subnet, also if the members use another', () => {
    const eth1 = on('eth1', '192.168.4.1', 22);
    assert.equal(placeFor('10.0.0.100', host, [eth1, eth0]), eth0);
    for (const vip of ['192.168.4.255', '192.168.5.0']) assert.equal(placeFor(vip, host, [eth0, eth1]), eth1);
  });

  it('is one of its own family', () => {
    const all = [eth0, on('eth0', 'fe80::1', 64), on('eth0', 'fd00::1', 64)];
    assert.equal(placeFor('fd00::ffff:ffff:ffff:ffff', host, all), all[2]);
    assert.throws(() => placeFor('fd00::', host, all), /the network address of fd00::\/64/);
    assert.throws(() => placeFor('fd00:1::5', host, all), /\(10\.0\.0\.0\/24, fd00::\/64\)/);
  });

  it('is found while this host has the virtual address', () => {
    assert.equal(placeFor('10.0.0.100', host, [on('eth0', '10.0.0.100', 32), eth0]), eth0);
  });

  it('is refused with the reason', () => {
    const all = [
      on('lo', '127.0.0.1', 8, false),
      eth0,
      on('wg0', '10.9.0.1', 24, false),
      on('a{', '10.8.0.1', 24),
    ];
    const reasons = {
      '10.0.1.100': /outside the subnet of pg01 \(10\.0\.0\.0\/24, /,
      '127.0.0.5': /outside the subnet/,
      '10.0.0.0': /the network address of 10\.0\.0\.0\/24/,
      '10.0.0.255': /the broadcast address of 10\.0\.0\.0\/24/,
      '10.9.0.5': /wg0 of pg01 has no ARP/,
      '10.8.0.5': /keepalived cannot use the interface/,
    };
    for (const [vip, message] of Object.entries(reasons)) {
      assert.throws(() => placeFor(vip, host, all), { code: 'refused', message });
    }
  });
});

describe('a new virtual address', () => {
  const check = (machine: FakeHost, given: Partial<VipCandidate>): Promise<void> => {
    const members = [{ name: 'pg02', address: '10.0.0.2' }];
    const candidate = { vip: '10.0.0.100', current: undefined, host, members, ...given };
    return requireUsable(candidate, machine, new AbortController().signal);
  };

  it('must not belong to a member, to this host, or to a neighbour', async () => {
    const machine = new FakeHost();
    await assert.rejects(check(machine, { vip: '10.0.0.2' }), /in use by the database host pg02/);
    await assert.rejects(check(machine, { vip: '10.0.0.1' }), /in use by the database host pg01/);
    machine.addresses.push({ local: '10.0.0.7', prefixlen: 32 });
    await assert.rejects(check(machine, { vip: '10.0.0.7' }), /in use by pg01, on the interface eth0/);
    await assert.rejects(check(machine, {}), /in use by the host with the MAC address 02:00:00:00:00:01/);
  });

  it('may be the current one, but needs keepalived', async () => {
    const machine = new FakeHost();
    machine.addresses.push({ local: '10.0.0.100', prefixlen: 32 });
    await check(machine, { current: '10.0.0.100' });
    machine.hasKeepalived = false;
    await assert.rejects(check(machine, { current: '10.0.0.100' }), /Run on pg01: apt install keepalived/);
  });
});

describe('the multicast group and router ID', () => {
  it('differ for all addresses of a /18, and are valid', () => {
    const all = Array.from({ length: 2 ** 14 }, (_, n) => channelOf(`192.168.${64 + (n >> 8)}.${n & 255}`));
    assert.equal(new Set(all.map((one) => JSON.stringify(one))).size, all.length);
    assert.ok(all.every(({ routerId }) => routerId >= 1 && routerId <= 255));
    assert.ok(all.every(({ group }) => /^224\.0\.0\.(1[6-9]|2[0-3])\d$/.test(group)));
  });

  it('are the same in every build, because hosts are upgraded one at a time', () => {
    assert.deepEqual(channelOf('10.0.0.100'), { group: '224.0.0.170', routerId: 111 });
    assert.deepEqual(channelOf('fd00::a00:64'), { group: 'ff02::aa', routerId: 111 });
  });
});

describe('the addresses of this host', () => {
  it('do not include the virtual address', (t) => {
    const folder = mkdtempSync(join(tmpdir(), 'pgcm-vip-'));
    t.after(() => rmSync(folder, { recursive: true }));
    const file = join(folder, 'vip.env');
    assert.equal(localVip(file), undefined);
    const [vip = '10.0.0.100', ...others] = allOwnAddresses();
    writeFileSync(file, unitSettings({ vip, place: eth0, pooledPort: 6432, otherPorts: [] }));
    assert.equal(localVip(file), vip);
    assert.deepEqual(allOwnAddresses(localVip(file)), others);
  });
});

describe('the notices about the virtual address', () => {
  const vip = '10.0.0.100';
  const members = [host, { name: 'pg02', address: '10.0.0.2' }];
  const ready = { name: 'pg01', address: vip, problem: '' };
  const well: VipState = {
    ...{ vip, port: 6432, answer: { certificate: undefined }, members },
    reports: [ready, { ...ready, name: 'pg02' }, { name: 'gone', address: '', problem: 'x' }],
  };
  const about = (state: Partial<VipState>): string => vipNotices({ ...well, ...state }).join('\n');

  it('are none if all members follow, or if there is no address', () => {
    assert.equal(about({}), '');
    assert.equal(about({ vip: '', answer: undefined, reports: [] }), '');
  });

  it('say that nothing answers', () => {
    assert.match(about({ answer: undefined }), /^no PgBouncer answers on the virtual address 10\.0\.0\.100,/);
  });

  it('name a member that does not follow', () => {
    assert.match(about({ reports: [ready] }), /^pg02 cannot take 10\.0\.0\.100 yet\..*start pgcm-renew$/);
    const reports = [ready, { name: 'pg02', address: vip, problem: 'no keepalived' }];
    assert.equal(about({ reports }), 'pg02 cannot take 10.0.0.100: no keepalived');
    assert.match(describeVip({ ...well, reports }), /^Can take it: +pg01$/m);
    assert.match(about({ vip: '', reports: [ready] }), /^pg01 may still have the old virtual address 10\./);
    assert.match(
      about({ silent: ['pg02'] }),
      /^pg02 cannot take 10\.0\.0\.100: its PgBouncer does not answer/,
    );
  });
});
