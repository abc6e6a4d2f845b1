import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Hosts } from '../../playground/hosts/hosts.js';
import { createCluster, debianPackage, readmeHosts } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { commandsOf } from '../support/manual.js';
import { databaseHosts, primaryOf, sql, switchOver, untilWell } from './installed-cluster.js';
import { BUILD_TOOLS, installOlderExtensions, UPDATE_PG_CRON } from './older-extensions.js';

const OLD = '15';
const NEW = '17';
const UPGRADE = `pgcm upgrade --to ${NEW} --max-pause 2m`;
const PAGE = 'docs/extensions.md';

const PACKAGES = ['timescaledb', 'postgis-3', 'pgvector', 'cron'].map((name) => `postgresql-${NEW}-${name}`);

const SCHEMA = `
  CREATE TABLE readings (id int, at timestamptz NOT NULL, place geometry(Point), embedding vector(2));
  SELECT create_hypertable('readings', 'at');
  CREATE INDEX ON readings USING gist (place);
  CREATE INDEX ON readings USING hnsw (embedding vector_l2_ops);
  CREATE TABLE ticks (at timestamptz)`;

/** Each column must equal the number of readings. */
const ANSWERS = `SET enable_seqscan = off; SELECT
  (SELECT count(*) FROM show_chunks('readings')),
  (SELECT count(DISTINCT time_bucket('1 day', at)) FROM readings),
  (SELECT count(*) FROM readings WHERE ST_DWithin(place, ST_Point(0, 0), 100)),
  (SELECT id FROM readings ORDER BY embedding <-> '[100,0]' LIMIT 1)`;

