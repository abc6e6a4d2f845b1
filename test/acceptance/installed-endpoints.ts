/** Checks of the three endpoints, for clusters that were installed from the Debian package. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { sql } from './installed-cluster.js';

export const bouncerUnits = ['pgbouncer', 'pgcm-pgbouncer@session', 'pgcm-pgbouncer@read-only'] as const;

export const connectionTo = (port: number): string =>
  `host=localhost port=${port} dbname=app user=app passfile=/etc/pgcm/app.pgpass sslmode=require`;

/** The process ID of each PgBouncer, in the order of `bouncerUnits`. */
export async function bouncerPids(hosts: Hosts, host: ReadmeHost): Promise<readonly string[]> {
  const said = await hosts.check(host, `systemctl show --property=MainPID --value ${bouncerUnits.join(' ')}`);
  return said.trim().split(/\s+/);
}

/** Checks that each endpoint speaks TLS, leads to the right kind of server, and may open enough files. */
export async function checkEndpoints(hosts: Hosts, host: ReadmeHost): Promise<void> {
  const isStandby = async (port: number): Promise<string> => {
    const { stdout, stderr } = await hosts.run(
      host,
      `psql -XAtc 'select pg_is_in_recovery()' '${connectionTo(port)}'`,
    );
    return (stdout + stderr).trim();
  };
  assert.deepEqual([await isStandby(6432), await isStandby(6433)], ['f', 'f'], host);
  // A standby that has just started gets readers only after it has been healthy for a while.
  const what = `the read-only endpoint of ${host} leads to a standby`;
  await eventually(async () => (await isStandby(6434)) === 't', { limit: 60_000, every: 500, what });
  for (const pid of await bouncerPids(hosts, host)) {
    const [, soft] = /^Max open files +(\d+)/m.exec(await hosts.check(host, `cat /proc/${pid}/limits`)) ?? [];
    assert.ok(Number(soft) >= 12_000, `a PgBouncer on ${host} may open only ${soft} files`);
  }
}

/** Dumps a table that is larger than all socket buffers, and reads nothing of it for 8 s. */
export async function checkSlowReader(hosts: Hosts, host: ReadmeHost): Promise<void> {
  const rows = "select repeat('x', 1000) from generate_series(1, 50000)";
  const create = `create table if not exists wide as ${rows}`;
  await hosts.check(host, `psql -Xqc "${create}" '${connectionTo(6432)}'`);
  const readers = [
    `pg_dump --table wide '${connectionTo(6433)}'`,
    ...[6432, 6434].map((port) => `psql -Xc "copy (${rows}) to stdout" '${connectionTo(port)}'`),
  ];
  const counts = readers.map((reader) =>
    hosts.check(host, `set -o pipefail; ${reader} | (sleep 8; grep -c ^xxx)`),
  );
  assert.deepEqual(await Promise.all(counts), ['50000\n', '50000\n', '50000\n']);
}

/** Restarts the pooled PgBouncer during a long transaction, which must end. No connection may be refused. */
export async function restartPooled(hosts: Hosts, host: ReadmeHost): Promise<void> {
  const [old] = await bouncerPids(hosts, host);
  const knock =
    'touch /run/knock; while [ -e /run/knock ]; do (: </dev/tcp/127.0.0.1/6432) 2>&1; sleep 0.005; done';
  const knocks = hosts.check(host, knock, { timeoutMs: 300_000 });
  const long = sql(hosts, host, "select 'ended' from pg_sleep(12)");
  await eventually(
    async () =>
      (await sql(hosts, host, "select count(*) from pg_stat_activity where wait_event = 'PgSleep'")) === '1',
  );
  await hosts.check(host, 'systemctl restart pgbouncer');
  assert.notEqual((await bouncerPids(hosts, host))[0], old);
  assert.equal(await long, 'ended');
  await hosts.check(host, 'rm /run/knock');
  assert.doesNotMatch(await knocks, /refused/);
  await eventually(async () => (await hosts.run(host, `kill -0 ${old}`)).status !== 0, { every: 200 });
  await checkEndpoints(hosts, host);
  await hosts.check(host, 'test -S /run/postgresql/.s.PGSQL.6432');
  const serving = await hosts.check(host, 'cat /run/postgresql/pgbouncer.pid');
  assert.equal((await bouncerPids(hosts, host))[0], serving.trim());
}

/** Chooses transaction pooling for all databases, or goes back to the default. Connected clients can be closed. */
export async function setPooling(hosts: Hosts, isOn: boolean): Promise<void> {
  const change = isOn ? 'set pool-mode=transaction --force' : 'unset pool-mode';
  await hosts.check('pg01', `pgcm config ${change}`, { timeoutMs: 120_000 });
}
