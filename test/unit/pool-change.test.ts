import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { fullEndpointFindings } from '../../src/checks/findings/endpoints.js';
import { poolFindings } from '../../src/checks/findings/pools.js';
import { valueOf, type Facts } from '../../src/checks/observe.js';
import { poolWaitFindings } from '../../src/checks/pool-waits.js';
import {
  untilPoolsApplied,
  whyNotPools,
  type PoolChange,
  type PoolSources,
} from '../../src/cli/operations/pool-change.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import { poolsMark } from '../../src/domain/operations/spec-pools.js';
import { EMPTY_SPEC, type Spec, type Values } from '../../src/domain/operations/spec.js';
import type { FullPool, PoolSetup } from '../../src/domain/routing/pool-state.js';
import { checkupWith } from '../fakes/checkup.js';
import { healthyFacts, withInspection } from '../fakes/facts.js';
import { assertFound } from '../support/found.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 200_000 });

const never = new AbortController().signal;
const slots = { used: 40, total: 500, reserved: 13 };
const template = Object.entries({
  default_pool_size: '20',
  max_db_connections: '40',
  '[databases]': 'a',
}).map(([name, value]) => ({ name, value }));
const setup: PoolSetup = { applied: poolsMark(), lacks: [], template };
const specOf = (pools?: Values, settings: Values = {}): Spec => ({ ...EMPTY_SPEC, pools, settings });

/** Four hosts, of which the first has `state`. */
async function cluster(state: Partial<ProxyState> = {}, pools?: Values, connections = slots): Promise<Facts> {
  const checkup = checkupWith({ connections });
  const facts = withInspection((await healthyFacts()).facts, 'pg01', (one) => ({ ...one, checkup }));
  const proxy = valueOf(facts.proxies)?.proxies[0] ?? assert.fail();
  const proxies = ['app1', 'pg01', 'pg02', 'pg03'].map((id, at) => ({
    ...{ ...proxy, id, pools: { ...setup, applied: poolsMark(pools) } },
    ...(at === 0 && state),
  }));
  const reports = [{ name: 'pg01', obeys: true } as MemberReport];
  return {
    ...facts,
    proxies: { kind: 'answer', value: { proxies, problems: [] } },
    seen: { kind: 'answer', value: [] },
    coordination: { kind: 'answer', value: { reports, spec: specOf(pools) } },
  };
}

const sourcesOf = (
  facts: Facts,
  more: Partial<PoolSources> = {},
  down: readonly string[] = [],
): PoolSources => ({
  names: () => Promise.resolve({ database: ['shop'], role: ['a'] }),
  proxies: {
    list: () => Promise.resolve(valueOf(facts.proxies) ?? assert.fail()),
    seen: () => Promise.resolve(down.map((id) => ({ id, host: id, since: '' }))),
  },
  slots: () => Promise.resolve(slots),
  plainClients: () => Promise.resolve([]),
  keepState: () => Promise.resolve([]),
  ...more,
});

