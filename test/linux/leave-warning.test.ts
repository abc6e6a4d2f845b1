import assert from 'node:assert/strict';
import files from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import process from 'node:process';
import { it } from 'node:test';
import type { CommandContext } from '../../src/cli/context.js';
import { run } from '../../src/cli/setup/leave.js';
import { reported } from '../../src/domain/problems/members/reports.js';
import { foreign } from '../../src/domain/problems/problem.js';
import { System } from '../../src/setup/system.js';

it('leave warns of kept commits before it turns to etcd', async (t) => {
  t.mock.method(process as { getuid(): number }, 'getuid', () => 0);
  t.mock.method(System.prototype, 'exists', () => Promise.resolve(false));
  t.mock.method(System.prototype, 'read', () => Promise.resolve(undefined));
  // Only the reads of a user other than root go through readFile.
  t.mock.method(process as { geteuid(): number }, 'geteuid', () => 1);
  t.mock.method(files, 'readFile', () => Promise.resolve('a damaged note of kept commits'));
  syncBuiltinESMExports();
  t.after(() => {
    t.mock.restoreAll();
    syncBuiltinESMExports();
  });
  // The first output ends the command, which has no options for etcd either. So no step can touch this host.
  const stdout = { write: (text: string) => assert.fail(text) };
  const context = { config: { 'member-name': 'pg02' }, signal: t.signal, stdout };
  const kept = { count: 0, first: '', last: '', doubt: foreign('DOUBT') };
  const [beforeDoubt] = reported('commits-kept', 'pg02', kept).text.split('DOUBT');
  await assert.rejects(run(context as unknown as CommandContext<'leave'>), ({ message }: Error) => {
    assert.ok(message.includes(`WARNING: ${beforeDoubt}`), message);
    assert.match(message, /only copy/);
    return true;
  });
});
