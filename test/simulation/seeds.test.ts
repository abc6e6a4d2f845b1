import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { edited } from '../torture/plants.js';
import { plants } from './plants.js';
import { FIXED_SEEDS } from './fixed-seeds.js';
import { Marks, SEEDS_FOR_MARKS } from './marks.js';
import { simulate } from './program.js';
import { scenarioNames } from './scenarios/names.js';

describe('the simulation', () => {
  it('finds nothing in any scenario, and gives a seed the same log whatever has run before it', () => {
    const all = simulate('--seed=0', `--seeds=${FIXED_SEEDS.length}`, '--log');
    assert.equal(all.status, 0, all.output.slice(-10_000));
    for (const name of scenarioNames) assert.ok(all.output.includes(`SCENARIO ${name}\n`), name);
    const { output } = simulate('--seed=0', '--scenario=storm', '--log');
    const log = output.slice(0, output.search(/^seeds .* have passed/m));
    assert.match(log, /FAULT [^]* THE FAULTS HAVE ENDED[^]* failover\.end /);
    assert.ok(all.output.includes(log));
  });

  it('has planted bugs that still fit the code', () => {
    for (const [name, { edits }] of plants) {
      assert.notEqual(edits.length, 0, name);
      for (const edit of edits)
        edited(readFileSync(new URL(`../../../${edit.file}`, import.meta.url), 'utf8'), edit);
    }
  });

  it('prints the seed and the faults of a failure', () => {
    const { status, output } = simulate(
      '--seed=4410023',
      '--seeds=20',
      '--scenario=cut-off-primary',
      '--plant=degraded-before-record',
    );
    assert.equal(status, 1, output);
    assert.match(
      output,
      /FAULT [^]*seed 441\d{4} has failed .*(lacks the acknowledged commit|of another history)/,
    );
  });

  it('names the range of the seeds', () => {
    const { status, output } = simulate('--seed=4294967296');
    assert.equal(status, 2);
    assert.match(output, /is not a whole number from 0 to 4294967295/);
  });

  it('misses a rare branch only after enough seeds', () => {
    const marks = new Marks();
    for (let seeds = 1; seeds < SEEDS_FOR_MARKS; seeds += 1) marks.count([]);
    assert.equal(marks.missed.length, 0);
    marks.count(['pg01 failover: pause.retry']);
    assert.ok(marks.missed.includes('a hold expires'));
    assert.ok(!marks.missed.includes('a pause is tried again'));
  });
});
