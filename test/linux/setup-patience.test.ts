import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { open } from 'node:fs/promises';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it, type TestContext } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { System } from '../../src/setup/system.js';

/** The scripts end when the pipe `$1` is closed and deleted. */
const WAITS = 'read line < "$1"; exit 0';
const WORKS = 'exec 3< "$1"; while [ -p "$1" ]; do echo > /dev/null; done';

/** Runs a script under this name, and lets it end after `seconds` on a mocked clock. */
async function runFor(t: TestContext, name: string, script: string, seconds: number): Promise<boolean> {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-patience-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const path = join(folder, 'pipe');
  execFileSync('mkfifo', [path]);
  writeFileSync(join(folder, name), `#!/bin/sh\n${script}\n`, { mode: 0o755 });
  t.mock.timers.enable({ apis: ['setTimeout'] });
  const state = { hasEnded: false };
  const ended = new System(t.signal).succeeds(name, [path], { environment: { PATH: folder } });
  void ended.catch(() => undefined).then(() => (state.hasEnded = true));
  const pipe = await open(path, 'w');
  for (let second = 0; second < seconds && !state.hasEnded; second += 1) {
    t.mock.timers.tick(1_000);
    await setImmediate();
  }
  rmSync(path);
  await pipe.close();
  return ended;
}

it('a program of the setup may take any time while it works', async (t) => {
  assert.equal(await runFor(t, 'slow', WORKS, 1_000), true);
});

it("systemctl may wait for longer than systemd's limits for a stop and a start", async (t) => {
  assert.equal(await runFor(t, 'systemctl', WAITS, 200), true);
});

for (const name of ['stuck', 'systemctl'])
  it(`a program that stands still is killed: ${name}`, { timeout: 60_000 }, async (t) => {
    await assert.rejects(runFor(t, name, WAITS, Infinity), { code: 'timed-out' });
  });
