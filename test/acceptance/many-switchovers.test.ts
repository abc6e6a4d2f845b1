import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';
import { withCrowd } from './awkward-crowd.js';
import { databaseHosts, primaryOf, sql, untilWell, Writers } from './installed-cluster.js';
import { connectionTo } from './installed-endpoints.js';
import { bootReadmeCluster } from './readme-disks.js';

const count = Number(process.env['PGCM_SWITCHOVERS'] ?? 6);
const withoutNftables = process.env['PGCM_WITHOUT_NFTABLES'] === '1';
const patient = { timeoutMs: 600_000 };
const names = [...databaseHosts, 'app1'] as const;
const ALL_ROWS = `select count(*), md5(string_agg(id::text, ' ' order by id)) from (${names
  .map((name) => `select id from written_on_${name}`)
  .join(' union all ')}) as rows`;

/** Sessions that are never idle. pgbench goes on without a client that gets an error, and prints that. */
const BUSY_SESSIONS = `printf '%s\\n' 'BEGIN;' 'SELECT pg_sleep(0.02);' 'COMMIT;' >/root/busy.sql
  exec pgbench -n -M prepared -c 3 -T 36000 -f /root/busy.sql '${connectionTo(6433)}' 2>/root/busy.err`;

describe(`${count} switchovers in a row, on installed hosts with backups`, () => {
  let hosts: Hosts;
  let writers: Writers;
  before(async () => {
    hosts = await bootReadmeCluster('t-many-switchovers');
    if (withoutNftables) {
      for (const host of names) await hosts.check(host, 'rm /usr/sbin/nft && systemctl restart pgcm-proxy');
      await eventually(async () => /cannot\s+delay\s+packets/.test(await untilWell(hosts, 'app1')), {
        limit: 90_000,
      });
    }
    await hosts.check('pg01', 'install --directory --owner=postgres /mnt/shared/backups');
    await hosts.check('pg01', 'pgcm backup setup /mnt/shared/backups --verify-every 0', patient);
    // The awkward crowd needs pools. The sessions use port 6433.
    await hosts.check('pg01', 'pgcm config set pool-mode=transaction', patient);
    writers = await Writers.start(hosts, names);
    // Neither a backup nor a preparation may depend on what a site has set for its superuser or in its database postgres.
    const rules = `CREATE FUNCTION refuse() RETURNS event_trigger LANGUAGE plpgsql AS 'BEGIN RAISE ''no DDL''; END';
      CREATE EVENT TRIGGER no_ddl ON ddl_command_start EXECUTE FUNCTION refuse();
      ALTER ROLE postgres IN DATABASE postgres SET statement_timeout = 1`;
    await hosts.check('pg01', 'cd / && runuser -u postgres -- psql -X -v ON_ERROR_STOP=1', { input: rules });
    await hosts.check('pg01', 'pgcm backup now', patient);
    await untilWell(hosts, 'app1');
  });
  after(() => hosts.end());

  async function switchOften(): Promise<void> {
    for (let number = 1; number <= count; number += 1) {
      const target = databaseHosts[number % databaseHosts.length] ?? '';
      const { status, stdout, stderr } = await hosts.run('pg01', `pgcm failover --to ${target}`, patient);
      // The command logs this if it closes sessions, or has waited in vain for a relay.
      assert.doesNotMatch(stderr, /sessions\.close/);
      assert.equal(status, 0, `switchover ${number}: ${stdout}${stderr}`);
      assert.doesNotMatch(stderr, /preparation\.error/);
      assert.equal(await primaryOf(hosts), target);
    }
  }

  it('cost clients no error and no commit', async (t) => {
    await hosts.check(
      'app1',
      'cat >/root/sessions.sh && systemd-run --unit=busy-sessions sh /root/sessions.sh',
      {
        input: BUSY_SESSIONS,
      },
    );
    t.after(() => hosts.check('app1', 'systemctl stop busy-sessions'));
    // Only the packet rule protects clients that cancel statements, or reach the limit of their role.
    await (withoutNftables ? switchOften() : withCrowd(hosts, switchOften));
    await writers.stopAndCheck();
    assert.equal(
      await hosts.check('app1', 'cat /root/busy.err; systemctl is-active busy-sessions'),
      'active\n',
    );
  });

  it('need no repair', async () => {
    for (const host of databaseHosts) {
      const log = await hosts.check(host, 'journalctl --boot --output=cat --unit=pgcm-supervise');
      const sinceFirstMove = log.slice(log.indexOf('"prepare_move"'));
      assert.match(sinceFirstMove, /"native\.handed_over"/);
      assert.doesNotMatch(sinceFirstMove, /"native\.(repaired|copy)"/);
    }
  });

  it('leave an archive from which the first backup reaches every row', async () => {
    const folder = '/var/tmp/copy';
    const ask = `cd / && runuser -u postgres -- psql -XAt -h ${folder} app -c "${ALL_ROWS}"`;
    const restored = await hosts.check(
      'pg01',
      `pgcm restore --to latest --into ${folder} >&2 && ${ask}`,
      patient,
    );
    assert.equal(restored.trim(), await sql(hosts, 'app1', ALL_ROWS));
    assert.match(restored, /^[1-9]\d{2,}\|/);
  });
});
