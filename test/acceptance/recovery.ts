/** Helpers for the tests of `pgcm recover` on installed hosts. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, targetOf, untilWell } from './installed-cluster.js';

export const patient = { timeoutMs: 300_000 };

export const AS_APP =
  "psql -XAtq -v ON_ERROR_STOP=1 'host=localhost port=6432 dbname=app user=app passfile=/etc/pgcm/app.pgpass'";

/** Runs statements in the PostgreSQL of this host, without PgBouncer. */
export async function direct(hosts: Hosts, host: string, statements: string): Promise<string> {
  const psql = 'cd / && runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1 app';
  return (await hosts.check(host, psql, { input: statements })).trim();
}

export async function statusOn(hosts: Hosts, host: string): Promise<string> {
  const { stdout, stderr } = await hosts.run(host, 'pgcm status');
  return (stdout + stderr).replace(/\s+/g, ' ');
}

export async function untilStatus(hosts: Hosts, host: string, wanted: RegExp): Promise<string> {
  let said = '';
  const says = async (): Promise<boolean> => wanted.test((said = await statusOn(hosts, host)));
  await eventually(says, { limit: 120_000, every: 1_000 }).catch(() => assert.match(said, wanted));
  return said;
}

/** The address of the primary that has accepted a write of the application host. */
export async function untilWritten(hosts: Hosts): Promise<string> {
  const write = 'select host(inet_server_addr()), pg_current_xact_id()';
  const loop = `until ${AS_APP} -c '${write}' 2>/dev/null; do sleep 0.1; done`;
  return (await hosts.check('app1', loop, { timeoutMs: 120_000 })).split('|')[0] ?? '';
}

/** A member copies etcd a moment after a change. */
export async function untilCopied(hosts: Hosts, host: string, text: string): Promise<void> {
  await hosts.check(host, `until grep -qF '${text}' /var/lib/pgcm/etcd-copy.json; do sleep 0.2; done`);
}

/** One commit for each row of the table t. */
export function insert(hosts: Hosts, host: ReadmeHost, round: string, count: number): Promise<string> {
  const rows = Array.from({ length: count }, (_, n) => `insert into t values ('${round}', ${n});`);
  return direct(hosts, host, rows.join('\n'));
}

export async function block(
  hosts: Hosts,
  host: ReadmeHost,
  how: 'add' | 'del',
  peers: readonly ReadmeHost[],
  port = '',
): Promise<void> {
  for (const peer of peers)
    await hosts.check(host, `ip rule ${how} to ${readmeHosts[peer]} ${port} blackhole`);
}

export async function rejoin(hosts: Hosts, names: readonly ReadmeHost[]): Promise<void> {
  await Promise.all(names.map((name) => hosts.check(name, 'pgcm rejoin --yes', patient)));
  assert.doesNotMatch(await untilWell(hosts, 'app1'), /declared lost/);
}

/** Waits until all is well. `survivor` is the asynchronous standby. */
export async function roles(hosts: Hosts): Promise<Record<'primary' | 'sync' | 'survivor', ReadmeHost>> {
  const [sync, primary] = [await targetOf(hosts, 'app1'), await primaryOf(hosts)];
  const survivor = databaseHosts.find((name) => name !== sync && name !== primary) ?? assert.fail();
  for (const name of databaseHosts) await untilCopied(hosts, survivor, `/members/${name}`);
  return { primary, sync, survivor };
}
