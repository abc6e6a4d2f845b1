import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { readFileSync } from 'node:fs';
import { describe, it } from 'node:test';
import { fileURLToPath } from 'node:url';
import { edited } from '../torture/plants.js';
import { plants } from './plants.js';

const program = fileURLToPath(new URL('main.js', import.meta.url));

/** Runs `npm run simulate`. A planted bug needs a process of its own. */
function simulate(...args: readonly string[]): { readonly status: number | null; readonly output: string } {
  const { status, stdout, stderr } = spawnSync(process.execPath, [program, ...args], {
    encoding: 'utf8',
    maxBuffer: 2 ** 26,
  });
  return { status, output: stdout + stderr };
}

describe('the simulation', () => {
  it('finds nothing with the first seeds, and gives a seed the same log whatever has run before it', () => {
    const [all, last] = [simulate('--seed=1', '--seeds=4', '--log'), simulate('--seed=4', '--log')];
    assert.equal(all.status, 0, all.output.slice(-10_000));
    const log = last.output.slice(0, last.output.indexOf('seeds 4 to 4 have passed'));
    assert.match(log, /FAULT [^]* THE FAULTS HAVE ENDED[^]* failover\.end /);
    assert.ok(all.output.includes(log));
  });

  it('gives no advice about a restore when a view lags behind a promotion', () => {
    const { status, output } = simulate('--seed=40');
    assert.equal(status, 0, output);
  });

  it('has planted bugs that still fit the code', () => {
    for (const edit of [...plants.values()].flat())
      edited(readFileSync(new URL(`../../../${edit.file}`, import.meta.url), 'utf8'), edit);
  });

  // Any change to pgcm changes what a seed does. So these tests search, and stop at the first find.
  for (const plant of ['entitled-before-proof', 'degraded-before-record']) {
    it(`finds the planted bug ${plant}, and prints the seed and the faults`, () => {
      const { status, output } = simulate('--seed=1', '--seeds=30', `--plant=${plant}`);
      assert.equal(status, 1, output);
      assert.match(
        output,
        /FAULT [^]*seed \d+ has failed .*(lacks the acknowledged commit|of another history)/,
      );
    });
  }
});
