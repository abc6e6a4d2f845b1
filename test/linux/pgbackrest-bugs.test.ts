import assert from 'node:assert/strict';
import { EventEmitter, once } from 'node:events';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, it } from 'node:test';
import { setImmediate } from 'node:timers/promises';
import { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { memberIn } from '../support/storage.js';

const folder = mkdtempSync(join(tmpdir(), 'pgcm-pgbackrest-'));
const tool = new PgBackRest(memberIn(folder));
process.env['PATH'] = `${folder}:${process.env['PATH'] ?? ''}`;
after(() => rmSync(folder, { recursive: true }));

function fakePgBackRest(script: string): void {
  writeFileSync(join(folder, 'pgbackrest'), `#!/bin/sh\ncd '${folder}'\n${script}`, { mode: 0o700 });
}

it('a backup that only spins is ended a day after its last file', async (t) => {
  fakePgBackRest(`for step in first second; do
    echo 'DETAIL: backup file base/1 (1GB, 10%)' >&2
    until [ -e $step ]; do :; done
  done`);
  t.mock.timers.enable({ apis: ['setTimeout'] });
  async function passHours(hours: number): Promise<void> {
    for (let second = 0; second < hours * 3_600; second += 1) {
      t.mock.timers.tick(1_000);
      if (second % 600 === 0) await setImmediate();
    }
  }
  const progress = new EventEmitter();
  let outcome = 'running';
  const backup = tool
    .backUp(true, 'UTC0', () => progress.emit('file'), t.signal)
    .then(() => 'done', String)
    .then((text) => (outcome = text));
  await once(progress, 'file');
  await passHours(2);
  writeFileSync(join(folder, 'first'), '');
  await once(progress, 'file');
  await passHours(23);
  assert.equal(outcome, 'running');
  await passHours(2);
  writeFileSync(join(folder, 'second'), '');
  assert.match(await backup, /make a backup: killed by pgcm: no progress/);
});

it("a failed deletion names Azure's hierarchical namespace", async ({ signal }) => {
  const error = 'HTTP request failed with 409 (This operation is not permitted on a non-empty directory.):';
  fakePgBackRest(`echo 'ERROR: [039]: repo1: ${error}' >&2; exit 39`);
  await assert.rejects(tool.remove('pgcm-probe', signal), /without a hierarchical namespace/);
});
