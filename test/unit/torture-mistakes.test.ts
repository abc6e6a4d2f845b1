import assert from 'node:assert/strict';
import { test } from 'node:test';
import {
  mistakeKinds,
  MistakeSchedule,
  mistakesEndMs,
  type MistakeKind,
  type PlannedMistake,
} from '../torture/mistake-schedule.js';
import { neededFiles } from '../torture/needed-files.js';
import { parseOptions } from '../torture/options.js';

function planned(
  seed: number,
  storms: number,
  kinds: readonly MistakeKind[] = mistakeKinds,
): readonly PlannedMistake[] {
  const schedule = new MistakeSchedule(seed, kinds);
  return Array.from({ length: storms }, () => schedule.next()).flat();
}

function mistakesWith(...argv: string[]): readonly MistakeKind[] {
  const options = parseOptions(argv);
  assert.ok(typeof options === 'object' && !('soak' in options));
  return options.mistakes;
}

test('the same seed always plans the same mistakes', () => {
  assert.deepEqual(planned(7, 5), planned(7, 5));
  assert.notDeepEqual(planned(7, 5), planned(8, 5));
});

test('three storms have every kind of mistake that does not belong to the start of the run', () => {
  for (let seed = 1; seed <= 50; seed++) {
    const kinds = new Set<MistakeKind>(planned(seed, 3).map(({ kind }) => kind));
    assert.deepEqual(
      mistakeKinds.filter((kind) => !kinds.has(kind)),
      ['archive', 'own setting'],
    );
  }
});

test('mistakes end with their storm, and settings are reset only on a healthy cluster', () => {
  const all = planned(1, 200);
  assert.ok(all.some(({ at }) => typeof at === 'number'));
  for (const { kind, at, lasts } of all) {
    assert.ok((typeof at === 'number' ? at : 0) + lasts <= mistakesEndMs, kind);
    if (kind.startsWith('reset')) assert.equal(at, 'before');
  }
});

test('if only one kind is selected, every storm has it', () => {
  assert.deepEqual(
    planned(1, 3, ['typo']).map(({ kind }) => kind),
    ['typo', 'typo', 'typo'],
  );
  assert.deepEqual(planned(1, 3, []), []);
});

test('--mistakes selects the kinds, and by default a run has all that make sense', () => {
  assert.deepEqual(mistakesWith(), mistakeKinds);
  assert.deepEqual(mistakesWith('--mistakes', 'none'), []);
  assert.deepEqual(mistakesWith('--mistakes', 'reset all, typo'), ['typo', 'reset all']);
  assert.deepEqual(mistakesWith('--agent', 'stock'), []);
  assert.deepEqual(mistakesWith('--plant', 'trimmed-wal'), []);
  assert.deepEqual(mistakesWith('--plant', 'archive-gap'), ['archive']);
  assert.throws(() => mistakesWith('--mistakes', 'typos'), /'typos' is not all, none, or one of archive, /);
  assert.throws(() => mistakesWith('--mistakes', 'typo', '--agent', 'stock'), /needs --agent pgcm/);
});

test('a restore needs the WAL files of each timeline up to its fork, and a history file for every number', () => {
  const history =
    '1\t0/1BB8638\tno recovery target specified\n\n2\t0/FF030918\treason\n\n3\t1/1000000\treason\n';
  assert.deepEqual(neededFiles('0000000200000000000000FE', '000000050000000100000002', history), [
    ...['00000003.history', '00000004.history', '00000005.history'],
    ...['0000000200000000000000FE', '0000000300000000000000FF', '000000030000000100000000'],
    ...['000000050000000100000001', '000000050000000100000002'],
  ]);
  assert.deepEqual(neededFiles('000000010000000000000002', '000000010000000000000002', ''), [
    '000000010000000000000002',
  ]);
});
