import assert from 'node:assert/strict';
import { it } from 'node:test';
import { measureImport } from '../../bench/import.js';
import { upgradeCases } from '../../bench/upgrade.js';
import { untilWell } from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';

it('imports into installed hosts, goes back, and switches again, while a client writes', async (t) => {
  const hosts = await bootReadmeCluster('t-import');
  t.after(() => hosts.end());
  const print = (line: string): void => t.diagnostic(line);
  const complaints: string[] = [];
  const { errors, lost } = await measureImport(hosts, upgradeCases.small, {
    runs: 3,
    beforeMove: () => untilWell(hosts, 'app1').catch((error: unknown) => complaints.push(String(error))),
    print,
    signal: t.signal,
  });
  assert.deepEqual({ errors, lost, complaints }, { errors: 0, lost: 0, complaints: [] });
  await untilWell(hosts, 'app1');
});
