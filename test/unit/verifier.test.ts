import assert from 'node:assert/strict';
import { it } from 'node:test';
import { verifier } from '../../src/domain/backup/backup-schedule.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';

const verifying = { job: { kind: 'verify', step: 'checking the data', percent: 50 } } as const;

/** pg01 is the primary. */
function chosen(synchronous: readonly string[], changes: Record<string, Partial<MemberReport>> = {}): string {
  const reports = ['pg01', 'pg02', 'pg03'].map((name): MemberReport => ({
    ...{ name, state: name === 'pg01' ? 'primary' : 'standby', streams: name !== 'pg01', build: 'new' },
    ...{ primaryOf: 0, record: 1, position: 0n, asks: 0, answers: 0, doing: '' },
    ...changes[name],
  }));
  const entitled = new Map(['pg01', ...synchronous].map((name) => [name, 0n]));
  return verifier({ reports }, { primary: 'pg01', entitled });
}

it('a verification prefers the standby for which no commit waits', () => {
  assert.equal(chosen(['pg03']), 'pg02');
  assert.equal(chosen(['pg02']), 'pg03');
  assert.equal(chosen(['pg02', 'pg03']), 'pg03');
});

it('it spares a standby that does not stream, and uses the primary only without any standby', () => {
  assert.equal(chosen(['pg03'], { pg02: { streams: false } }), 'pg03');
  assert.equal(chosen([], { pg02: { state: 'stopped' }, pg03: { state: 'stopped' } }), 'pg01');
});

it('a running verification stays where it is when its standby becomes synchronous', () => {
  assert.equal(chosen(['pg02'], { pg02: verifying }), 'pg02');
  assert.equal(chosen(['pg03'], { pg02: verifying, pg03: verifying }), 'pg03');
});

it('beside an earlier release, which takes the last name, somebody still verifies', () => {
  assert.equal(chosen(['pg03'], { pg02: { build: 'old' } }), 'pg03');
});
