import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { Client } from 'pg';
import { killProcesses } from '../../src/adapters/postgres/process/processes.js';
import { forever } from './etcd-support.js';
import { becomeServerUser } from './server-process.js';
import { CONTENT, UpgradedCluster } from './upgraded-cluster.js';

becomeServerUser();

describe('backups around a major upgrade', () => {
  const folder = mkdtempSync('/tmp/pgcm-backups-');
  let site: UpgradedCluster;
  let earlier: { readonly time: string; readonly content: unknown };
  before(async () => {
    site = await UpgradedCluster.start({});
    await site.stopWriting();
    await site.pgcm(0, 'backup', 'setup', join(folder, 'repository'), '--verify-every=0', '--keep-backups=1');
    await site.pgcm(0, 'backup', 'now');
    // The end of a backup is rounded up to seconds.
    await site.sql('SELECT pg_sleep(1)');
    earlier = { time: new Date().toISOString(), content: await site.sql(CONTENT) };
    await site.sql('DELETE FROM bulk');
    await site.pgcm(0, 'backup', 'now');
  });
  after(async () => {
    await killProcesses(join(folder, 'copy/data'), 10_000, forever);
    await site.remove();
    rmSync(folder, { recursive: true });
  });

  it('can be turned off before it, and on again afterwards', async () => {
    await site.pgcm(0, 'backup', 'off');
    await site.upgrade(0);
    assert.match(await site.pgcm(0, 'backup', 'setup'), /no backup expires .* pgcm upgrade --finish/);
    await site.pgcm(0, 'backup', 'now');
  });

  it('from before it can be restored after the way back', async () => {
    await site.pgcm(0, 'upgrade', '--back', '--yes');
    await site.pgcm(0, 'backup', 'now');
    assert.doesNotMatch(await site.pgcm(0, 'backup', 'list'), /Problem/);
    await site.pgcm(0, 'restore', '--to', earlier.time, '--into', join(folder, 'copy'));
    const client = new Client({ host: join(folder, 'copy'), user: 'postgres' });
    await client.connect();
    const { rows } = await client.query(`SELECT (${CONTENT}) AS content`);
    await client.end();
    assert.deepEqual(rows, [{ content: earlier.content }]);
  });
});
