import assert from 'node:assert/strict';
import { it } from 'node:test';
import {
  FailureStreak,
  LOOK_INTERVAL,
  type WorkerSighting,
} from '../../src/operations/import/tables/failures.js';
import { SenderHistory } from '../../src/operations/import/watch.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 3_600_000 });

/** @returns the first look at which the worker counts as stuck, or -1 */
function stuckAt(sighting: (look: number) => Partial<WorkerSighting>): number {
  const streak = new FailureStreak();
  return Array.from({ length: 100 }).findIndex((_, look) => {
    blockFor(LOOK_INTERVAL + 1);
    return streak.see({ place: 'a', process: null, errors: 7, ...sighting(look) });
  });
}

it('a worker is stuck after three failures at one place, however long each attempt takes', () => {
  assert.equal(
    stuckAt((look) => ({ errors: look * 40 })),
    3,
  );
  assert.equal(
    stuckAt((look) => ({ errors: Math.floor(look / 20), process: Math.floor(look / 20) })),
    60,
  );
  assert.equal(
    stuckAt(() => ({ errors: undefined })),
    30,
  );
});

const HEALTHY: Record<string, (look: number) => Partial<WorkerSighting>> = {
  'is slow while another one fails': (look) => ({ process: 1, errors: look }),
  'is slow, where errors are not counted': () => ({ process: 1, errors: undefined }),
  'has not begun': () => ({}),
  'fails often, but only for a moment': (look) => ({ errors: Math.min(look, 2) * 40 }),
  'gets further between its failures': (look) => ({ errors: look, place: String(Math.floor(look / 3)) }),
};

for (const [title, sighting] of Object.entries(HEALTHY))
  it(`a worker is not stuck if it ${title}`, () => assert.equal(stuckAt(sighting), -1));

it('an active slot does not replicate while one sender after the other begins at the same position', () => {
  const history = new SenderHistory();
  const see = (pids: number[], confirmed: string, isBehind = true): boolean[] =>
    pids.map((pid) => history.repeats('slot', { pid, confirmed, isBehind }));
  assert.deepEqual(see([1, 1, 1, 2, 3, 3], '0/1'), [false, false, false, false, true, true]);
  assert.deepEqual(see([3], '0/2'), [false]);
  assert.deepEqual(see([4, 5, 6], '0/2', false), [false, false, false]);
});
