import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import {
  bootReadmeHosts,
  createCluster,
  debianPackage,
  type ReadmeHost,
} from '../../playground/hosts/installed.js';
import { releasedTemplates } from '../../src/setup/update/released-template.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import {
  databaseHosts,
  primaryOf,
  sql,
  switchOver,
  targetOf,
  untilWell,
  Writers,
} from './installed-cluster.js';
import { bouncerPids, checkEndpoints, checkSlowReader } from './installed-endpoints.js';
import { releasedPackage } from '../../playground/hosts/released-package.js';

export const needsMachineAlone = 'clients write on all four hosts, while the packages are installed';

/** The commit of the release from which the hosts are upgraded. */
const release = 'ac0a86a83879a7fa2057bd740efd5d238b6edddc';

const checksum = "select count(*), md5(string_agg(word, '' order by id)) from kept";

describe('an upgrade from the released package, host by host, while clients write on every host', () => {
  let hosts: Hosts | undefined;
  let current: string;
  let writers: Writers;
  let kept: string;
  const upgraded = new Set<ReadmeHost>();
  const oldHost = (): ReadmeHost => databaseHosts.find((name) => !upgraded.has(name)) ?? assert.fail();
  const cluster = (): Hosts => hosts ?? assert.fail('the hosts have not booted');

  before(async () => {
    const file = await releasedPackage(release);
    current = await debianPackage();
    hosts = await bootReadmeHosts({ name: 't-upgrade', isInstalled: true, file });
    await createCluster(hosts, () => undefined);
    await untilWell(hosts, 'app1');
    await sql(
      hosts,
      'app1',
      'create table kept as select id, md5(id::text) as word from generate_series(1, 10000) id',
    );
    kept = await sql(hosts, 'app1', checksum);
    writers = await Writers.start(hosts, ['pg01', 'pg02', 'pg03', 'app1']);
  });
  after(() => hosts?.end());

  /** The process ids of pgcm's proxy, and of the servers that an upgrade must not restart. */
  async function processes(host: ReadmeHost): Promise<{ proxy: string; servers: string }> {
    const postmaster = host === 'app1' ? ':' : 'head -n 1 /var/lib/postgresql/*/pgcm/postmaster.pid';
    return {
      proxy: await cluster().check(host, 'systemctl show --property=MainPID --value pgcm-proxy'),
      servers: await cluster().check(host, `pidof pgbouncer etcd && ${postmaster}`),
    };
  }

  async function upgrade(host: ReadmeHost): Promise<void> {
    // After a switchover, pgcm may still be rewinding a member, which restarts its PostgreSQL.
    await untilWell(cluster(), host);
    const before = await processes(host);
    await cluster().copy(current, host, '/root/pgcm.deb');
    const said = await cluster().check(host, 'apt install --yes ./pgcm.deb', { timeoutMs: 300_000 });
    upgraded.add(host);
    assert.match(said, /^1 upgraded|Upgrading: 1,/m);
    assert.equal(
      await cluster().check(host, 'cat /usr/lib/pgcm/dist/pgcm/build.json'),
      readFileSync(packageFile('dist/pgcm/build.json'), 'utf8'),
    );
    await untilWell(cluster(), host);
    // The release had neither bubblewrap, nor a unit that lets it run.
    assert.doesNotMatch((await cluster().run(host, 'pgcm status --verbose')).stdout, /^Limit /m);
    const now = await processes(host);
    assert.notEqual(now.proxy, before.proxy);
    assert.equal(now.servers, before.servers);
  }

  async function switchOverUnderLoad(on: ReadmeHost): Promise<void> {
    await writers.untilAllWrite();
    await switchOver(cluster(), on);
  }

  it('a switchover works before the upgrade', () => switchOverUnderLoad('pg01'));

  it('after the upgrade of a standby, the primary moves to the new build, and back to the old one', async () => {
    const standby = await targetOf(cluster(), 'pg01');
    await upgrade(standby);
    await switchOverUnderLoad(oldHost());
    assert.equal(await primaryOf(cluster()), standby);
    await switchOverUnderLoad(standby);
  });

  it('after the upgrade of the running primary, both builds can command a switchover', async () => {
    const primary = await primaryOf(cluster());
    await upgrade(primary);
    await switchOverUnderLoad(oldHost());
    await switchOverUnderLoad(primary);
  });

  it('a switchover works after the upgrade of the application host', async () => {
    await upgrade('app1');
    await switchOverUnderLoad(oldHost());
  });

  it('a switchover works after the upgrade of the last host', async () => {
    const last = oldHost();
    await upgrade(last);
    await switchOverUnderLoad(last);
  });

  const template = '/etc/pgbouncer/pgbouncer.ini.template';
  const files = `${template} /etc/pgcm/config.toml`;
  const sums = (host: ReadmeHost): Promise<string> => cluster().check(host, `sha256sum ${files}`);

  /** Runs the command, checks what holds on every host, and returns its output. */
  async function updateSetup(host: ReadmeHost): Promise<string> {
    await untilWell(cluster(), host);
    const [before, [pooled]] = [await sums(host), await bouncerPids(cluster(), host)];
    assert.match(
      await cluster().check(host, 'pgcm update-setup --dry-run'),
      /added pgbouncer-session-port = 6433/,
    );
    assert.equal(await sums(host), before);
    const said = await cluster().check(host, 'pgcm update-setup');
    assert.doesNotMatch(said, /started with tcp_user_timeout/);
    const copies = await cluster().check(host, `sha256sum ${files.replace(/\S+/g, '$&.before-update')}`);
    assert.equal(copies.replaceAll('.before-update', ''), before);
    await checkEndpoints(cluster(), host);
    const [after, pids] = [await sums(host), await bouncerPids(cluster(), host)];
    assert.equal(pids[0], pooled);
    assert.doesNotMatch(await cluster().check(host, 'pgcm update-setup'), /^ {2}change |restart pgcm/m);
    assert.deepEqual([await sums(host), await bouncerPids(cluster(), host)], [after, pids]);
    return said;
  }

  it('update-setup gives a host the new endpoints and defaults, without a restart of its PgBouncer', async () => {
    // These are the very templates that the command takes for unchanged.
    for (const [host, kind] of [
      ['pg01', 'database'],
      ['app1', 'app'],
    ] as const) {
      // oxfmt-ignore
      assert.ok((await releasedTemplates(kind, 5432)).includes(await cluster().check(host, `cat ${template}`)));
      assert.match(
        await updateSetup(host),
        /change {2}max_client_conn = 10000 \(was: max_client_conn = 1000\)/,
      );
    }
    await checkSlowReader(cluster(), 'app1');
    await switchOverUnderLoad('pg02');
  });

  it("update-setup keeps the site's changes, in files from a Windows editor", async () => {
    const edits = `sed -i 's/^max_client_conn.*/max_client_conn = 700/; s/^default_pool_size.*/; caf\\xe9\\ndefault_pool_size = 9/' ${template}
      sed -i 's/$/\\r/' ${files} && sed -i '1s/^/\\xef\\xbb\\xbf/' /etc/pgcm/config.toml`;
    await cluster().check('pg02', edits);
    assert.match(await updateSetup('pg02'), /keep +max_client_conn = 700: this is your own value/);
    const own = `grep -acP '^(max_client_conn = 700|default_pool_size = 9|; caf\\xe9)\\r$' ${template}`;
    assert.equal(await cluster().check('pg02', `LC_ALL=C ${own}`), '3\n');
    assert.equal((await cluster().run('pg02', `grep -ahv $'\\r$' ${files}`)).stdout, '');
  });

  it('update-setup leaves out what would not work on a host, and says why', async () => {
    const dropIn = '/etc/systemd/system/pgbouncer.service.d/ours.conf';
    const listener = `/usr/lib/pgcm/bin/node -e 'net.createServer().listen(6434, "127.0.0.1")'`;
    await cluster().check('pg03', 'bash -es', {
      input: `printf '[Service]\\nLimitNOFILE=4096\\n' | install -D -m 644 /dev/stdin ${dropIn}
        systemctl daemon-reload
        systemd-run --unit other ${listener}
        until ss -Hlt 'sport = :6434' | grep -q .; do sleep 0.1; done
        sed -i '1s/^/\\xef\\xbb\\xbf/' ${template}`,
    });
    const said = await cluster().check('pg03', 'pgcm update-setup');
    assert.match(said, /keep +max_client_conn = 1000: PgBouncer may open only 4096 files/);
    assert.match(said, /read-only endpoint stays off: another program listens on port 6434/);
    await cluster().check('pg03', `rm ${dropIn} && systemctl daemon-reload && systemctl stop other`);
    assert.match(await cluster().check('pg03', 'pgcm update-setup'), /change {2}max_client_conn = 10000/);
    await checkEndpoints(cluster(), 'pg03');
    await switchOverUnderLoad('pg03');
  });

  it('no client has seen an error, and no row is lost', async () => {
    await writers.stopAndCheck();
    assert.equal(await sql(cluster(), 'app1', checksum), kept);
  });

  it('the upgraded cluster replaces a primary that loses power, and takes it back after a reboot', async () => {
    await untilWell(cluster(), 'app1');
    const lost = await primaryOf(cluster());
    await cluster().kill(lost);
    const isReplaced = async (): Promise<boolean> =>
      new RegExp(`^Route .*\\((?!${lost})pg0\\d\\)`, 'm').test(
        (await cluster().run('app1', 'pgcm status --verbose')).stdout,
      );
    await eventually(isReplaced, { limit: 60_000, every: 200, what: 'another member is the primary' });
    await cluster().start(lost);
    await untilWell(cluster(), lost);
    await checkEndpoints(cluster(), lost);
    assert.equal(await sql(cluster(), 'app1', checksum), kept);
  });
});
