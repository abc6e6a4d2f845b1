import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import {
  compareBuilds,
  poolerFigures,
  readPgbench,
  type PoolerRun,
} from '../../bench/pooler/pooler-figures.js';

describe("the figures of the pooler's benchmark", () => {
  it('compare each run with the direct run of its own round and workload', () => {
    const round = (workload: string, number: number, direct: number, pooled: number): PoolerRun[] => [
      { workload, round: number, way: 'pooled', tps: pooled, cpu: 80, relayCpu: 0, primaryCpu: 200 },
      { workload, round: number, way: 'session', tps: pooled, cpu: 70, relayCpu: 50, primaryCpu: 100 },
      { workload, round: number, way: 'direct', tps: direct, cpu: 0, relayCpu: 0, primaryCpu: 100 },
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

  it('compare two builds, although the machine was half as fast for one of them', () => {
    const build = (...runs: readonly (readonly [PoolerRun['way'], number, number])[]): PoolerRun[] =>
      runs.map(([way, tps, primaryCpu]) => ({
        workload: 'read',
        round: 1,
        way,
        tps,
        primaryCpu,
        cpu: 0,
        relayCpu: 0,
      }));
    const own = build(['direct', 500, 200], ['session', 300, 330], ['pooled', 150, 600]);
    const other = build(['direct', 1_000, 100], ['session', 800, 150], ['pooled', 200, 500]);
    assert.deepEqual(compareBuilds(poolerFigures(own), poolerFigures(other)), [
      { workload: 'read', way: 'session', tps_to_pooled: 3, primary_cpu_to_session: 1.1 },
      { workload: 'read', way: 'pooled', tps_to_pooled: 1.5, primary_cpu_to_session: 2 },
    ]);
  });

  it("come from pgbench's seconds after the first, which must have transactions", () => {
    const output = (...rates: readonly number[]): string =>
      `number of transactions actually processed: ${rates.reduce((sum, rate) => sum + rate)}\n` +
      rates
        .map((rate, at) => `progress: ${at + 1}.0 s, ${rate}.0 tps, lat 1.000 ms stddev 0.100, 0 failed\n`)
        .join('');
    assert.deepEqual(readPgbench(output(1, 4, 5)), { transactions: 10, tps: 4.5 });
    assert.throws(() => readPgbench(output(3, 0)), /no transactions/);
  });
});
