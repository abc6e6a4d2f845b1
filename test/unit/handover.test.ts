import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { Handover, type HandoverOptions } from '../../src/member/act/handover.js';
import { FakeLog } from '../fakes/log.js';

const never = new AbortController().signal;

function primary(shared: object = {}): Handover {
  const trusted = { primary: 'pg01', timeline: 3, entitled: new Set(['pg01', 'pg02']) };
  return new Handover({
    member: 'pg01',
    shared: { trusted, isClaimed: false, ...shared },
    postgres: { drain: () => Promise.resolve() },
    coordination: { requestMove: (_move: unknown, _signal: unknown, drained: Promise<void>) => drained },
    onDue: () => undefined,
    log: new FakeLog(),
  } as unknown as HandoverOptions);
}

describe('the primary in a planned switchover', () => {
  it('shuts down for its own request', async () => {
    const handover = primary();
    await handover.request('pg02', 'a', 1_000, never);
    assert.equal(handover.due?.to, 'pg02');
  });

  it('keeps running if it is the target itself', async () => {
    const handover = primary();
    await handover.request('pg01', 'a', 1_000, never);
    assert.equal(handover.due, undefined);
  });
});
