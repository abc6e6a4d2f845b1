import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { PgcmError } from '../../src/domain/errors.js';
import type { Move, Pausing } from '../../src/operations/switchover/context.js';
import { outcomeOf } from '../../src/operations/switchover/outcome.js';
import type { PipelineResult } from '../../src/operations/switchover/pipeline.js';
import { asNotice, weighed } from '../../src/domain/checks/finding.js';
import { uncoded } from '../../src/domain/problems/problem.js';

const address = parseAddress('10.77.0.12');
const target = { name: 'pg02', address };
const route = { address, revision: 9n };
const pausing: Pausing = {
  earlier: [],
  since: 0,
  from: { address: parseAddress('10.77.0.11'), revision: 1n },
  byRpc: [],
  proxies: new Set(),
  until: undefined,
};
const left = [{ name: 'rejoin', error: new PgcmError('refused', 'it has diverged; run: pg_rewind') }];
const failure = (step: string, code: 'refused' | 'timed-out' | 'lock-held' = 'timed-out') => ({
  step,
  refuses: step === 'check' || step === 'lock',
  error: new PgcmError(code, 'why'),
});
const moves = {
  no: { kind: 'not-begun' },
  half: { kind: 'accepted', target },
  done: { kind: 'done', target, route },
} as const satisfies Readonly<Record<string, Move>>;
const interrupt = { name: 'SIGTERM', status: 143 };

interface Case {
  readonly what: string;
  readonly result: Partial<PipelineResult>;
  readonly move: Move;
  readonly paused?: boolean;
  readonly writable?: string;
  readonly interrupted?: boolean;
  readonly status: number;
  readonly code: string;
}

const cases: readonly Case[] = [
  { what: 'the switchover succeeded', result: {}, move: moves.done, status: 0, code: 'switchover-done' },
  {
    what: 'pgcm received a signal, but the switchover still succeeded',
    result: {},
    move: moves.done,
    interrupted: true,
    status: 0,
    code: 'switchover-done',
  },
  {
    what: 'the primary was moved, but the clean-up failed',
    result: { cleanupFailures: left },
    move: moves.done,
    status: 6,
    code: 'switchover-done-unclean',
  },
  {
    what: 'the switchover was refused in the step "check"',
    result: { failure: failure('check', 'refused') },
    move: moves.no,
    status: 3,
    code: 'switchover-refused',
  },
  {
    what: 'another switchover holds the failover lock',
    result: { failure: failure('lock', 'lock-held') },
    move: moves.no,
    status: 3,
    code: 'switchover-refused',
  },
  {
    what: 'etcd does not answer',
    result: { failure: failure('lock') },
    move: moves.no,
    status: 4,
    code: 'switchover-undone',
  },
  {
    what: 'the pause request was refused before any client had to wait',
    result: { failure: failure('pause', 'refused') },
    move: moves.no,
    status: 4,
    code: 'switchover-undone',
  },
  {
    what: 'the pause failed after it had begun',
    result: { failure: failure('pause') },
    move: moves.no,
    paused: true,
    status: 4,
    code: 'switchover-undone',
  },
  {
    what: 'a signal interrupted the switchover before the move',
    result: { failure: failure('pause') },
    move: moves.no,
    interrupted: true,
    status: 143,
    code: 'switchover-interrupted',
  },
  {
    what: 'the switchover was rolled back, but the clean-up failed',
    result: { failure: failure('pause'), cleanupFailures: left },
    move: moves.no,
    paused: true,
    status: 6,
    code: 'switchover-undone-unclean',
  },
  {
    what: 'the move was requested, but did not complete in time',
    result: { failure: failure('migrate') },
    move: moves.half,
    paused: true,
    writable: 'pg01',
    status: 5,
    code: 'switchover-in-doubt',
  },
  {
    what: 'the move did not complete in time, and no node is known to accept writes',
    result: { failure: failure('migrate') },
    move: moves.half,
    paused: true,
    status: 5,
    code: 'switchover-in-doubt',
  },
];

describe('the outcome and exit status of `pgcm failover`', () => {
  for (const [step, kind, paused, status] of [
    ['pause', 'blocker', false, 3],
    ['pause', 'blocker', true, 4],
    ['pause', 'sessions', false, 4],
    ['catch-up', 'blocker', false, 4],
  ] as const) {
    it(`exit status ${status}: "${step}" refuses after the finding "${kind}", and ${paused ? 'clients have' : 'nobody has'} waited`, () => {
      const findings = (['lag', kind] as const).map((one) => asNotice(weighed(uncoded(''), one)));
      const outcome = outcomeOf(
        { failure: failure(step, 'refused'), cleanupFailures: [], steps: [] },
        {
          move: moves.no,
          plan: undefined,
          writable: undefined,
          pausing: paused ? pausing : undefined,
          findings,
        },
        undefined,
      );
      assert.equal(outcome.status, status);
    });
  }

  for (const { what, result, move, paused, writable, interrupted, status, code } of cases) {
    it(`exit status ${status}: ${what}`, () => {
      const outcome = outcomeOf(
        { failure: undefined, cleanupFailures: [], steps: [], ...result },
        { move, plan: undefined, writable, pausing: paused ? pausing : undefined },
        interrupted ? interrupt : undefined,
      );
      assert.equal(outcome.status, status, outcome.message);
      assert.equal(outcome.code, code);
    });
  }
});
