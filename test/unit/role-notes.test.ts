import assert from 'node:assert/strict';
import { mkdtempDisposableSync, readFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { fitted, RoleNotes } from '../../src/operations/restore/logins/role-notes.js';

const stateFolder = () => mkdtempDisposableSync(join(tmpdir(), 'pgcm-notes-'));

it("the names of a restore's roles outlast the process, and count for no other data", async () => {
  using folder = stateFolder();
  const notes = (data: string) => new RoleNotes({ stateDirectory: folder.path }, data);
  const none = { changed: [], created: [], dropped: [], rejoined: [] };
  await notes('a').begin(new Date(0));
  await notes('a').add({ ...none, changed: ['app'] });
  await notes('a').add(none);
  const { differences, lastCommitAt } = await notes('a').read();
  assert.deepEqual(
    [differences.flatMap(({ changed }) => changed), lastCommitAt],
    [['app'], new Date(0).toISOString()],
  );
  assert.deepEqual(await notes('b').read(), { data: 'b', differences: [] });
});

it('an answer has the warnings about roles first, and names a file with all that do not fit', async () => {
  using folder = stateFolder();
  const place = { stateDirectory: folder.path, member: 'pg01' };
  const file = join(folder.path, 'restore', 'warnings.txt');
  assert.deepEqual(await fitted(place, ['role'], ['a', 'b']), ['role', 'a', 'b']);
  const [long, others] = [`roles: ${'name, '.repeat(50)}last`, ['a', 'b', 'c', 'd', 'e']];
  const lines = await fitted(place, [long, 'role'], others);
  assert.deepEqual(lines.slice(1, 4), ['role', 'a', 'b']);
  assert.ok(lines.length === 5 && lines.every(({ length }) => length <= 200) && lines[4]?.includes(file));
  assert.deepEqual(readFileSync(file, 'utf8').trim().split('\n'), [long, 'role', ...others]);
});
