import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { syncBuiltinESMExports } from 'node:module';
import { it, type TestContext } from 'node:test';
import { DATA_DIRECTORY_VARIABLE, killMarked } from '../../src/adapters/postgres/process/processes.js';

export const needsRealTime = 'it watches real processes';
export const needsOwnProcess = 'it replaces process.kill';

const never = new AbortController().signal;
const folder = `/nowhere/${process.pid}`;

/** No test can make the kernel slow, so SIGKILL does nothing here, and the program ends by itself. */
async function survivor(t: TestContext, script: string): Promise<void> {
  const env = { [DATA_DIRECTORY_VARIABLE]: folder };
  const child = spawn(process.execPath, ['-e', `fs.writeSync(1, 'runs'); ${script}`], { env });
  await once(child.stdout, 'data');
  t.mock.method(process, 'kill', () => true);
  syncBuiltinESMExports();
  t.after(() => child.kill('SIGKILL'));
}

it('a killed process may take longer than the limit while it works, as when it gives up large buffers', async (t) => {
  await survivor(t, 'for (const end = Date.now() + 2_500; Date.now() < end; );');
  await killMarked(folder, 800, never);
});

it('a killed process that stands still is reported', async (t) => {
  await survivor(t, 'setTimeout(() => {}, 60_000)');
  await assert.rejects(killMarked(folder, 200, never), /still use .* after SIGKILL/);
});
