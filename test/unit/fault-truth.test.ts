import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import { contradictions } from '../faults/truth.js';

function report(status: number, failed: readonly string[] = []): SwitchoverReport {
  const steps = ['check', 'pause'].map((name) => ({
    name,
    ms: 1,
    error: failed.includes(name) ? 'why' : '',
  }));
  const rest = { host: 'h', pid: 1, startedAt: '', elapsed: 1, from: undefined, to: undefined, findings: [] };
  const told = { outcome: 'x', message: 'so it is', forced: false, pause: 0, longestWait: 0 };
  return { id: 'i', status, steps, ...told, ...rest };
}

describe('the result of a switchover (exit status, log, and report in etcd)', () => {
  it('is consistent if exit status, log and report agree', () => {
    assert.deepEqual(contradictions(0, 0, report(0), true), []);
    assert.deepEqual(contradictions(4, 4, report(4, ['pause']), true), []);
    assert.deepEqual(contradictions(3, 3, undefined, true), []);
    assert.deepEqual(contradictions('killed', undefined, undefined, true), []);
  });

  const wrong: readonly [string, ReturnType<typeof contradictions>, RegExp][] = [
    [
      'the log shows the wrong exit status',
      contradictions(4, 0, report(4, ['pause']), true),
      /log contains status 0/,
    ],
    [
      'the report shows the wrong exit status',
      contradictions(4, 4, report(0), true),
      /report contains status 0/,
    ],
    ['the report is missing', contradictions(4, 4, undefined, true), /left no report/],
    [
      'the switchover succeeded, but a step failed',
      contradictions(0, 0, report(0, ['check']), true),
      /failed steps: check/,
    ],
    ['the switchover failed, but no step failed', contradictions(6, 6, report(6), true), /no failed step/],
    [
      'a killed switchover has left a report',
      contradictions('killed', undefined, report(0), true),
      /in etcd/,
    ],
  ];
  for (const [what, found, expected] of wrong) {
    it(`is inconsistent: ${what}`, () => assert.match(found.join('; '), expected));
  }

  it('is consistent without a report if pgcm failover could not write the report', () => {
    assert.deepEqual(contradictions(6, 6, undefined, false), []);
  });
});
