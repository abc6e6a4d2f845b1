import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { BackedUp } from './native-backed-up.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

describe('pgcm restore --database', () => {
  let site: BackedUp;
  before(async () => {
    site = await BackedUp.start();
  });
  after(() => site.remove());

  it('an empty or misplaced flag restores nothing', async () => {
    const database = ['--database', 'postgres'];
    for (const words of [
      ['--table', 'marks'],
      ['--database', ''],
      [...database, '--table', ''],
      [...database, '--into', '/x'],
    ])
      await site.pgcm(2, 'restore', '--to', 'latest', '--yes', ...words);
  });

  it('gets a truncated table back from the listed moment, and the printed swap works', async () => {
    await site.pgcm(0, 'backup', 'setup', site.repository, '--encrypt', '--verify-every', '0');
    await site.pgcm(0, 'backup', 'wait');
    // The end of a backup is rounded up to a second.
    await delay(1_000);
    await site.sql('CREATE TABLE "a,b" AS SELECT generate_series(1, 3) AS n');
    await site.sql('TRUNCATE "a,b"');
    const primary = await site.cluster.primary();
    const run = async (...words: string[]): Promise<string> => {
      const { status, stdout, stderr } = await primary.pgcm('restore', ...words);
      assert.equal(status, 0, stdout + stderr);
      return stdout;
    };
    const listed = await run('--list-drops');
    const to = /^--to '(.*?)' .*"a,b"/m.exec(listed)?.[1] ?? assert.fail(listed);
    const words = ['--to', to, '--database', 'postgres', '--table', '"a,b"'];
    const plan = JSON.parse(await run(...words, '--dry-run', '--json')) as { scratch_bytes: number };
    assert.ok(plan.scratch_bytes > 0);
    const said = await run(...words);
    assert.equal(await site.sql('SELECT count(*)::int FROM "a,b"'), 0);
    await site.sql(/^ {4}BEGIN;[^]*/m.exec(said)?.[0] ?? assert.fail(said));
    assert.equal(await site.sql('SELECT count(*)::int FROM "a,b"'), 3);
    assert.match(await site.pgcm(0, 'history'), /restore --database/);
  });
});
