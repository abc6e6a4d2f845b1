import assert from 'node:assert/strict';
import { it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';

const DISK = '/var/lib/postgresql';

it('an idle primary whose disk hangs is replaced', async (t) => {
  const cluster = await Cluster.up('t-hanging-disk', { disks: 'losing' });
  t.after(() => cluster.down());
  await cluster.heal();
  const old = await cluster.primary();
  const other = cluster.nodes.find((node) => node !== old);
  // fsfreeze stops the whole file system of a folder, so this must be the host's own disk.
  assert.match(await cluster.output(old, 'findmnt', '-no', 'SOURCE', DISK), /^\/dev\/loop/);
  await cluster.output(old, 'fsfreeze', '--freeze', DISK);
  try {
    await eventually(async () => ![undefined, old].includes((await cluster.view(other)).primary), {
      limit: 40_000,
      every: 500,
      what: 'another member is the primary',
    });
  } finally {
    await cluster.output(old, 'fsfreeze', '--unfreeze', DISK);
  }
  await cluster.heal();
  await cluster.assertCalm();
});