describe('a change of the pools', () => {
  const refusal = async (sources: PoolSources, after: Spec, before = specOf(), restarts = false) =>
    (await whyNotPools({ before, after, restarts }, sources, never))?.code;

  it('must fit max_connections, also with the hosts that are down', async () => {
    const [facts, large] = [await cluster(), { 'database.shop.pool-size': '100' }];
    const fitting = specOf({ 'database.shop.pool-size': '80' });
    assert.equal(await refusal(sourcesOf(facts), fitting), undefined);
    assert.equal(await refusal(sourcesOf(facts, {}, ['app2']), fitting), 'pool-change-too-large');
    for (const after of [
      specOf(large),
      specOf({ 'host-sessions': '400' }),
      specOf(large, { max_connections: '600' }),
    ])
      assert.equal(await refusal(sourcesOf(facts), after), 'pool-change-too-large');
    assert.equal(
      await refusal(sourcesOf(facts), specOf(large, { max_connections: '600' }), specOf(), true),
      undefined,
    );
    assert.equal(
      await refusal(sourcesOf(facts), specOf(fitting.pools, { max_connections: '300' }), fitting),
      'pool-change-too-large',
    );
  });

  it('needs the primary only if it makes the limits larger', async () => {
    const sources = sourcesOf(await cluster(), { slots: () => Promise.reject(new Error('down')) });
    assert.equal(
      await refusal(sources, specOf({ 'pool-size': '200' }), specOf({ 'pool-size': '300' })),
      undefined,
    );
    assert.equal(await refusal(sources, specOf({ 'role.a.pool-size': '10' })), undefined);
    assert.equal(await refusal(sources, specOf({ 'pool-size': '30' })), 'pool-change-unchecked');
  });

  it('is refused if a host could not follow it, but can always be taken back', async () => {
    for (const [pools, values] of [
      [undefined, { 'pool-size': '5' }],
      [{ ...setup, lacks: ['spec'] }, { 'pool-size': '5' }],
      [{ ...setup, lacks: ['role-sizes'] }, { 'role.a.pool-size': '5' }],
      [{ ...setup, lacks: ['tls'] }, { 'client-tls': 'require' }],
    ] as const) {
      const sources = sourcesOf(await cluster({ pools }));
      assert.equal(await refusal(sources, specOf(values)), 'pool-change-hindered');
      assert.equal(await refusal(sources, specOf(), specOf(values)), undefined);
      assertFound(poolFindings(await cluster({ pools }, values)), ['pools-hindered', ['app1']]);
    }
  });

  it('demands TLS only if no client is connected without it', async () => {
    const [facts, tls] = [await cluster(), specOf({ 'client-tls': 'require' })];
    const plain = sourcesOf(facts, { plainClients: () => Promise.resolve(['app from ::1']) });
    assert.equal(await refusal(plain, tls), 'pool-change-locks-out');
    assert.equal(await refusal(sourcesOf(facts), tls), undefined);
  });

  it('pools no database whose roles keep state', async () => {
    const facts = await cluster({ pools: { ...setup, hasModes: true } });
    const keeping = (database: string): PoolSources =>
      sourcesOf(facts, { keepState: () => Promise.resolve([{ role: 'a', database }]) });
    const [one, all] = [
      specOf({ 'database.shop.pool-mode': 'transaction' }),
      specOf({ 'pool-mode': 'transaction' }),
    ];
    assert.equal(await refusal(keeping('shop'), one), 'pool-change-drops-state');
    assert.equal(await refusal(keeping('blog'), one), undefined);
    assert.equal(await refusal(keeping('blog'), all), 'pool-change-drops-state');
    assert.equal(await refusal(keeping('shop'), all, one), undefined);
  });

  it('is reported by host: applied, down or failed', async () => {
    const values = { 'pool-size': '5' };
    for (const pools of [{ ...setup, error: 'disk full' }, setup, undefined]) {
      const { proxies } = sourcesOf(await cluster({ pools }, values), {}, ['pg01', 'app2']);
      const { applied, down, failed } = await untilPoolsApplied(specOf(values), proxies, never);
      assert.deepEqual(
        [applied, down, failed.map(({ host }) => host)],
        [['pg01', 'pg02', 'pg03'], ['app2'], ['app1']],
      );
    }
  });
});

