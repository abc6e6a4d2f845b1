import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { poolerFigures, readPgbench, type PoolerRun } from '../../bench/pooler/pooler-figures.js';

describe("the figures of the pooler's benchmark", () => {
  it('compare each run with the direct run of its own round and workload', () => {
    const round = (workload: string, number: number, direct: number, pooled: number): PoolerRun[] => [
      { workload, round: number, way: 'pooled', tps: pooled, cpu: 80, primaryCpu: 200 },
      { workload, round: number, way: 'no-reset', tps: pooled, cpu: 60, primaryCpu: 100 },
      { workload, round: number, way: 'session', tps: pooled, cpu: 70, primaryCpu: 100 },
      { workload, round: number, way: 'direct', tps: direct, cpu: 0, primaryCpu: 100 },
    ];
    const figures = poolerFigures([
      ...round('read', 1, 1_000, 700),
      ...round('read', 2, 100, 80),
      ...round('read', 3, 500, 300),
      ...round('write', 1, 10, 9),
    ]).filter(({ way }) => way === 'pooled');
    assert.deepEqual(
      figures.map(({ workload, percent_of_direct: { median, min, max } }) => [workload, median, min, max]),
      [
        ['read', 70, 60, 80],
        ['write', 90, 90, 90],
      ],
    );
  });

  it("come from pgbench's summary, which must have transactions", () => {
    const summary = (count: number): string =>
      `number of transactions actually processed: ${count}\ntps = ${count / 4} (without initial connection time)\n`;
    assert.deepEqual(readPgbench(summary(10)), { transactions: 10, tps: 2.5 });
    assert.throws(() => readPgbench(summary(0)), /no transactions/);
  });
});
