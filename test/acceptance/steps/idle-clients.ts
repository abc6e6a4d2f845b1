/** Thousands of idle clients on the application host, with transaction pooling. */
import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { build } from 'rolldown';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts } from '../../../playground/hosts/installed.js';
import type { CrowdAnswer } from '../crowd-main.js';
import { primaryOf, untilWell } from '../installed-cluster.js';
import { checkEndpoints, setPooling } from '../installed-endpoints.js';

const node = '/usr/lib/pgcm/bin/node';

/** The hosts have no npm packages, so the program and its libraries go into one file. */
export async function startCrowd(hosts: Hosts): Promise<void> {
  if ((await hosts.run('app1', 'test -S /run/crowd.sock')).status === 0) return;
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-crowd-'));
  try {
    const [input, file] = [join(import.meta.dirname, '../crowd-main.js'), join(folder, 'crowd.mjs')];
    await build({ input, platform: 'node', logLevel: 'warn', output: { file, codeSplitting: false } });
    await hosts.copy(file, 'app1', '/root/crowd.mjs');
  } finally {
    rmSync(folder, { recursive: true });
  }
  await hosts.check(
    'app1',
    `systemd-run ${node} /root/crowd.mjs serve && until test -S /run/crowd.sock; do sleep 0.1; done`,
  );
}

export const crowd = async (hosts: Hosts, command: string): Promise<CrowdAnswer> =>
  JSON.parse(
    await hosts.check('app1', `${node} /root/crowd.mjs ${command}`, { timeoutMs: 300_000 }),
  ) as CrowdAnswer;

async function switchOver(hosts: Hosts): Promise<void> {
  await untilWell(hosts, 'pg01');
  await hosts.check('pg01', 'pgcm failover', { timeoutMs: 120_000 });
}

/** The clients stay connected from one step to the next, until `exceedLimit` ends them. */
async function connectUnlessConnected(hosts: Hosts): Promise<void> {
  await startCrowd(hosts);
  const { open, errors } = await crowd(hosts, 'grow 6432 0');
  assert.deepEqual(errors, {});
  if (open > 0) return;
  await setPooling(hosts, true);
  assert.deepEqual(await crowd(hosts, 'grow 6432 5000'), { open: 5_000, errors: {}, servers: {} });
}

export async function movePrimary(hosts: Hosts): Promise<void> {
  await connectUnlessConnected(hosts);
  const old = await primaryOf(hosts);
  await switchOver(hosts);
  const now = await primaryOf(hosts);
  assert.notEqual(now, old);
  assert.deepEqual(await crowd(hosts, 'query'), {
    open: 5_000,
    errors: {},
    servers: { [readmeHosts[now]]: 5_000 },
  });
}

export async function losePrimary(hosts: Hosts): Promise<void> {
  // This stands for the timer, which tells each host of the members of etcd that have joined after it.
  await Promise.all(Object.keys(readmeHosts).map((host) => hosts.check(host, 'systemctl start pgcm-renew')));
  await connectUnlessConnected(hosts);
  await untilWell(hosts, 'app1');
  const lost = await primaryOf(hosts);
  await hosts.kill(lost);
  const { open, errors, servers } = await crowd(hosts, 'query');
  // Only a statement that was sent over a connection to the lost primary may fail. The pool has 20 of those.
  assert.ok(open >= 5_000 - 20, JSON.stringify(errors));
  assert.deepEqual(servers, { [readmeHosts[await primaryOf(hosts)]]: open });
  await hosts.start(lost);
  await untilWell(hosts, lost);
  await checkEndpoints(hosts, lost);
}

export async function exceedLimit(hosts: Hosts): Promise<void> {
  await connectUnlessConnected(hosts);
  const before = await crowd(hosts, 'query');
  const { open, errors } = await crowd(hosts, `grow 6432 ${10_050 - before.open}`);
  // pgcm's connections to the admin console count as clients.
  assert.ok(open > 9_990 && open <= 10_000, `${open} clients are connected`);
  assert.deepEqual(errors, { 'error: no more connections allowed (max_client_conn)': 10_050 - open });
  // The new proxy needs new connections to the admin console.
  await hosts.check('app1', 'systemctl restart pgcm-proxy');
  await switchOver(hosts);
  const after = await crowd(hosts, 'query');
  assert.deepEqual([after.open, after.errors, Object.values(after.servers)], [open, {}, [open]]);
  assert.notDeepEqual(Object.keys(after.servers), Object.keys(before.servers));
  await crowd(hosts, 'end');
  await setPooling(hosts, false);
}
