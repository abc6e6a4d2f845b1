import assert from 'node:assert/strict';
import { spawn, type ChildProcess } from 'node:child_process';
import { once } from 'node:events';
import { afterEach, it } from 'node:test';
import { DryRunChild } from '../../src/cli/switchover/dry-run-child.js';

export const needsRealTime = 'it talks to processes';

const SERVING = 'while read -r to; do echo "$$ $to"; done';

let children: ChildProcess[] = [];
afterEach(() => {
  for (const child of children) child.kill();
  children = [];
});

async function ask(runs: DryRunChild, to: string, key = '', script = SERVING): Promise<string | undefined> {
  return runs.run(to, key, () => {
    const child = spawn('sh', ['-c', script], { stdio: ['pipe', 'pipe', 'inherit'] });
    children.push(child);
    return child;
  });
}

const pidOf = (number: number): number | undefined => children[number]?.pid;

it('dry runs with the same options share a process, and other options end it', async () => {
  const runs = new DryRunChild();
  assert.deepEqual([await ask(runs, 'pg02'), await ask(runs, '')], [`${pidOf(0)} pg02`, `${pidOf(0)} `]);
  const ended = once(children[0] ?? assert.fail(), 'exit');
  assert.equal(await ask(runs, 'pg03', 'force'), `${pidOf(1)} pg03`);
  await ended;
});

it('a process that has died since its last run is replaced, so that no check is left out', async () => {
  const runs = new DryRunChild();
  await ask(runs, 'pg02');
  children[0]?.kill('SIGKILL');
  assert.equal(await ask(runs, 'pg03'), `${pidOf(1)} pg03`);
});

it('a new process that prints no plan is not started again', async () => {
  assert.equal(await ask(new DryRunChild(), 'pg02', '', 'exit 1'), undefined);
  assert.equal(children.length, 1);
});
