import assert from 'node:assert/strict';
import { it } from 'node:test';
import { chooseAddress } from '../../src/setup/init/address-choice.js';
import { checkAddress } from '../../src/setup/init/given-address.js';
import { etcdSettings } from '../../src/setup/programs/configuration.js';

const own = ['10.0.0.1', '192.168.0.1'];

const check = (address: string, ...found: string[]): ReturnType<typeof checkAddress> =>
  checkAddress(
    { name: 'pg01', address },
    false,
    () => (found.length > 0 ? Promise.resolve(found) : Promise.reject(new Error('ENOTFOUND'))),
    own,
  );

it('a DNS name becomes an address, and a name for the certificate', async () => {
  assert.deepEqual(await check('PG01.example.com.', '10.0.0.1', '10.0.0.1'), {
    host: { name: 'pg01', address: '10.0.0.1', dnsName: 'pg01.example.com' },
    warning: '',
  });
});

it('a name must lead to one address of this host', async () => {
  await assert.rejects(check('pg01'), /pg01 is not known.*pg01 has 10\.0\.0\.1, 192/);
  await assert.rejects(check('pg01', ...own), /several addresses/);
  await assert.rejects(check('pg01', '127.0.1.1'), /127\.0\.1\.1.*\/etc\/hosts/);
  await assert.rejects(check('pg02', '10.0.0.2'), /not this host's own/);
});

it('a witness keeps a name that only the other hosts can resolve to its address', async () => {
  const witness = (address: string, ...found: string[]): ReturnType<typeof checkAddress> =>
    checkAddress({ name: 'w', address }, true, () => Promise.resolve(found), own);
  for (const found of [['127.0.1.1'], ['203.0.113.9'], ['127.0.1.1', '10.0.0.1']]) {
    const { host, warning } = await witness('w.example.com', ...found);
    assert.deepEqual(host, { name: 'w', address: 'w.example.com' });
    assert.match(warning, /Every other host must resolve it/);
    const settings = etcdSettings({ host, members: [], state: 'existing' });
    assert.match(settings, /^ETCD_INITIAL_ADVERTISE_PEER_URLS=https:\/\/w\.example\.com:2380$/m);
    assert.match(settings, /^ETCD_LISTEN_PEER_URLS=https:\/\/0\.0\.0\.0:2380$/m);
  }
  assert.equal((await witness('w.example.com', '10.0.0.1')).host.address, '10.0.0.1');
  await assert.rejects(witness('localhost', '127.0.0.1'), /no other host can reach/);
});

it('what is neither an address nor a name is refused', async () => {
  for (const text of ['0.0.0.0', '10.1', '10.0.0.010', '10.0.0.1/24', 'pg01:5432', 'a,DNS:b', 'a\nb'])
    await assert.rejects(check(text, '10.0.0.1'), { code: 'usage' }, text);
});

it('an address that this host lacks is only a warning, because of NAT', async () => {
  assert.equal((await check('10.0.0.1')).warning, '');
  assert.match((await check('203.0.113.9')).warning, /NAT/);
});

it('a host with two private networks is not asked, but told', async () => {
  const { warning } = await chooseAddress({ name: 'pg01', address: '10.0.0.1' }, () => assert.fail(), own);
  assert.match(warning, /at 10\.0\.0\.1 .*also has 192\.168\.0\.1 .*--member-address/);
});
