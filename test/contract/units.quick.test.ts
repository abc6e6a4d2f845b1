import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { mkdtempSync, readdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, it } from 'node:test';
import { promisify } from 'node:util';
import { packageFile } from '../../src/util/files/package-root.js';

const folder = mkdtempSync(join(tmpdir(), 'pgcm-units-'));
after(() => rmSync(folder, { recursive: true }));

/** @returns the problems that systemd reports */
async function verify(name: string, change: (unit: string) => string = (unit) => unit): Promise<string> {
  const unit = readFileSync(packageFile('systemd', name), 'utf8');
  const file = join(folder, name);
  // systemd checks whether the program in ExecStart exists. It may not be installed here, so use /bin/true instead.
  writeFileSync(
    file,
    change(unit).replaceAll(/\/usr\/(bin\/pgcm|sbin\/keepalived|sbin\/logrotate)/g, '/bin/true'),
  );
  const { stdout, stderr } = await promisify(execFile)('systemd-analyze', ['verify', '--man=no', file], {
    timeout: 60_000,
  }).catch((error: unknown) => error as { stdout: string; stderr: string });
  // systemd also reads the units in this folder that the next unit refers to.
  rmSync(file);
  return stdout + stderr;
}

for (const name of readdirSync(packageFile('systemd')).filter((file) => file.endsWith('.service'))) {
  it(`systemd understands every line of ${name}`, async () => {
    assert.equal(await verify(name), '');
    const misspelt = await verify(name, (unit) => unit.replace('ProtectHome=', 'ProtectHouse='));
    assert.match(misspelt, /Unknown key.*'ProtectHouse'/);
  });
}
