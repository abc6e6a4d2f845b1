import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { moveInRecord } from '../../src/adapters/etcd/stores/hosts/move-in-store.js';
import { duringMove } from '../../src/checks/during-move.js';
import { hasCode } from '../../src/domain/errors.js';
import {
  advanced,
  firstSpec,
  nextHosts,
  setSinceMove,
  stagesBack,
  dutyOfFollower,
  stagesIn,
  steererOf,
  steerers,
  turnedBack,
  withChanged,
  type MoveIn,
  type Steerer,
} from '../../src/domain/move/move-in.js';
import { EMPTY_SPEC, memberIn, withMember } from '../../src/domain/operations/spec.js';
import { ownRules } from '../../src/setup/takeover/own-lines.js';
import { judge } from '../../src/domain/checks/verdict.js';
import { type Finding } from '../../src/domain/checks/finding.js';
import { finding } from '../support/made-up-findings.js';

const names = ['a', 'b', 'c'];

/** `a` is the primary. */
const moveWith = (direction: MoveIn['direction'], ...states: readonly Steerer[]): MoveIn => ({
  direction,
  system: '7',
  primary: 'a',
  place: 'somewhere',
  syncStandbys: 1,
  needsStrict: false,
  members: names.map((name, at) => ({
    name,
    steerer: states[at] ?? 'former',
    isSetUp: false,
    priority: 50,
    readers: true,
  })),
});

/** Every record that any order of runs, kills, switchovers and turns can lead to. */
function reachable(): readonly MoveIn[] {
  const found = new Map<string, MoveIn>();
  const visit = (move: MoveIn): void => {
    if (found.has(JSON.stringify(move))) return;
    found.set(JSON.stringify(move), move);
    visit(turnedBack(move, undefined, names));
    for (const name of names) {
      if (steererOf(move, name) === 'pgcm' && steererOf(move, move.primary) === 'pgcm')
        visit(turnedBack(move, name, names));
      for (const direction of ['in', 'back'] as const) {
        for (const to of steerers) {
          let next = move;
          try {
            next = advanced(move, direction, name, to);
          } catch (error) {
            assert.ok(hasCode(error, 'refused'));
          }
          visit(next);
        }
      }
    }
  };
  visit(moveWith('in'));
  return [...found.values()];
}

const has = ({ members }: MoveIn, ...wanted: readonly Steerer[]): boolean =>
  members.some(({ steerer }) => wanted.includes(steerer));

describe('the record of a move', () => {
  const all = reachable();

  it('never lets both managers steer, whatever the hosts try in whichever order', () => {
    assert.ok(all.some(({ members }) => members.every(({ steerer }) => steerer === 'pgcm')));
    for (const move of all)
      assert.ok(!has(move, 'pgcm') || !has(move, 'former', 'between'), JSON.stringify(move));
  });

  it('lets no manager run a standby unless it runs the primary too', () => {
    for (const move of all) {
      if (has(move, 'pgcm')) assert.equal(steererOf(move, move.primary), 'pgcm', JSON.stringify(move));
      if (
        has(move, 'former', 'between') &&
        move.members.some(({ name, steerer }) => name !== move.primary && steerer !== 'nobody')
      )
        assert.equal(steererOf(move, move.primary), 'former', JSON.stringify(move));
    }
  });

  it('leads back from everywhere, if the administrator goes to the host that pgcm names', () => {
    const reaches: Record<string, readonly Steerer[]> = {
      release: ['nobody'],
      restore: [],
      return: ['between', 'former'],
    };
    for (const start of all) {
      let move = turnedBack(start, undefined, names);
      for (let runs = 0; nextHosts(move).length > 0; runs += 1) {
        assert.ok(runs < 5, JSON.stringify(start));
        const [name = ''] = nextHosts(move);
        for (const to of stagesBack(move, name).flatMap((stage) => reaches[stage] ?? []))
          move = advanced(move, 'back', name, to);
      }
      assert.ok(!has(move, 'between', 'nobody', 'pgcm'));
    }
  });

  it('names the standbys, then the primary, then the standbys', () => {
    assert.deepEqual(nextHosts(moveWith('in', 'former', 'nobody', 'between')), ['c']);
    const taken = moveWith('in', 'pgcm', 'nobody', 'pgcm');
    assert.deepEqual(nextHosts(taken), ['a']);
    assert.deepEqual(nextHosts(withChanged(taken, 'a', { isSetUp: true })), ['b', 'c']);
    assert.throws(() => advanced(moveWith('in'), 'in', 'a', 'between'), /First run pgcm move-in on b, c/);
    assert.throws(() => advanced(moveWith('back'), 'in', 'b', 'between'), /the way back has begun/);
  });

  it('plans only what is left', () => {
    assert.deepEqual(stagesIn(moveWith('in', 'between', 'nobody', 'nobody'), 'a'), [
      'release',
      'found',
      'finish',
    ]);
    assert.deepEqual(stagesIn(moveWith('in', 'pgcm', 'nobody', 'nobody'), 'b'), ['join', 'finish']);
    assert.deepEqual(stagesIn(withChanged(moveWith('in', 'pgcm'), 'a', { isSetUp: true }), 'a'), ['finish']);
    assert.deepEqual(stagesBack(moveWith('back', 'pgcm', 'pgcm', 'nobody'), 'a'), []);
    assert.deepEqual(stagesBack(moveWith('back', 'pgcm', 'pgcm', 'nobody'), 'b'), ['release']);
    // The files of a running manager stay untouched.
    assert.deepEqual(stagesBack(moveWith('back', 'between', 'nobody', 'nobody'), 'a'), ['return']);
  });

  it('does not wait for a host that has left, but for one that is still joining', () => {
    const move = moveWith('in', 'pgcm', 'pgcm', 'pgcm');
    assert.deepEqual(nextHosts(turnedBack(move, 'b', ['b', 'c'])), ['c']);
    // Without a native cluster, nobody can have left it.
    assert.deepEqual(nextHosts(turnedBack(move, undefined, [])), ['b', 'c']);
  });

  it('is stored as it is read', () => {
    const move = moveWith('back', 'pgcm', 'between', 'nobody');
    assert.deepEqual(moveInRecord.parse(Buffer.from(moveInRecord.stored(move)), 'a key'), move);
  });
});

