import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parse } from 'smol-toml';
import { clusterSpec } from '../../src/adapters/etcd/stores/operations/operation-records.js';
import { assignment, withSetting } from '../../src/cli/operations/spec-edits.js';
import { specFrom, specText } from '../../src/cli/operations/spec-text.js';
import { describeChanges, hasRemovals } from '../../src/domain/operations/spec-changes.js';
import {
  hostConnections,
  keepingPools,
  poolRulesOf,
  poolSizeOf,
  withPoolSize,
} from '../../src/domain/operations/spec-pools.js';
import { mistakesIn } from '../../src/domain/operations/spec-rules.js';
import { EMPTY_SPEC, type Spec } from '../../src/domain/operations/spec.js';

const typed = (...words: readonly string[]): Spec =>
  words.reduce((spec, word) => withSetting(spec, '', ...assignment(word)), EMPTY_SPEC);

describe('the pools in the spec', () => {
  it('keep the name of a database or a role, also through the editor and etcd', () => {
    for (const name of ['shop', 'Shop', 'a.b', 'a-b', '__proto__', 'x.pool-size', '1']) {
      const spec = typed(`database.${name}.pool-size=30`, `role.${name}.pool-mode=statement`, 'pool-size=5');
      assert.equal(poolSizeOf(spec, name), 30);
      assert.equal(poolSizeOf(spec, 'other'), 5);
      assert.deepEqual(poolRulesOf(spec.pools).role.get(name), { mode: 'statement' });
      assert.deepEqual(specFrom(parse(specText(spec, [])), EMPTY_SPEC).pools, spec.pools);
      assert.deepEqual(clusterSpec.parse(Buffer.from(clusterSpec.stored(spec)), 'spec').pools, spec.pools);
      assert.deepEqual(spec.settings, {});
    }
  });

  it('may be tables in a manifest', () => {
    const spec = specFrom(parse('client-tls = "require"\n[database.Shop]\npool-size = 40'), EMPTY_SPEC);
    assert.deepEqual(spec.pools, { 'client-tls': 'require', 'database.Shop.pool-size': '40' });
    assert.throws(() => specFrom(parse('[database.shop]\nsize = 40'), EMPTY_SPEC), { code: 'usage' });
  });

  it('show as changes, and go away without a trace', () => {
    const spec = withPoolSize(EMPTY_SPEC, 'shop', 40);
    assert.deepEqual(describeChanges(EMPTY_SPEC, spec), ['database.shop.pool-size: not set -> 40']);
    assert.ok(hasRemovals(spec, EMPTY_SPEC));
    const removed = withSetting(spec, '', ...assignment('database.shop.pool-size'));
    assert.deepEqual(removed, EMPTY_SPEC);
    const before = { key: 'spec', value: Buffer.from(clusterSpec.stored(spec)) };
    assert.doesNotMatch(clusterSpec.stored(removed, before), /pool/);
  });

  it('outlast the proposal of a command that does not know them', () => {
    const stored = typed('client-tls=require');
    assert.deepEqual(keepingPools(typed('jit=off'), stored), typed('jit=off', 'client-tls=require'));
    assert.deepEqual(keepingPools({ ...EMPTY_SPEC, pools: {} }, stored), EMPTY_SPEC);
  });

  it('refuse wrong values and names', () => {
    const wrong = [
      ...['pool-size=0', 'pool-size=010', 'pool-size=2.5', 'pool-size=', 'host-sessions=1', 'client-tls=on'],
      ...['role.a.pool-mode=session', 'pool-mode=statement', 'database.a.pool_size=5', 'pool-sise=5'],
      ...['database..pool-size=5', 'database.*.pool-size=5', 'database.a\nb.pool-size=5'],
      ...['database.pgbouncer.pool-size=5', 'role.pgcm_proxy.pool-size=5', 'Database.Shop.pool-size=5'],
      ...['a=b', 'a b', '"a"', 'ö', 'a'.repeat(64)].map((name) => `role.${name}.pool-size=5`),
    ];
    for (const word of wrong) assert.throws(() => typed(word), { code: 'usage' }, word);
    assert.throws(() => withSetting(EMPTY_SPEC, 'pg01', 'pool-size', '5'), { code: 'usage' });
    assert.equal(mistakesIn(withPoolSize(EMPTY_SPEC, 'shop', -1), []).length, 1);
    assert.equal(mistakesIn(typed('host-connections=30', 'role.a.pool-size=30'), []).length, 1);
    assert.deepEqual(mistakesIn(typed('host-connections=31', 'role.a.pool-size=30'), []), []);
  });

  it("raise a host's limit above the largest pool, unless it is set or there is none", () => {
    const large = poolRulesOf({ 'database.shop.pool-size': '100' });
    assert.deepEqual(
      [40, 200, 0].map((own) => hostConnections(large, own)),
      [120, 200, 0],
    );
    assert.equal(hostConnections(poolRulesOf(), 10), 10);
    assert.equal(hostConnections({ ...large, connections: 101 }), 101);
  });
});
