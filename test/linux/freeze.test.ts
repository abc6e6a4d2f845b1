import assert from 'node:assert/strict';
import { execFileSync, spawn } from 'node:child_process';
import { once } from 'node:events';
import { readdirSync, readFileSync } from 'node:fs';
import { it } from 'node:test';
import { freezeCommand, freezeProcess, signalChild } from '../support/freeze.js';

it('no thread of a frozen process runs, and a process that has ended needs no wait', async (t) => {
  const child = spawn(process.execPath, ['-e', 'process.stdin.pipe(process.stdout)']);
  t.after(() => child.kill('SIGKILL'));
  const pid = child.pid ?? assert.fail();
  const [program, ...args] = freezeCommand(String(pid));
  for (let round = 0; round < 50; round++) {
    child.stdin.write('.');
    await once(child.stdout, 'data');
    const threads = readdirSync(`/proc/${pid}/task`);
    if (round % 10 === 0) execFileSync(program, args);
    else signalChild(child, 'SIGSTOP');
    for (const id of threads) assert.match(readFileSync(`/proc/${pid}/task/${id}/stat`, 'utf8'), /\) T /);
    signalChild(child, 'SIGCONT');
  }
  child.stdin.end();
  await once(child, 'exit');
  freezeProcess(pid);
});
