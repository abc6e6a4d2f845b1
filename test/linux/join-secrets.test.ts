import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import { once } from 'node:events';
import { mkdirSync, mkdtempSync, realpathSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { it } from 'node:test';
import { describeError } from '../../src/domain/errors.js';
import { readUnlessSecret } from '../../src/setup/join/join-files.js';

export const needsRealTime = 'another process replaces a link';

const SWAP = `const fs = require('node:fs');
  for (;;) for (const target of ['keys/ca.key', 'plain']) { fs.symlinkSync(target, 'new'); fs.renameSync('new', 'link.conf'); }`;

it('the join service sends no secret, however fast a link is replaced', async (test) => {
  const folder = realpathSync(mkdtempSync(join(tmpdir(), 'pgcm-join-secrets-')));
  mkdirSync(join(folder, 'keys'));
  writeFileSync(join(folder, 'keys/ca.key'), 'secret');
  writeFileSync(join(folder, 'plain'), 'harmless');
  symlinkSync('plain', join(folder, 'link.conf'));
  const swapper = spawn(process.execPath, ['-e', SWAP], { cwd: folder, stdio: 'ignore' });
  test.after(async () => {
    swapper.kill();
    await once(swapper, 'exit');
    rmSync(folder, { recursive: true });
  });

  const seen = { read: 0, refused: 0 };
  while (seen.read < 100 || seen.refused < 100) {
    const outcome = await readUnlessSecret(
      join(folder, 'link.conf'),
      [join(folder, 'keys')],
      test.signal,
    ).then(String, describeError);
    assert.notEqual(outcome, 'secret');
    test.signal.throwIfAborted();
    if (outcome === 'harmless') seen.read += 1;
    if (outcome.endsWith('which is a secret of pgcm')) seen.refused += 1;
  }
});
