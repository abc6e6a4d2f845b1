import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { createCluster, readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';
import { addPostgresql } from '../../playground/hosts/postgresql.js';
import { eventually } from '../support/eventually.js';
import { commandsOf } from '../support/manual.js';
import { withCrowd } from './awkward-crowd.js';
import { databaseHosts, sql, switchOver, targetOf, untilWell, Writers } from './installed-cluster.js';
import { setPooling } from './installed-endpoints.js';
import { Readers } from './readers.js';
import { bootInstalledHosts } from './readme-disks.js';
import { besideSessions } from './steps/sessions.js';

const [OLD, NEW] = ['15', '17'];
const DATA = `/var/lib/postgresql/${OLD}/main`;
const ETC = `/etc/postgresql/${OLD}/main`;
const UPGRADE = `pgcm upgrade --to ${NEW} --max-pause 2m`;
const patient = { timeoutMs: 600_000 };

describe("a major upgrade of Debian 12's own server, while clients work", () => {
  let hosts: Hosts;
  let writers: Writers;
  let readers: Readers;
  before(async () => {
    // The pgBackRest of this release is too old for the new version.
    hosts = await bootInstalledHosts('t-major-upgrade', 'bookworm');
    await hosts.check('pg01', `pg_createcluster ${OLD} main --start -o listen_addresses='*'`, patient);
    // A server that is taken over keeps its own rules, which must admit the crowd.
    await hosts.check(
      'pg01',
      `echo 'host app all ${readmeHosts.app1}/32 scram-sha-256' >>${ETC}/pg_hba.conf`,
    );
    await createCluster(hosts, () => undefined, `pgcm init --existing ${DATA}`);
    const { signal } = new AbortController();
    await addPostgresql(hosts, NEW, { environment: process.env, log: () => undefined, signal });
    await untilWell(hosts, 'app1');
    // The awkward crowd needs pools.
    await setPooling(hosts, true);
    writers = await Writers.start(hosts, ['app1']);
    readers = new Readers(hosts);
  });
  after(() => hosts.end());

  const run = (host: ReadmeHost, ...commands: readonly string[]): Promise<string> =>
    hosts.check(host, ['set -e', 'cd /', ...commands].join('\n'), patient);

  async function obstacles(): Promise<string> {
    await untilWell(hosts, 'pg01');
    const { status, stdout, stderr } = await hosts.run('pg01', `${UPGRADE} --dry-run`, patient);
    assert.equal(status, 3, stdout + stderr);
    return stdout.replace(/\s+/g, ' ');
  }

  it('the dry run accepts a mount point, says that the configuration will move, and leaves it alone', async () => {
    // The mount stays for the upgrade below.
    await run(await targetOf(hosts, 'pg01'), `mount --bind ${DATA} ${DATA}`);
    await untilWell(hosts, 'pg01');

    const list = `find ${ETC} ${DATA}/*.conf -not -name postgresql.auto.conf -printf '%p %y %s %T@\\n'`;
    const files = (): Promise<readonly string[]> => Promise.all(databaseHosts.map((host) => run(host, list)));
    for (const host of databaseHosts)
      await run(host, `echo "site.host = '${host}'" >${ETC}/conf.d/site.conf`);
    const before = await files();
    const said = (await run('pg01', `${UPGRADE} --dry-run`)).replace(/\s+/g, ' ');
    assert.match(
      said,
      new RegExp(`pg01, pg02, pg03: the upgrade moves ${ETC}/postgresql.conf into the data`),
    );
    assert.match(said, /the trial run for PostgreSQL \d+ has passed/);
    assert.deepEqual(await files(), before);
  });

  it('a pgBackRest that is too old for the new version is refused', async () => {
    await run(
      'pg01',
      'install -d -o postgres /mnt/shared/backups',
      'pgcm backup setup /mnt/shared/backups --verify-every 0',
      'pgcm backup now',
    );
    assert.match(
      await obstacles(),
      new RegExp(`pgBackRest cannot back up PostgreSQL ${NEW} .* Install a newer`),
    );
    await run('pg01', 'pgcm backup off');
  });

  async function upgradeAndKillCommand(): Promise<void> {
    const command = hosts.run(
      'pg01',
      `echo $$ >/run/upgrade.pid; exec ${UPGRADE} >/run/upgrade.log`,
      patient,
    );
    const log = (): Promise<string> => hosts.check('pg01', 'cat /run/upgrade.log 2>/dev/null; true');
    let ended: string | undefined;
    void command.then(({ stderr }) => (ended = stderr));
    const isPausing = async (): Promise<boolean> => /^Pausing/m.test(await log());
    await eventually(async () => ended !== undefined || isPausing(), { limit: 300_000, every: 100 });
    assert.equal(ended, undefined, `${await log()}${ended}`);
    await hosts.check('pg01', 'kill -KILL $(cat /run/upgrade.pid)');
    await command;
    assert.doesNotMatch(await log(), /^Done/m);
    const isDone = async (): Promise<boolean> =>
      (await run('pg01', 'pgcm history')).includes(`upgrade to ${NEW}: done`);
    await eventually(isDone, { limit: 300_000, every: 2_000 });
  }

  it('the upgrade goes on if the command is killed while clients wait', async () => {
    await untilWell(hosts, 'pg01');
    await withCrowd(hosts, () => besideSessions(hosts, 'new', upgradeAndKillCommand, [6433]));
    assert.equal(await sql(hosts, 'app1', `select current_setting('server_version_num')::int / 10000`), NEW);
  });

  it('after --finish, all members run the new version, and the primary can move', async () => {
    await run('pg01', ...commandsOf('docs/upgrade.md', 'Finish, or go back').slice(0, 1));
    for (const host of databaseHosts) assert.equal(await run(host, `cat ${DATA}/PG_VERSION`), `${NEW}\n`);
    await switchOver(hosts, 'pg01');
  });

  it("Debian's tools no longer know the server, and each member has kept its settings", async () => {
    for (const host of databaseHosts) {
      assert.equal(await run(host, 'pg_lsclusters --no-header'), '');
      await run(host, 'systemctl start pgcm-renew');
      await run(host, `test -z "$(grep -l ${ETC} /etc/pgcm/config.toml /etc/pgcm/join/secrets.json)"`);
      // This part of a purge deletes the servers that Debian knows.
      const purge = `/var/lib/dpkg/info/postgresql-${OLD}.postrm purge`;
      await run(host, `DEBIAN_FRONTEND=noninteractive DPKG_MAINTSCRIPT_PACKAGE=postgresql-${OLD} ${purge}`);
      // The newest psql is conda-forge's, which looks for the socket in /tmp.
      const psql = 'runuser -u postgres -- psql -h /var/run/postgresql';
      assert.equal(await run(host, `${psql} -XAtc 'show site.host'`), `${host}\n`);
    }
    await switchOver(hosts, 'pg01');
  });

  it('no client has seen an error, and no row is lost', async () => {
    await writers.stopAndCheck();
    await readers.stopAndCheck();
  });
});
