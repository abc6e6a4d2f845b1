import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import type { Hosts } from '../../playground/hosts/hosts.js';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, untilWell, Writers } from './installed-cluster.js';
import { connectionTo } from './installed-endpoints.js';
import { bootReadmeCluster } from './readme-disks.js';
import { whileStarved } from './starved-host.js';

const allHosts = [...databaseHosts, 'app1'] as const;

/** Longer than the slowest regular check of pgcm, and than PgBouncer's server_lifetime. */
const MINUTE = 65_000;

describe('an installed cluster', () => {
  let hosts: Hosts;
  before(async () => {
    hosts = await bootReadmeCluster('t-idle-and-busy');
  });
  after(() => hosts.end());

  const ask = async (host: ReadmeHost, statement: string): Promise<string> =>
    (await hosts.check(host, 'cd / && runuser -u postgres -- psql -XAtq', { input: statement })).trim();

  /** The lines of all log files of PostgreSQL and PgBouncer, and the journal of pgcm's units. */
  async function logs(names: readonly ReadmeHost[] = allHosts): Promise<readonly string[]> {
    const journal = `journalctl --quiet --output=short-precise --unit 'pgcm*' --unit pgbouncer`;
    const texts = names.map((host) =>
      hosts.check(host, `(cat /var/log/postgresql/*.log; ${journal}) | sed 's/^/${host}: /'`),
    );
    return (await Promise.all(texts)).flatMap((text) => text.split('\n'));
  }

  async function logsSince(
    earlier: readonly string[],
    names?: readonly ReadmeHost[],
  ): Promise<readonly string[]> {
    const known = new Set(earlier);
    return (await logs(names)).filter((line) => !known.has(line));
  }

  it('uses no transaction ID, writes no WAL and logs nothing while it is idle', async () => {
    // Pooled connections would be closed at the end of their lifetime, and PgBouncer logs that.
    for (const host of allHosts) await hosts.check(host, 'systemctl restart pgbouncer');
    // PostgreSQL itself has work left from the start.
    await ask('pg01', 'ALTER SYSTEM SET autovacuum = off; SELECT pg_reload_conf(); CHECKPOINT');
    const state = (): Promise<string> =>
      ask('pg01', 'SELECT pg_snapshot_xmax(pg_current_snapshot()), pg_current_wal_insert_lsn()');
    // It writes a last record within 15 s of the last change.
    const isSettled = async (): Promise<boolean> => {
      const first = await state();
      await sleep(16_000);
      return first === (await state());
    };
    assert.ok((await isSettled()) || (await isSettled()), 'the primary keeps writing');
    const [first, lines] = [await state(), await logs()];
    await sleep(MINUTE);
    assert.deepEqual([await state(), await logsSince(lines)], [first, []]);
    await ask('pg01', 'ALTER SYSTEM RESET autovacuum; SELECT pg_reload_conf()');
  });

  it('gives no client an error, and keeps its primary, while the processors of that host are saturated', async () => {
    const writers = await Writers.start(hosts, ['app1']);
    const until = 'until [ -e /run/enough ]';
    const psql = (port: number): string => `psql -XAtq -v ON_ERROR_STOP=1 '${connectionTo(port)}'`;
    const clients = [
      // One session, new sessions, and readers.
      `${until}; do echo 'select 1;' || break; sleep 0.5; done | ${psql(6433)}`,
      ...[6433, 6434].map((port) => `${until}; do ${psql(port)} -c 'select 1' || exit 1; sleep 0.5; done`),
    ].map((command) => hosts.run('app1', command, { timeoutMs: 600_000 }));
    const lines = await logs();
    await whileStarved(hosts, 'pg01', { share: 0.1, loops: 20 }, () => sleep(MINUTE));
    await hosts.check('app1', 'touch /run/enough');
    const said = await logsSince(lines);
    const story = said
      .filter(
        (line) => !/login attempt|closing because: (client|server life)|new connection|SSL est/.test(line),
      )
      .join('\n');
    for (const { status, stderr } of await Promise.all(clients))
      assert.deepEqual([status, stderr], [0, ''], `${stderr}\n${story}`);
    await writers.stopAndCheck();
    await untilWell(hosts, 'app1');
    assert.equal(await primaryOf(hosts), 'pg01');
    // At this load, systemd's watchdog restarts pgcm on that host. Clients must not notice that either.
    assert.deepEqual(
      said.filter((line) => /hold\.begin|sockets\.destroyed/.test(line)),
      [],
      story,
    );
  });

  it('keeps its sessions while all of PostgreSQL on the primary stalls for some seconds', async () => {
    const statements = `for i in $(seq 20); do echo 'select 1;'; sleep 0.5; done`;
    const session = hosts.check(
      'app1',
      `${statements} | psql -XAtq -v ON_ERROR_STOP=1 '${connectionTo(6433)}'`,
    );
    const count = `SELECT count(*) FROM pg_stat_activity WHERE application_name = 'psql' AND query = 'select 1;'`;
    await eventually(async () => (await ask('pg01', count)) !== '0');
    await hosts.check('pg01', 'pids=$(pgrep -x postgres); kill -STOP $pids; sleep 5; kill -CONT $pids; :');
    assert.equal(await session, '1\n'.repeat(20));
    assert.equal(await primaryOf(hosts), 'pg01');
  });
});