describe('the spec and a move', () => {
  it('begins with a spec only if a default does not fit', () => {
    assert.equal(firstSpec({ ...moveWith('in'), needsStrict: true }), undefined);
    const spec = firstSpec({
      ...withChanged(moveWith('in'), 'c', { priority: 0 }),
      syncStandbys: 2,
      needsStrict: true,
    });
    assert.deepEqual([memberIn(spec, 'c').priority, spec?.syncStandbys, spec?.syncMode], [0, 2, undefined]);
  });

  it('names the settings and rules that the way back would drop', () => {
    assert.deepEqual(
      setSinceMove(withMember({ ...EMPTY_SPEC, syncMode: 'strict' }, 'a', { priority: 0 })),
      [],
    );
    const spec = withMember({ ...EMPTY_SPEC, settings: { work_mem: '8MB' }, hba: ['a rule'] }, 'a', {
      settings: { jit: 'off' },
    });
    assert.match(setSinceMove(spec).join('\n'), /\(work_mem, jit\)\n.*rules/);
  });
});

it('keeps admitting the role pgcm if the application hosts use it', () => {
  const takeover = { standbyUser: 'replicator', createsApp: false };
  assert.match(ownRules(takeover).at(-1) ?? '', / replicator,pgcm_proxy,pgcm .* reject/);
  assert.match(ownRules({ ...takeover, sharesRole: true }).at(-1) ?? '', / replicator,pgcm_proxy .* reject/);
});

describe('pgcm status during a move', () => {
  const paused = finding('maintenance', '', 'Patroni is paused', 'run: patronictl resume');
  const found = [paused];
  const withSetUp = (...done: readonly string[]): MoveIn =>
    done.reduce(
      (move, name) => withChanged(move, name, { isSetUp: true }),
      moveWith('in', 'pgcm', 'pgcm', 'pgcm'),
    );
  const advice = (all: readonly Finding[]): string[] =>
    all.flatMap(({ weight, wayOut, code }) => (weight === 'notice' || wayOut === '' ? [] : code));
  const moveIn = (all: readonly Finding[]): unknown[] => [judge(all).findings[0]?.level, all[0]?.values];

  it('advises only to continue, in both directions', () => {
    const moving = duringMove(found, moveWith('in', 'former', 'nobody', 'former'), false);
    assert.deepEqual(moveIn(moving), ['problem', { direction: 'in', names: ['c'] }]);
    assert.deepEqual([judge(moving).wrong.length, advice(moving)], [2, ['move-unfinished']]);
    const back = duringMove(found, moveWith('back', 'pgcm', 'nobody', 'nobody'), true);
    assert.deepEqual(
      [advice(back), back[0]?.values],
      [['move-unfinished'], { direction: 'back', names: ['a'] }],
    );
  });

  it('judges the cluster as usual once it has two members', () => {
    const status = duringMove(found, withSetUp('a', 'b'), true);
    assert.deepEqual(advice(status), [paused.code]);
    assert.deepEqual(moveIn(status), ['note', { direction: 'in', names: ['c'] }]);
    assert.equal(duringMove(found, withSetUp(...names), true), found);
  });

  it('sends the user of a host that is still set up for the former manager to a database host', () => {
    assert.deepEqual(advice(duringMove([], withSetUp(...names), false)), ['host-left-by-move']);
  });
});

describe('a host that follows the others back', () => {
  const duties = (move: MoveIn | undefined): string =>
    ['a', 'b', 'c'].map((name) => dutyOfFollower(move, name)).join(' ');

  it('waits until two members are set up', () => {
    const founded = withChanged(moveWith('in', 'pgcm', 'pgcm', 'nobody'), 'a', { isSetUp: true });
    assert.equal(duties(founded), 'wait wait wait');
    assert.equal(duties(withChanged(founded, 'b', { isSetUp: true })), 'none none none');
  });

  it('goes back in its turn, and finishes after an interruption', () => {
    assert.equal(duties(moveWith('back', 'pgcm', 'pgcm', 'nobody')), 'wait go-back wait');
    assert.equal(duties(moveWith('back', 'pgcm', 'nobody', 'nobody')), 'go-back wait wait');
    assert.equal(duties(moveWith('back', 'former', 'nobody', 'former')), 'go-back go-back go-back');
    assert.equal(duties(undefined), 'go-back go-back go-back');
  });
});