describe('a cluster with TimescaleDB, PostGIS, pgvector and pg_cron', () => {
  let hosts: Hosts;
  let readings = 0;
  const run = (host: string, command: string): Promise<string> =>
    hosts.check(host, `cd / && ${command}`, { timeoutMs: 300_000 });

  before(async () => {
    const pgcm = await debianPackage();
    const packages = [...PACKAGES, ...BUILD_TOOLS];
    hosts = await Hosts.create({
      name: 't-extensions',
      release: 'trixie',
      preinstalled: { name: 'extensions', packages },
    });
    await hosts.up('pg01', readmeHosts.pg01);
    await installOlderExtensions(hosts, 'pg01');
    await run(
      'pg01',
      "pg_lsclusters --no-header | awk '{ print $1, $2 }' | xargs -L 1 pg_dropcluster --stop",
    );
    await hosts.copy(pgcm, 'pg01', '/root/pgcm.deb');
    await run('pg01', 'apt-get install --yes /root/pgcm.deb');
    // The new version appears on the hosts only before the upgrade.
    await run('pg01', `mv /usr/lib/postgresql/${NEW} /root/postgresql`);
    for (const [host, address] of Object.entries({ ...readmeHosts, new1: '10.0.0.5' }))
      if (host !== 'pg01') await hosts.up(host, address, 'pg01');
    await createCluster(hosts, () => undefined);
    await untilWell(hosts, 'app1');
  });
  after(() => hosts.end());

  async function asPostgres(host: string, input: string, socket = '/var/run/postgresql'): Promise<string> {
    const psql = `cd / && runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1 -h ${socket} app`;
    return (await hosts.check(host, psql, { input })).trim();
  }

  const expected = (): string => Array.from({ length: 4 }, () => readings).join('|');

  /** Adds a reading in a new chunk, reads all of them, and waits for the next run of the job. */
  async function checkExtensions(ask = (query: string) => sql(hosts, 'app1', query)): Promise<void> {
    readings += 1;
    await ask(
      `INSERT INTO readings VALUES (${readings}, '${2000 + readings}-01-01', ST_Point(${readings}, 0), '[${readings},0]')`,
    );
    assert.equal(await ask(ANSWERS), expected());
    const ticks = `SELECT count(*) FROM ticks WHERE at > '${await ask('SELECT now()')}'`;
    await eventually(async () => (await ask(ticks)) !== '0', {
      limit: 60_000,
      every: 500,
      what: 'the job of pg_cron runs',
    });
  }

  it('gets them as the manual says', async () => {
    await run('pg01', commandsOf(PAGE, 'Preload').join());
    const primary = await primaryOf(hosts);
    for (const name of ['timescaledb', 'postgis', 'vector', 'pg_cron'])
      await run(primary, commandsOf(PAGE, 'Create', { timescaledb: name }).join());
    await asPostgres(primary, 'GRANT USAGE ON SCHEMA cron TO app');
    await sql(hosts, 'app1', SCHEMA);
    await run(
      'pg01',
      'install -d -o postgres /mnt/shared/backups && pgcm backup setup /mnt/shared/backups --encrypt --verify-every 0 && pgcm backup now',
    );
  });

  it('updates one as the manual says', async () => {
    // The old version has no schedules in seconds.
    const schedule = "SELECT cron.schedule('2 seconds', 'INSERT INTO ticks VALUES (now())')";
    const [restart = '', update = ''] = commandsOf(PAGE, 'Update');
    for (const host of [...databaseHosts, 'new1']) await run(host, UPDATE_PG_CRON);
    await assert.rejects(sql(hosts, 'app1', schedule), /invalid schedule/);
    await run('pg01', restart);
    await run(await primaryOf(hosts), update);
    await sql(hosts, 'app1', schedule);
    await checkExtensions();
  });

  it('keeps them in a switchover', async () => {
    await switchOver(hosts, 'pg01');
    await checkExtensions();
  });

  it('keeps them when the primary loses its power', async () => {
    await untilWell(hosts, 'app1');
    const lost = await primaryOf(hosts);
    await hosts.kill(lost);
    await eventually(async () => (await primaryOf(hosts).catch(() => lost)) !== lost, {
      limit: 60_000,
      every: 500,
    });
    await checkExtensions();
    await hosts.start(lost);
    await untilWell(hosts, 'app1');
    assert.equal(await asPostgres(lost, ANSWERS), expected());
  });

  it('is restored from the kit on a host that is no member', async () => {
    const primary = await primaryOf(hosts);
    const segment = await asPostgres(primary, 'SELECT pg_walfile_name(pg_switch_wal())');
    const isArchived = async (): Promise<boolean> =>
      (await run('new1', `find /mnt/shared/backups -name '${segment}-*.zst'`)) !== '';
    await eventually(isArchived, { limit: 60_000, every: 500 });
    await run(primary, 'pgcm backup kit >/mnt/shared/kit.json');
    // A scope outlives its command. The unit of `hosts.check` would take the server with it.
    await run(
      'new1',
      'systemd-run --scope pgcm restore --to latest --into /var/tmp/drill --from-backup /mnt/shared/kit.json',
    );
    assert.equal(await asPostgres('new1', ANSWERS, '/var/tmp/drill'), expected());
    await run('new1', 'runuser -u postgres -- pg_dump -h /var/tmp/drill app >/dev/null');
    await run(
      'new1',
      `runuser -u postgres -- /usr/lib/postgresql/${OLD}/bin/pg_ctl -D /var/tmp/drill/data stop`,
    );
  });

  it('is not upgraded while the new PostgreSQL of one member lacks this version of TimescaleDB', async () => {
    for (const host of [...databaseHosts, 'new1'])
      await run(host, `mv /root/postgresql /usr/lib/postgresql/${NEW}`);
    await run('pg03', `mv /usr/lib/postgresql/${NEW}/lib/timescaledb-2*.so /root`);
    await assert.rejects(
      run('pg01', `${UPGRADE} --dry-run`),
      /status 3:[^]*cannot\s+load\s+\S*timescaledb-2/,
    );
  });

  it('keeps them in a major upgrade', async () => {
    await run('pg03', `mv /root/timescaledb-2*.so /usr/lib/postgresql/${NEW}/lib`);
    await untilWell(hosts, 'pg01');
    assert.match(await run('pg01', UPGRADE), /The extension postgis has an update/);
    assert.match(await sql(hosts, 'app1', 'SHOW server_version_num'), new RegExp(`^${NEW}`));
    await checkExtensions();
    await run('pg01', 'pgcm upgrade --finish');
    await asPostgres(await primaryOf(hosts), 'SELECT postgis_extensions_upgrade()');
    await untilWell(hosts, 'pg01');
    for (const host of databaseHosts) assert.equal(await asPostgres(host, ANSWERS), expected());
  });

  it('has them again after all hosts were lost', async () => {
    await run('pg01', 'pgcm backup now && pgcm backup verify && pgcm backup kit >/mnt/shared/kit.json');
    await Promise.all(databaseHosts.map((host) => hosts.kill(host)));
    await run('new1', 'pgcm init --from-backup /mnt/shared/kit.json --force');
    await checkExtensions((query) => asPostgres('new1', query));
  });
});
