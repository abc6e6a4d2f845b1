import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { HoldState } from '../../src/domain/routing/hold.js';
import { proxyMetrics } from '../../src/proxy/metrics.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { Tally } from '../../src/util/tally.js';

/**
 * During a hold, the proxy makes its clients wait because it cannot find a primary. A hold has one of three outcomes:
 * - `route`: there is a new primary.
 * - `recovered`: the old primary is back.
 * - `over`: `--hold-timeout` has expired.
 */
describe('the metrics of a hold', () => {
  const state = new Latest<HoldState>({ kind: 'none' });
  const counts = new Tally(['route', 'recovered', 'over']);
  // `proxy` can be empty, because this test reads only the hold metrics.
  const metrics = proxyMetrics({ proxy: {} as never, hold: { state, counts }, outputs: [] });
  const valueOf = (name: string): number | undefined =>
    metrics.find((metric) => metric.name === name)?.read()[0]?.value;

  for (const [kind, active, over] of [
    ['none', 0, 0],
    ['held', 1, 0],
    ['over', 0, 1],
  ] as const) {
    it(`in the state "${kind}", pgcm_hold_active is ${active} and pgcm_hold_over is ${over}`, () => {
      state.set(kind === 'none' ? { kind } : { kind, since: performance.now() - 2_000, why: 'refused' });
      assert.deepEqual([valueOf('pgcm_hold_active'), valueOf('pgcm_hold_over')], [active, over]);
      const age = valueOf('pgcm_hold_age_seconds');
      assert.ok(
        kind === 'none' ? age === undefined : age !== undefined && age >= 2,
        `pgcm_hold_age_seconds is ${age} in the state "${kind}"`,
      );
    });
  }

  it('counts holds by how they ended', () => {
    counts.add('over');
    const samples = metrics.find(({ name }) => name === 'pgcm_holds_total')?.read();
    assert.deepEqual(
      samples?.map(({ labels, value }) => [labels?.['outcome'], value]),
      [
        ['route', 0],
        ['recovered', 0],
        ['over', 1],
      ],
    );
  });
});
