import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { after, before, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import {
  bootReadmeHosts,
  createCluster,
  debianPackage,
  type ReadmeHost,
} from '../../playground/hosts/installed.js';
import { lastRelease } from '../../playground/last-release.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { eventually } from '../support/eventually.js';
import { upgradeSteps } from '../support/upgrade-steps.js';
import {
  databaseHosts,
  logsIn,
  primaryOf,
  sql,
  switchOver,
  targetOf,
  untilWell,
  Writers,
} from './installed-cluster.js';
import { checkEndpoints } from './installed-endpoints.js';
import { releasedPackage } from '../../playground/hosts/released-package.js';

export interface Release {
  /** The release that sets the cluster up. An older one is then upgraded to the last, without `pgcm update-setup`. */
  readonly commit: string;
  /** Whether the release came without the backport of PgBouncer. */
  readonly keepsDebiansPgbouncer: boolean;
}

/** Checks that the package of this checkout refuses these hosts, and installs the last release on them. */
export async function goThroughLastRelease(hosts: Hosts, names: readonly ReadmeHost[]): Promise<void> {
  const [current, last] = [await debianPackage(), await releasedPackage(lastRelease)];
  const install = 'DEBIAN_FRONTEND=noninteractive apt-get install --yes ./pgcm.deb 2>&1';
  for (const host of names) {
    const before = await hosts.check(host, 'pgcm version');
    await hosts.copy(current, host, '/root/pgcm.deb');
    assert.match((await hosts.run(host, install, { timeoutMs: 300_000 })).stdout, /to 0\.6\.0 first/);
    assert.equal(await hosts.check(host, 'pgcm version'), before);
    await hosts.copy(last, host, '/root/pgcm.deb');
    await hosts.check(host, install, { timeoutMs: 300_000 });
    await untilWell(hosts, host);
  }
}

export interface Upgraded {
  readonly cluster: () => Hosts;
  readonly switchOverUnderLoad: (on: ReadmeHost) => Promise<void>;
}

/** Each function declares further tests. */
export interface FurtherTests {
  /** While all hosts have the released package. */
  readonly before?: (upgraded: Upgraded) => void;
  /** While one database host still has the released package, and clients write. */
  readonly mixed?: (upgraded: Upgraded, oldHost: () => ReadmeHost) => void;
  /** When all hosts have the new package, and clients still write. */
  readonly underLoad: (upgraded: Upgraded) => void;
  /** These may destroy the cluster. */
  readonly last?: (upgraded: Upgraded) => void;
}

export const checksum = "select count(*), md5(string_agg(word, '' order by id)) from kept";

/** Declares the tests of an upgrade from a released package, host by host, while clients write on every host. */
export function rollingUpgrade({ commit, keepsDebiansPgbouncer }: Release, further: FurtherTests): void {
  const steps = upgradeSteps();
  let hosts: Hosts | undefined;
  let current: string;
  let writers: Writers;
  let kept: string;
  const upgraded = new Set<ReadmeHost>();
  const oldHost = (): ReadmeHost => databaseHosts.find((name) => !upgraded.has(name)) ?? assert.fail();
  const cluster = (): Hosts => hosts ?? assert.fail('the hosts have not booted');

  before(async () => {
    const file = await releasedPackage(commit);
    current = await debianPackage();
    hosts = await bootReadmeHosts({
      name: `t-from-${commit.slice(0, 4)}`,
      isInstalled: true,
      file,
      keepsDebiansPgbouncer,
    });
    await createCluster(hosts, () => undefined);
    await untilWell(hosts, 'app1');
    await sql(
      hosts,
      'app1',
      'create table kept as select id, md5(id::text) as word from generate_series(1, 10000) id',
    );
    kept = await sql(hosts, 'app1', checksum);
    const writing: ReadmeHost[] = ['pg01', 'pg02', 'pg03', 'app1'];
    // In early releases, `pgcm join` returns before that host's PgBouncer has the logins.
    for (const host of writing) await eventually(() => logsIn(cluster(), host));
    if (commit !== lastRelease) await goThroughLastRelease(hosts, writing);
    writers = await Writers.start(hosts, writing);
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
    // The input answers apt's question.
    const said = await cluster().check(host, steps.install, { timeoutMs: 300_000, input: 'y\n' });
    upgraded.add(host);
    assert.match(said, /^1 upgraded|Upgrading: 1,/m);
    assert.equal(
      await cluster().check(host, 'cat /usr/lib/pgcm/dist/pgcm/build.json'),
      readFileSync(packageFile('dist/pgcm/build.json'), 'utf8'),
    );
    await untilWell(cluster(), host);
    // Version 0.1.0 had neither bubblewrap, nor a unit that lets it run.
    assert.doesNotMatch((await cluster().run(host, 'pgcm status --verbose')).stdout, /^Limit /m);
    const now = await processes(host);
    assert.notEqual(now.proxy, before.proxy);
    assert.equal(now.servers, before.servers);
  }

  async function switchOverUnderLoad(on: ReadmeHost, to?: ReadmeHost): Promise<void> {
    await writers.untilAllWrite();
    await switchOver(cluster(), on, to);
  }

  further.before?.({ cluster, switchOverUnderLoad });

  it('a switchover works before the upgrade', () => switchOverUnderLoad('pg01'));

  it('after the upgrade of a standby, the primary moves to the new build, and back to the old one', async () => {
    const standby = await targetOf(cluster(), 'pg01');
    await upgrade(standby);
    // While its supervise restarted, the other standby may have become the synchronous one.
    await switchOverUnderLoad(oldHost(), standby);
    assert.equal(await primaryOf(cluster()), standby);
    await switchOverUnderLoad(standby);
    assert.ok(!upgraded.has(await primaryOf(cluster())));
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

  further.mixed?.({ cluster, switchOverUnderLoad }, oldHost);

  it('a switchover works after the upgrade of the last host', async () => {
    const last = oldHost();
    await upgrade(last);
    await switchOverUnderLoad(last);
  });

  further.underLoad({ cluster, switchOverUnderLoad });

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
    // A host of the first release has only the pooled endpoint.
    if (commit === lastRelease) await checkEndpoints(cluster(), lost);
    else await eventually(() => logsIn(cluster(), lost));
    assert.equal(await sql(cluster(), 'app1', checksum), kept);
  });

  further.last?.({ cluster, switchOverUnderLoad });
}
