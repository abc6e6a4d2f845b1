import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync, statSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir, userInfo } from 'node:os';
import { basename, join } from 'node:path';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { System } from '../../src/setup/system.js';
import { recordSyncs } from '../support/syncs.js';

// `pgcm init` and `pgcm join` run as root, and write into folders of other users. Such a user could plant a symbolic
// link there, to trick root into changing an arbitrary file.
describe('the installer never modifies what a symbolic link points to', () => {
  const system = new System(new AbortController().signal);
  const access = { owner: `${userInfo().uid}:${userInfo().gid}`, mode: 0o644 };
  const stateOf = (path: string) => [readFileSync(path, 'utf8'), statSync(path).mode & 0o777];
  let folder: string;
  let secret: string;
  let path: string;
  beforeEach(() => {
    folder = mkdtempSync(join(tmpdir(), 'pgcm-system-'));
    [secret, path] = [join(folder, 'secret'), join(folder, 'settings')];
    writeFileSync(secret, 'secret', { mode: 0o600 });
  });
  afterEach(() => rmSync(folder, { recursive: true }));

  it('even if the link has the name of the temporary file that the installer writes first', async () => {
    symlinkSync(secret, `${path}.pgcm-new`);
    assert.equal(await system.write(path, 'new', access), true);
    assert.deepEqual(stateOf(secret), ['secret', 0o600]);
    assert.deepEqual(stateOf(path), ['new', 0o644]);
  });

  it('even if the linked file already has the content to be written', async () => {
    symlinkSync(secret, path);
    assert.equal(await system.write(path, 'secret', access), false);
    assert.deepEqual(stateOf(secret), ['secret', 0o600]);
  });

  it('even if the link has the name of a folder that pgcm needs', async () => {
    symlinkSync(folder, path);
    await assert.rejects(system.folder(path, { ...access, mode: 0o755 }), /is a symbolic link/);
    assert.equal(statSync(folder).mode & 0o777, 0o700);
  });
});

it('the installer flushes a file and then its folder, and the folder again in a second run', async (t) => {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-system-'));
  t.after(() => rmSync(folder, { recursive: true }));
  const access = { owner: `${userInfo().uid}:${userInfo().gid}`, mode: 0o600 };
  const write = (): Promise<boolean> => new System(t.signal).write(join(folder, 'mark'), '', access);
  const synced = await recordSyncs(t);
  assert.deepEqual([await write(), await write()], [true, false]);
  assert.deepEqual(synced, ['mark.pgcm-new', basename(folder), basename(folder)]);
});
