import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { it } from 'node:test';
import { isStarved } from '../../src/adapters/postgres/process/waits.js';
import { statOf } from '../../src/util/effort.js';
import { eventually } from '../support/eventually.js';

export const needsRealTime = 'the test watches real processes';

it('a sleeping process is starved by the processes of its own server, and not by other programs', async (t) => {
  const start = (script: string) => {
    const child = spawn('sh', ['-c', script]);
    t.after(() => child.kill());
    return child.pid ?? assert.fail();
  };
  const busyHost = { runnable: 99, processors: 1 };
  const sleeper = start('read -r line');
  await eventually(() => statOf(sleeper)?.[0] === 'S');
  assert.equal(isStarved(sleeper, busyHost), false);
  for (let count = 0; count < 8; count += 1) start('while :; do :; done');
  await eventually(() => isStarved(sleeper, busyHost));
});
