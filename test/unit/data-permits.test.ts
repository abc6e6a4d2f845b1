import assert from 'node:assert/strict';
import { it } from 'node:test';
import { mayDropEarly, mayCreateData } from '../../src/domain/permits/old-data.js';
import { mayDropKept, mayDiscardLost, mustKeep } from '../../src/domain/permits/kept-data.js';
import { mayReplace } from '../support/permits.js';
import { operationOf, storedOperation } from '../support/operations.js';
import { decodeOperation } from '../../src/adapters/etcd/stores/operations/operation-format.js';

it('old data goes early only if it is spoilt, in a backup, or given up with a readable primary', () => {
  const marks = [undefined, 'create', 'rewind', 'copy', 'refused rewind', 'of a later release'];
  assert.deepEqual(
    marks.filter((unfinished) => mayDropEarly(mayReplace, { kind: 'marked', unfinished })),
    ['create', 'rewind', 'copy'],
  );
  assert.deepEqual(
    [4n, 5n, 6n].filter((backupEnd) => mayDropEarly(mayReplace, { kind: 'behind', end: 5n, backupEnd })),
    [6n],
  );
  assert.deepEqual(
    [false, true].filter((isPrimaryRead) => mayDropEarly(mayReplace, { kind: 'discarded', isPrimaryRead })),
    [true],
  );
});

it('a new cluster replaces nothing but its own first attempt', () => {
  assert.ok(mayCreateData(true, undefined) && mayCreateData(false, 'create'));
  assert.equal(mayCreateData(false, undefined) ?? mayCreateData(false, 'copy'), undefined);
});

it('the primary from before a restore keeps its data, unless that is known to be newer', () => {
  const keeps = (change: object): boolean =>
    mustKeep(
      { id: 'a', at: '', keeper: 'pg02', before: 3 },
      { member: 'pg02', isKept: false, isEmpty: false, timeline: 3, ...change },
    );
  assert.ok([{}, { timeline: 2 }, { timeline: undefined }].every(keeps));
  assert.ok(![{ timeline: 4 }, { member: 'pg01' }, { isKept: true }, { isEmpty: true }].some(keeps));
});

it('kept data goes only by the command that gives it up', () => {
  assert.equal(mayDropKept('upgrade', operationOf('upgrade', { flags: ['finish'] }))?.scope, 'upgrade');
  assert.equal(mayDropKept('restore', operationOf('upgrade', { flags: ['finish'] })), undefined);
  for (const flags of [[], ['finish'], ['discard', 'dry-run'], ['discard', 'dryrun']])
    assert.equal(mayDropKept('restore', decodeOperation(storedOperation('restore', { flags }))), undefined);
});

it('a refresh gives up the old data of a clone only in its last phase', () => {
  const refresh = (phase: 'swap' | 'discard', ...flags: string[]) =>
    operationOf('restore', { phase, flags: ['refresh', ...flags] });
  assert.equal(mayDropKept('restore', refresh('discard'))?.scope, 'restore');
  assert.equal(mayDropKept('upgrade', refresh('discard')), undefined);
  for (const operation of [refresh('swap'), refresh('discard', 'dry-run')])
    assert.equal(mayDropKept('restore', operation), undefined);
});

it('a lost host needs consent, unless it surely has no commit of its own', () => {
  const none = { name: 'pg02', count: 0, first: undefined, last: undefined, doubt: '' };
  assert.equal(mayDiscardLost(none, false)?.ground, 'exists-elsewhere');
  for (const found of [undefined, { ...none, count: 1 }, { ...none, doubt: 'WAL is missing' }])
    assert.deepEqual(
      [mayDiscardLost(found, false), mayDiscardLost(found, true)?.ground],
      [undefined, 'given-up'],
    );
});
