import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import type { Arena } from './arenas.js';
import { arenas, runArena } from './arenas.js';
import { sizeOf, storyLines } from './story.js';

/**
 * An "arena" is a scenario in arenas.ts. This function creates one test for each arena that `chosen` accepts. The test
 * simulates the complete failover protocol. It searches for lost commits, and for states from which the cluster cannot
 * recover. It prints how many states it explored.
 */
export function testArenas(chosen: (arena: Arena) => boolean): void {
  describe('with every protocol rule enabled, the model finds no problem', () => {
    const all: readonly [string, Arena][] = Object.entries(arenas);
    for (const [name, arena] of all.filter(([, each]) => chosen(each))) {
      test(`${name}: ${arena.about}`, () => {
        const run = runArena(arena, []);
        console.log(`${name}: ${JSON.stringify(arena.bounds)}\n${name}: ${sizeOf(run)}`);
        assert.equal(run.exploration.finding.kind, 'nothing', storyLines(run).join('\n'));
      });
    }
  });
}
