import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, it } from 'node:test';
import { packageFile } from '../../src/util/files/package-root.js';

const folder = mkdtempSync(join(tmpdir(), 'pgcm-ci-'));
after(() => rmSync(folder, { recursive: true }));

const endings = {
  passes: 'echo 5 passed, 0 failed, 0 skipped',
  fails: 'echo 3 passed, 2 failed, 1 skipped; exit 1',
  crashes: 'echo half a line; exit 1',
};

for (const [first, second, third, ...expected] of [
  ['passes', 'passes', 'passes', 0, '15 passed, 0 failed, 0 skipped'],
  ['fails', 'passes', 'passes', 1, '13 passed, 2 failed, 1 skipped'],
  ['passes', 'fails', 'passes', 1, '13 passed, 2 failed, 1 skipped'],
  ['passes', 'passes', 'fails', 1, '13 passed, 2 failed, 1 skipped'],
  ['passes', 'crashes', 'passes', 1, '10 passed, 1 failed, 0 skipped'],
] as const) {
  it(`.ci/run ends with the total if npm test ${first}, npm test -- ci ${second}, and the run with codes ${third}`, () => {
    const npm = `#!/bin/sh\ncase "$PGCM_UNWORDED$*" in 1*) ${endings[third]};; *'test --') ${endings[first]};; *'test -- ci') ${endings[second]};; esac`;
    writeFileSync(join(folder, 'npm'), npm, { mode: 0o755 });
    const env = { PATH: `${folder}:${process.env['PATH']}` };
    const { status, stdout } = spawnSync(packageFile('.ci/run'), { env, encoding: 'utf8' });
    assert.deepEqual([status, stdout.split('\n').at(-2)], expected);
  });
}
