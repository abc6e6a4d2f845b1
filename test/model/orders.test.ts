import assert from 'node:assert/strict';
import { test } from 'node:test';
import { decide, decisions, type View } from '../../src/member/decide/decide.js';
import { arenas, runArena } from './arenas.js';
import { ORDERS } from './native.js';
import { storyLines } from './story.js';

test('no order costs a commit, or leaves the cluster without a primary', () => {
  const run = runArena(arenas['native-orders'], []);
  assert.equal(run.exploration.finding.kind, 'nothing', storyLines(run).join('\n'));
  assert.ok(run.exploration.complete);
});

test('a rebuild that does not first leave the record can cost a commit', () => {
  const arena = arenas['native-orders'];
  const ordered = runArena(arena, ['15'], decisions);
  assert.notEqual(ordered.exploration.finding.kind, 'nothing');
});

test('an order replaces only waiting, or the start of a member that gets new data', () => {
  const choices = {
    ...{ maintenance: [false, true], record: ['good', 'unreadable', 'missing', 'untrusted'] },
    local: [
      'empty',
      'vanished',
      'foreign',
      'unfinished',
      'remains',
      'stopped',
      'starting',
      'standby',
      'primary',
    ],
    ...{ primary: ['works', 'lost', 'unknown'], stream: ['fits', 'elsewhere', 'differs'] },
    ...{ isPromotable: [false, true], isClaimed: [false, true], isRequested: [false, true] },
    ...{ isConfirmed: [false, true], isHandingOver: [false, true] },
  };
  const views = Object.entries(choices).reduce<object[]>(
    (all, [name, values]) => all.flatMap((view) => values.map((value) => ({ ...view, [name]: value }))),
    [{ isCutOff: false, needsRestart: false }],
  ) as View[];
  const replaced = new Set(
    views.flatMap((view) =>
      ORDERS.filter((order) => decide({ ...view, order }) !== decide(view)).map(
        (order) => `${order}: ${decide(view).name}`,
      ),
    ),
  );
  assert.deepEqual([...replaced].sort(), [
    ...['rebuild: no-data', 'rebuild: standby', 'rebuild: starting', 'rebuild: stopped'],
    ...['restart-primary: primary', 'restart: standby', 'restart: starting'],
  ]);
});
