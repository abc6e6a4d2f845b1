import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { linkSync, mkdtempSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, it } from 'node:test';
import { editAsPostgres } from '../../src/setup/programs/postgres-files.js';
import { System, type SystemRunOptions } from '../../src/setup/system.js';

/** Runs programs as this user. They get only the first bytes of their input, as after a kill of pgcm. */
class CutSystem extends System {
  constructor(private readonly bytes: number) {
    super(new AbortController().signal);
  }

  override run(program: string, args: readonly string[], { input = '' }: SystemRunOptions = {}) {
    const options = { input: Buffer.from(input).subarray(0, this.bytes) };
    return Promise.resolve().then(() => String(execFileSync(program, args, options)));
  }
}

describe('a change to a file of PostgreSQL', () => {
  for (const isLinked of [false, true]) {
    it(`is made whole or not at all${isLinked ? ', also with a hard link' : ''}`, async (t) => {
      const folder = mkdtempSync(join(tmpdir(), 'pgcm-edit-'));
      t.after(() => rmSync(folder, { recursive: true }));
      const file = join(folder, 'pg_hba.conf');
      writeFileSync(file, 'local all all peer # \xE9\n\n', 'latin1');
      if (isLinked) linkSync(file, join(folder, 'other'));
      const edit = (bytes: number) => editAsPostgres(new CutSystem(bytes), file, (text) => `# new\n${text}`);
      for (const bytes of [0, 8]) await assert.rejects(edit(bytes));
      assert.equal(readFileSync(file, 'latin1'), 'local all all peer # \xE9\n\n');
      await edit(Infinity);
      assert.equal(readFileSync(file, 'latin1'), '# new\nlocal all all peer # \xE9\n\n');
    });
  }
});
