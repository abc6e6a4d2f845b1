import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, primaryOf, switchOver, untilWell, Writers } from './installed-cluster.js';
import { Administrator, startPlainServer } from './plain-server.js';
import { bootReadmeCluster } from './readme-disks.js';
import { installSuite, runSuite, type SuiteResult } from './regression-suite.js';

export const needsMachineAlone = 'the suite runs 20 sessions at once, which take all processors';

/** The primary's settings, except those that name its files, its archive or the other members. */
const SETTINGS = `
  SELECT format('%s = %L', name, current_setting(name)) FROM pg_settings
  WHERE source IN ('configuration file', 'command line')
    AND name !~ '^(ssl|primary_|archive_|restore_command|synchronous_standby_names|data_directory)|_file$'`;

const patient = { timeoutMs: 600_000 };

describe("PostgreSQL's regression suite on the primary, with backups and a pooled writer", () => {
  let hosts: Hosts;
  let primary: Administrator;
  let reference: SuiteResult;
  let timeline: string;
  let writers: Writers;
  const members = (): readonly Administrator[] => databaseHosts.map((host) => new Administrator(hosts, host));

  before(async () => {
    hosts = await bootReadmeCluster('t-regression');
    primary = new Administrator(hosts, 'pg01');
    const backups = 'chown postgres /mnt/shared && pgcm backup setup /mnt/shared --verify-every 0';
    await hosts.check('pg01', `${backups} && pgcm backup now`, patient);
    timeline = await primary.timeline();
    const plain = await startPlainServer(hosts, await primary.check(`sql "${SETTINGS}"`));
    // Like any extension, the suite's library must be on every member.
    for (const server of [plain, ...members()]) await installSuite(hosts, server);
    reference = await runSuite(plain);
    await plain.check('pg_ctl stop');
    writers = await Writers.start(hosts, ['app1']);
  });
  after(() => hosts.end());

  it('has the results of a plain server with the same settings', async (test) => {
    // The suite's plans need a VACUUM directly after a COPY to mark all pages as visible. A standby's feedback is up to
    // a second old, and would prevent that.
    await hosts.check('pg01', 'pgcm config set hot_standby_feedback=off', patient);
    const holders = 'sql "SELECT count(xmin) FROM pg_replication_slots"';
    await eventually(async () => (await primary.check(holders)) === '0');
    const { outputs, unexpected } = await runSuite(primary);
    await hosts.check('pg01', 'pgcm config set hot_standby_feedback=on', patient);
    test.diagnostic(
      `${outputs.size} tests. Unexpected on the plain server: ${reference.unexpected || 'nothing'}`,
    );
    assert.ok(reference.outputs.size > 200);
    const different = [...reference.outputs].flatMap(([name, sum]) =>
      outputs.get(name) === sum ? [] : name,
    );
    assert.deepEqual(different, [], `these differ: ${different.join(', ')}\n${unexpected}`);
  });

  it('causes no failover, and leaves all well', async () => {
    assert.equal(await primary.timeline(), timeline);
    await untilWell(hosts, 'app1');
  });

  it('leaves a cluster that can switch over', async () => {
    // The suite leaves unlogged tables and sequences behind.
    await primary.check(`sql "ALTER DATABASE regression SET pgcm.accept_loss = '*'"`);
    await switchOver(hosts, 'pg01');
  });

  it('leaves WAL that the earlier backup replays', async () => {
    await hosts.check('pg01', 'pgcm backup verify', patient);
  });

  it('leaves data of which a new backup passes its verification', async () => {
    await hosts.check('pg01', 'pgcm backup now && pgcm backup verify', patient);
  });

  it('has cost the writer no error and no row', () => writers.stopAndCheck());

  it('leaves members with equal dumps', async () => {
    const now = new Administrator(hosts, await primaryOf(hosts));
    // The WAL has each sequence some values ahead of the primary, until it is set.
    await now.check(
      `PGDATABASE=regression sql "SELECT setval(seqrelid, pg_sequence_last_value(seqrelid)) FROM pg_sequence"`,
    );
    const end = await now.check('sql "SELECT pg_current_wal_lsn()"');
    const hasAll = `sql "SELECT NOT pg_is_in_recovery() OR pg_last_wal_replay_lsn() >= '${end}'"`;
    for (const member of members()) {
      await eventually(async () => (await member.check(hasAll)) === 't', { limit: 60_000 });
      // Each dump has a random key in these lines.
      await member.check(
        `pg_dumpall --no-unlogged-table-data | grep -avE '^.(un)?restrict ' >/mnt/shared/${member.host}.sql`,
        300,
      );
    }
    await now.check(`cd /mnt/shared; grep -q '^COPY public.tenk1 ' pg01.sql
      diff --text --from-file pg01.sql pg02.sql pg03.sql | head -n 100`);
  });
});