describe('the findings about full pools and templates', () => {
  const full: FullPool = {
    endpoint: 'pooled',
    database: 'app',
    user: 'app',
    servers: 20,
    clientsWaiting: 80,
    allServers: 20,
    allWaiting: 80,
  };
  const strained = (pool: Partial<FullPool>, saturated: readonly string[] = []): Partial<ProxyState> => ({
    strain: { full: [{ ...full, ...pool }], saturated },
  });

  it('advise the largest values that pgcm config accepts', async () => {
    for (const [pool, values, command] of [
      [{}, undefined, 'database.app.pool-size=80'],
      [{ clientsWaiting: 5, allWaiting: 5 }, undefined, 'database.app.pool-size=30'],
      [{ database: "a'b c" }, undefined, 'role.app.pool-size=80'],
      [
        {},
        { 'role.app.pool-size': '20', 'host-connections': '40' },
        'role.app.pool-size=80 host-connections=100',
      ],
      [{ servers: 4, clientsWaiting: 4, allServers: 40, allWaiting: 40 }, undefined, 'host-connections=90'],
      [
        { servers: 80, allServers: 80 },
        { 'pool-size': '80' },
        'database.app.pool-size=120 max_connections=650 --restart',
      ],
    ] as const)
      assertFound(poolWaitFindings(await cluster(strained(pool), values)), [
        'pool-stays-full',
        ['app1'],
        { command: `pgcm config set ${command}` },
      ]);
  });

  it('do not advise a larger pool where that cannot help', async () => {
    assertFound(poolWaitFindings(await cluster(strained({ servers: 5, allServers: 5 }))));
    assertFound(poolWaitFindings(await cluster(strained({}), undefined, { ...slots, used: 480 })));
    const saturated = await cluster(strained({}, ['pooled']));
    assertFound(
      [...poolWaitFindings(saturated), ...poolFindings(saturated)],
      ['bouncer-uses-processor', ['app1']],
    );
  });

  it('make a full session endpoint a problem with a command', async () => {
    const found = fullEndpointFindings(
      await cluster({ endpoints: [{ name: 'session', error: '', fullAt: 50 }] }),
    );
    assertFound(found, ['endpoint-at-limit', ['app1'], { command: 'pgcm config set host-sessions=100' }]);
    assert.notEqual(found[0]?.weight, 'notice');
  });

  it('name the hosts whose template differs, but not during a change', async () => {
    const other = [
      ...template.slice(0, 2),
      { name: '[databases]', value: 'b' },
      { name: 'client_tls_sslmode', value: 'require' },
    ];
    assertFound(
      poolFindings(await cluster({ pools: { ...setup, template: other } })),
      [
        'template-section-differs',
        [],
        {
          groups: [
            ['b', ['app1']],
            ['a', ['pg01', 'pg02', 'pg03']],
          ],
        },
      ],
      ['template-setting-differs', [], { option: 'client-tls' }],
    );
    assertFound(poolFindings(await cluster({ pools: { lacks: [], template: other } })));
  });
});

describe('a pool for a name that does not exist', () => {
  const names = { database: ['blog', 'postgres', 'shop', 'shops', 'wiki'], role: ['shop_app'] };
  const refusal = async (after: Values, before?: Values, more: Partial<PoolChange> = {}) =>
    whyNotPools(
      { before: specOf(before), after: specOf(after), restarts: false, ...more },
      sourcesOf(await cluster(), { names: () => Promise.resolve(names) }),
      never,
    );

  it('is refused, with the closest names', async () => {
    const why = await refusal({ 'database.shop.pool-size': '5', 'database.shpo.pool-size': '5' });
    assert.deepEqual(
      [why?.code, why?.values],
      ['pool-change-lacks-name', { kind: 'database', name: 'shpo', closest: ['shop', 'shops', 'blog'] }],
    );
    assert.equal((await refusal({ 'role.shop.pool-mode': 'statement' }))?.code, 'pool-change-lacks-name');
  });

  it('cannot be changed, but can stay, or be removed', async () => {
    const size = { 'database.old.pool-size': '5' };
    const both = { ...size, 'database.old.pool-mode': 'statement' };
    assert.equal((await refusal({ 'database.old.pool-size': '6' }, size))?.code, 'pool-change-lacks-name');
    assert.equal(await refusal({ ...size, 'role.shop_app.pool-size': '5' }, size), undefined);
    assert.equal(await refusal(size, both), undefined);
    assert.equal(await refusal({}, both), undefined);
  });

  it('passes for a command that creates the name', async () => {
    assert.equal(await refusal({ 'database.new.pool-size': '5' }, {}, { allowsAnyName: true }), undefined);
  });
});
