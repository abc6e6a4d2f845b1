import assert from 'node:assert/strict';
import { spawnSync, type SpawnSyncReturns } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, it } from 'node:test';
import { packageFile } from '../../src/util/files/package-root.js';
import { PREVIOUS_RELEASE } from '../../src/util/version.js';

const scratch = mkdtempSync(join(tmpdir(), 'pgcm-preinst-'));
after(() => rmSync(scratch, { recursive: true }));

const CONFIG = 'etc/pgcm/config.toml';
const ENABLED_UNIT = 'etc/systemd/system/multi-user.target.wants/pgcm-proxy.service';

/** Calls the script as dpkg does, for a root file system that has only this file. */
function upgradeFrom(version: string, file?: string): SpawnSyncReturns<string> {
  const root = mkdtempSync(join(scratch, 'root-'));
  if (file !== undefined) mkdirSync(dirname(join(root, file)), { recursive: true });
  if (file === CONFIG) writeFileSync(join(root, file), '');
  if (file === ENABLED_UNIT) symlinkSync(join(root, 'unit'), join(root, file));
  const env = { PATH: process.env['PATH'], DPKG_ROOT: root };
  return spawnSync('sh', [packageFile('package/preinst'), 'upgrade', version, '9'], {
    env,
    encoding: 'utf8',
  });
}

it('a host of a cluster is not upgraded from before the previous release, which the message names', () => {
  for (const file of [CONFIG, ENABLED_UNIT])
    for (const version of ['0.1.0', '0.5.0+20270104053211.node26.1.0.a08b58f037ad']) {
      const { status, stderr } = upgradeFrom(version, file);
      assert.equal(status, 1);
      assert.ok(stderr.includes(`to ${PREVIOUS_RELEASE} first`), stderr);
    }
});

it('the previous release is upgraded, and so is any release outside a cluster', () => {
  for (const { status, stderr } of [
    upgradeFrom(`${PREVIOUS_RELEASE}+20270105094707.a08b58f037ad`, CONFIG),
    upgradeFrom('10.0.0', CONFIG),
    upgradeFrom('0.1.0'),
  ])
    assert.deepEqual([status, stderr], [0, '']);
});
