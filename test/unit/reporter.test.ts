import assert from 'node:assert/strict';
import { it } from 'node:test';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import { Reporter, type ReporterOptions } from '../../src/member/duties/reporter.js';
import { operationOf } from '../support/operations.js';

it('after a restore, a standby counts as streaming only on the new timeline', () => {
  const reported: boolean[] = [];
  const reporter = new Reporter({
    member: 'b',
    shared: {
      trusted: { primary: 'a', timeline: 9 },
      coordination: { operations: [operationOf('restore', { phase: 'follow' })] },
      report: () => undefined,
    },
    opinion: {},
    disk: {},
    readers: {},
    serving: () => ({}),
    registration: { set: ({ streams }: MemberReport) => reported.push(streams) },
  } as unknown as ReporterOptions);
  for (const received of [4, 9])
    reporter.report(
      { state: 'standby', timeline: 0, streams: true, received, position: 0n, isKnown: true },
      '',
    );
  assert.deepEqual(reported, [false, true]);
});
