import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { settingsOf } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { listenStateOf, publicAddressesOf } from '../../src/adapters/pgbouncer/listen-addr.js';
import { listenOption } from '../../src/cli/setup/listen.js';
import { options } from '../../src/config/options.js';
import { yes } from '../../src/domain/checks/health.js';
import { afterShutdown, awaited, type CaChange } from '../../src/domain/operations/upkeep.js';
import type { EndpointState } from '../../src/domain/routing/endpoints.js';
import { endpointChecks, type EndpointCheckParts } from '../../src/proxy/endpoints/endpoint-checks.js';
import { chooseAddress } from '../../src/setup/init/address-choice.js';
import { withListen, withListenAddr } from '../../src/setup/programs/listen.js';
import type { System } from '../../src/setup/system.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { monotonic } from '../../src/util/time/clock.js';

describe('the option listen', () => {
  it('takes only what PgBouncer can open', () => {
    assert.ok(options.listen.kind.read('172.17.0.1, fd00::4, localhost,*').ok);
    for (const bad of ['docker0', '10.0.0.1:6432', '10.0.0.0/8', '0.0.0.0', '::', '10.0.0.256', '010.0.0.1'])
      assert.equal(options.listen.kind.read(bad).ok, false, bad);
  });

  it('is refused before the first step if the kernel cannot be set up for it', async () => {
    const given = async (address: string, value: string, isWritable: boolean): Promise<unknown> => {
      const system = { read: () => Promise.resolve(value), succeeds: () => Promise.resolve(isWritable) };
      return listenOption([address], system as unknown as System, new AbortController().signal);
    };
    await assert.rejects(given('10.0.0.1', '0\n', false), /ip_nonlocal_bind/);
    await assert.rejects(given('fd00::1', '0\n', false), /net\.ipv6\.ip_nonlocal_bind/);
    await given('10.0.0.1', '0\n', true);
    await given('10.0.0.1', '1\n', false);
    for (const address of ['*', 'localhost']) await given(address, '0\n', false);
  });

  it('has an absent address only if that is neither on the host nor the virtual one', async () => {
    const found = await listenStateOf(
      ['localhost', '10.0.0.1', '10.0.0.100', '10.0.0.11'],
      (address) => Promise.resolve(address === '10.0.0.1'),
      () => Promise.resolve('10.0.0.100'),
    );
    assert.deepEqual(
      found?.map(({ isAbsent }) => isAbsent),
      [false, false, false, true],
    );
  });

  it('changes one line of each file, and keeps localhost', () => {
    assert.equal(
      withListenAddr('[pgbouncer]\r\n;listen_addr = a\r\nlisten_addr=*\r\nx = 1\r\n', [
        '10.0.0.1',
        '127.0.0.1',
      ]),
      '[pgbouncer]\r\n;listen_addr = a\r\nlisten_addr = localhost, 10.0.0.1\r\nx = 1\r\n',
    );
    assert.equal(
      withListen(withListen('a = 1\n[[output]]\n', ['*']), ['10.0.0.1']),
      'a = 1\nlisten = ["10.0.0.1"]\n[[output]]\n',
    );
  });

  it('overrides repeated lines and included files', () => {
    assert.equal(
      settingsOf(withListenAddr('[pgbouncer]\nlisten_addr = a\nlisten_addr = b\n', ['*']))['listen_addr'],
      '*',
    );
    assert.match(
      withListenAddr('[pgbouncer]\nlisten_addr = a\n%include b\n', ['*']),
      /%include.*listen_addr = \*/s,
    );
  });
});

describe('a host with a public address', () => {
  const host = { name: 'pg01', address: '203.0.113.1' };
  const own = [host.address, '10.0.0.1'];

  it('reports it if any endpoint listens there', async () => {
    const found = (...settings: readonly string[]): Promise<readonly string[]> =>
      publicAddressesOf(
        settings.map((one) => ({ setting: () => Promise.resolve(one) })),
        new AbortController().signal,
        [...own, '100.64.0.1', '172.31.0.1', 'fd00::1', '2001:db8::1'],
      );
    assert.deepEqual(await found('localhost', '*'), [host.address, '2001:db8::1']);
    assert.deepEqual(await found('0.0.0.0'), [host.address]);
    assert.deepEqual(await found('localhost, 10.0.0.1'), []);
  });

  it('is asked for its address only if it has a private one too', async () => {
    assert.equal((await chooseAddress(host, () => Promise.resolve('1'), own)).host.address, '10.0.0.1');
    await assert.rejects(
      chooseAddress(host, () => Promise.resolve(''), own),
      /nothing is changed/,
    );
    assert.deepEqual(await chooseAddress(host, () => assert.fail(), [host.address]), { host, warning: '' });
  });

  it('keeps its address if nobody answers, and warns', async () => {
    const chosen = await chooseAddress(host, () => Promise.resolve(undefined), own);
    assert.equal(chosen.host, host);
    assert.match(chosen.warning, /also has 10\.0\.0\.1 \(private\).*--member-address/);
  });
});

describe('the health checks of the endpoints', () => {
  function failing(
    parts: Partial<EndpointCheckParts>,
    session: Partial<EndpointState> = {},
    age = 0,
  ): string {
    const checks = endpointChecks({
      pooled: () => yes(''),
      appliers: [
        {
          state: new Latest<EndpointState>({ name: 'session', error: '', ...session }),
          checkedAt: monotonic() - age,
        },
        { state: new Latest<EndpointState>({ name: 'read-only', error: '' }), checkedAt: monotonic() },
      ],
      primary: () => 'a',
      replicas: () => ['b'],
      hold: { value: { kind: 'none' } },
      pausing: { value: false },
      outage: { value: false },
      ...parts,
    });
    return [...checks].flatMap(([name, check]) => (check().ok ? [] : name)).join();
  }

  it('fail for the one that is broken, full, frozen or without a server', () => {
    assert.equal(failing({}, { error: 'down' }), 'session');
    assert.equal(failing({}, { fullAt: 50 }), 'session');
    assert.equal(failing({}, {}, 6_000), 'session');
    assert.equal(failing({ replicas: () => [] }), 'read-only');
  });

  it('pass while clients wait', () => {
    assert.equal(
      failing({ hold: { value: { kind: 'held', since: 0, why: '' } }, pausing: { value: true } }, {}, 6_000),
      '',
    );
    assert.equal(failing({ replicas: () => [], outage: { value: true } }), '');
  });

  it('fail after hold-timeout for those that need the primary', () => {
    const hold = { value: { kind: 'over', since: 0, why: '' } } as const;
    assert.equal(failing({ hold }), 'pooled,session');
    assert.equal(failing({ hold, replicas: () => ['a'] }), 'pooled,session,read-only');
  });
});

it('a replacement of the CA leaves out only a host that has been shut down since its beginning', () => {
  const on = { name: 'app1', certificates: [], old: [], stage: '', problem: '', keys: [] };
  const off = afterShutdown(on, { at: '', proxy: 'app1' });
  const change: CaChange = {
    id: 'c',
    phase: 'issue',
    former: '',
    next: '',
    key: '',
    bridge: '',
    leftOut: ['app1'],
  };
  assert.deepEqual(awaited(change, ['app1'], [off]), []);
  assert.deepEqual(awaited(change, ['app1'], [on]), ['app1']);
  assert.deepEqual(awaited(change, ['app1'], [{ ...off, stage: 'c trust' }]), ['app1']);
  assert.deepEqual(awaited({ ...change, leftOut: [] }, ['app1'], [off]), ['app1']);
});
