import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { copyFileSync, mkdtempSync, renameSync, rmSync, statSync, utimesSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { FileCache } from '../../src/util/files/file-cache.js';
import { CodeWatch } from '../../src/util/files/mapped-files.js';

export const needsRealTime = 'the times of files are real';

/** Longer than a tick of the kernel's clock for files. */
const TICK = 15;

const folder = mkdtempSync(join(tmpdir(), 'pgcm-cache-'));
const [path, other] = [join(folder, 'file'), join(folder, 'other')];
after(() => rmSync(folder, { recursive: true }));

it("trusts a file's times only when they have settled, and not for long", async () => {
  writeFileSync(path, 'a');
  let [now, reads] = [0, 0];
  const [cache, found, seen] = [new FileCache(() => now), statSync(path), [] as string[]];
  const read = (): Promise<Buffer> => Promise.resolve(Buffer.from(String((reads += 1))));
  for (now of [0, 1_000, 2_000, 3_000, 16_000, 17_000])
    seen.push(String(await cache.readWith(path, found, read)));
  assert.deepEqual(seen, ['1', '2', '3', '3', '3', '4']);
});

it('sees each change at once, even if it keeps the size and the time of the last write', async () => {
  let now = 0;
  const cache = new FileCache(() => now);
  for (const [text, file] of [
    ['a', path],
    ['b', path],
    ['c', other],
  ] as const) {
    writeFileSync(file, text);
    utimesSync(file, 1, 1);
    renameSync(file, path);
    assert.equal(String(await cache.read(path)), text);
    await sleep(TICK);
    now += 2_000;
    await cache.read(path);
  }
  rmSync(path);
  await assert.rejects(cache.read(path), { code: 'ENOENT' });
});

it('sees at once that the program of a process was replaced', async (test) => {
  for (const file of [path, other]) copyFileSync('/bin/sh', file);
  const child = spawn(path, ['-c', 'echo; read line']);
  test.after(() => child.kill());
  await once(child.stdout, 'data');
  await sleep(TICK);
  const watch = new CodeWatch();
  for (let i = 0; i < 4; i += 1) assert.equal(await watch.isReplaced(child.pid ?? 0), false);
  renameSync(other, path);
  assert.equal(await watch.isReplaced(child.pid ?? 0), true);
});
