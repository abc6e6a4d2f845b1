import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { settingsOf } from '../../src/adapters/pgbouncer/endpoints/derive.js';
import { isLongList } from '../../src/adapters/pgbouncer/endpoints/relayed-settings.js';
import { connectionValue, databaseEntries } from '../../src/adapters/pgbouncer/ini.js';
import { laneText, pastRelay, type LaneSituation } from '../../src/adapters/pgbouncer/relayed/lane-text.js';
import { modeChanges } from '../../src/cli/pool-mode/modes.js';
import { poolRulesOf } from '../../src/domain/operations/spec-pools.js';
import { RELAY_SOCKETS } from '../../src/domain/relay/lanes.js';
import { whyNoSessions } from '../../src/domain/relay/session-fit.js';
import { obstacleTo, type PoolSetup } from '../../src/domain/routing/pool-state.js';
import { packageFile } from '../../src/util/files/package-root.js';

const socket = { host: '/run/relay', port: 6432 };

const textOf = (lines: string, mode = 'session', changes: Partial<LaneSituation> = {}) =>
  laneText(`[databases]\n* = host=10.0.0.1 port=5433\n${lines}\n[pgbouncer]\npool_mode = ${mode}\n`, {
    ...{ hosts: ['10.0.0.1'], source: undefined, socket, isUsable: true, isRecent: true, running: undefined },
    ...changes,
  });

const waysIn = (ini: string): Record<string, string> =>
  Object.fromEntries(
    databaseEntries(ini).map(([name, line]) => [
      name,
      `${connectionValue(line, 'host')} ${connectionValue(line, 'port')}`,
    ]),
  );
const listIn = (ini: string): string | undefined => settingsOf(ini)['track_extra_parameters'];

describe('the file of a PgBouncer with a relay', () => {
  const pooled = 'shop = host=10.0.0.1 port=5433 pool_mode=transaction';

  it('accepts the settings of connection strings only if no line leads past the relay', () => {
    const all = textOf(pooled).text;
    assert.deepEqual(waysIn(all), { '*': '/run/relay 6432', shop: '/run/relay 7432' });
    assert.ok(isLongList(listIn(all)));
    for (const one of [
      textOf(`${pooled}\nlocal = host=/tmp`),
      textOf(pooled, 'session', { isUsable: false }),
    ]) {
      assert.deepEqual([isLongList(listIn(one.text)), one.needsShortList], [false, true]);
      assert.equal(waysIn(one.text)['shop'], '10.0.0.1 5433');
    }
  });

  it('keeps pools behind the relay only until a PgBouncer with those settings has restarted', () => {
    const running = listIn(textOf('').text);
    assert.deepEqual(waysIn(textOf('', 'transaction', { running }).text), { '*': '/run/relay 7432' });
    const after = textOf('', 'transaction', { running: 'IntervalStyle' });
    assert.deepEqual([waysIn(after.text), after.needsRelay], [{ '*': '10.0.0.1 5433' }, false]);
  });

  it('sends an imported database to its source under the name that it has there', () => {
    const source = { host: '10.9.9.9', port: 5432, user: 'u', tls: 'require', authority: '' } as const;
    const { text, route } = textOf("shop = host='10.9.9.9' port='5432' dbname='postgres'", 'session', {
      source: { ...source, databases: ['shop'], sourceNames: ['postgres'] },
    });
    assert.deepEqual(route.detours, [
      { name: 'shop', servers: [{ host: '10.9.9.9', port: 5432, database: 'postgres' }] },
    ]);
    assert.equal(connectionValue(new Map(databaseEntries(text)).get('shop') ?? '', 'dbname'), 'shop');
  });

  it('still tells where the cluster is', () => {
    assert.equal(waysIn(pastRelay(textOf('').text))['*'], '10.0.0.1 5433');
  });

  it('has the sockets of its unit, in their order', () => {
    const unit = readFileSync(packageFile('systemd', 'pgcm-relay.socket'), 'utf8');
    assert.deepEqual(unit.match(/(?<=^ListenStream=\/run\/pgcm-relay\/).*/gm), RELAY_SOCKETS);
  });
});

describe('the choice of the mode', () => {
  const setup = (mode: string, hasModes = true): PoolSetup => ({
    lacks: [],
    template: [{ name: 'pool_mode', value: mode }],
    hasModes,
  });

  for (const [values, host, obstacle] of [
    [{ 'database.shop.pool-mode': 'transaction' }, setup('session'), undefined],
    [
      { 'database.shop.pool-mode': 'transaction' },
      { ...setup('session'), lacks: ['role-sizes'] },
      'role-sizes',
    ],
    [{ 'database.shop.pool-mode': 'session' }, setup('transaction'), 'pools-all'],
    [{ 'pool-mode': 'session' }, setup('transaction'), undefined],
    [{ 'pool-mode': 'session' }, setup('transaction', false), 'no-modes'],
    [{ 'role.app.pool-mode': 'statement' }, setup('session'), 'role-pools'],
    [{ 'role.app.pool-mode': 'statement', 'pool-mode': 'transaction' }, setup('session'), undefined],
  ] as const)
    it(`finds ${obstacle ?? 'no obstacle'} for ${JSON.stringify(values)}`, () =>
      assert.equal(obstacleTo(poolRulesOf(values), host), obstacle));

  it('notices pooling that comes from a removed setting', () => {
    const change = { before: { pools: { 'pool-mode': 'session' } }, after: {} };
    assert.deepEqual(modeChanges(change, [{ pools: setup('transaction') }]), {
      toPooling: ['*'],
      toSessions: [],
    });
    assert.deepEqual(modeChanges(change, [{ pools: setup('session') }]), { toPooling: [], toSessions: [] });
  });

  it('moves pooled clients to sessions only if none would notice', () => {
    const kindOf = (counts: readonly number[], values = {}, withPrepared = 0): string | undefined => {
      const proxies = counts.map((clients, at) => ({
        id: `app${at}`,
        databases: [{ database: 'shop', clients, waiting: 0, servers: 1 }],
      }));
      return whyNoSessions({ rules: poolRulesOf(values), proxies, slots: 497, withPrepared })?.kind;
    };
    assert.deepEqual(
      [kindOf([100, 100]), kindOf([200]), kindOf([100, 100, 100]), kindOf([1], {}, 1)],
      [undefined, 'host', 'cluster', 'prepared'],
    );
    assert.equal(kindOf([5_000], { 'database.shop.pool-mode': 'transaction' }), undefined);
    assert.equal(kindOf([1], { 'role.app.pool-size': '5' }), 'role-pools');
  });
});
