import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { bootReadmeHosts, createCluster, debianPackage } from '../../playground/hosts/installed.js';
import { releasedPackage } from '../../playground/hosts/released-package.js';
import { databaseHosts, switchOver, untilWell, Writers } from './installed-cluster.js';
import { ETCDCTL, etcdVersion, PACKAGED } from './installed-etcd.js';

/** Version 0.6.0, the last release that ran Debian's etcd, and gave all application hosts the same rights. */
const release = '40fa8987611f417c99390fa38cebadfc7be4cf08';

const patient = { timeoutMs: 600_000 };
const APT = 'DEBIAN_FRONTEND=noninteractive apt-get --yes -o Dpkg::Options::=--force-unsafe-io';

// Each test continues with the cluster of the one before it. app1 keeps the earlier release throughout.
describe("a cluster on Debian's etcd gets the one in pgcm's package", () => {
  let hosts: Hosts;
  let writers: Writers;
  let debians = '';
  let packaged = '';
  const versions = (): Promise<string[]> =>
    Promise.all(databaseHosts.map((name) => etcdVersion(hosts, name)));
  const status = (): Promise<string> => hosts.check('pg01', 'pgcm status --json');

  before(async () => {
    const file = await releasedPackage(release);
    hosts = await bootReadmeHosts({
      name: 't-etcd-up',
      isInstalled: true,
      file,
      keepsDebiansPgbouncer: false,
    });
    await createCluster(hosts, () => undefined);
    await untilWell(hosts, 'app1');
    debians = await etcdVersion(hosts, 'pg01');
    writers = await Writers.start(hosts, ['app1']);
  });
  after(() => hosts.end());

  it("an update of the package keeps Debian's etcd, also through apt autoremove, and the status names it", async () => {
    const file = await debianPackage();
    for (const name of databaseHosts) {
      await hosts.copy(file, name, '/root/pgcm.deb');
      await hosts.check(name, `${APT} install ./pgcm.deb`, patient);
    }
    packaged = await etcdVersion(hosts, 'pg01', PACKAGED);
    assert.notEqual(packaged, debians);
    // A witness lacks the file that protects PostgreSQL's packages.
    await hosts.check('pg02', 'rm /etc/apt/apt.conf.d/02pgcm-autoremove');
    await hosts.check('pg02', `${APT} autoremove -o APT::AutoRemove::SuggestsImportant=false`, patient);
    await hosts.check('pg02', 'systemctl restart pgcm-etcd');
    await untilWell(hosts, 'pg01');
    assert.deepEqual(await versions(), [debians, debians, debians]);
    assert.match(await status(), /etcd [\d.]+ has known bypasses of its access control/);
  });

  it("a host without Debian's etcd joins", async () => {
    await hosts.check('pg03', `pgcm leave && ${APT} purge etcd-server`, patient);
    const [, token] = /(?:echo|--token) (\S+)/.exec(await hosts.check('pg01', 'pgcm token')) ?? [];
    await hosts.check('pg03', `pgcm join pg01 --token ${token}`, patient);
    await untilWell(hosts, 'pg01');
    assert.deepEqual(await versions(), [debians, debians, packaged]);
  });

  it("the status's cure confines the application host, and upgrades etcd, without an error for a client", async () => {
    const forge = `${ETCDCTL} put /pgcm/upkeep/other '{}' && ${ETCDCTL} del /pgcm/upkeep/other`;
    await hosts.check('app1', forge);
    for (const name of databaseHosts) await hosts.check(name, 'pgcm update-setup', patient);
    assert.match((await hosts.run('app1', forge)).stderr, /permission denied/);
    assert.deepEqual(await versions(), [debians, debians, packaged]);
    await hosts.check('pg01', 'pgcm restart --pending', patient);
    assert.deepEqual(await versions(), [packaged, packaged, packaged]);
    await hosts.check('app1', 'systemctl restart pgcm-proxy pgcm-upkeep');
    assert.match(await untilWell(hosts, 'app1'), /^Clients +4 proxies/m);
    assert.doesNotMatch(await status(), /known bypasses|before an update/);
    await switchOver(hosts, 'pg01');
    await writers.stopAndCheck();
  });

  it('a later package gives a member its patch release, but no other minor version', async () => {
    const inUse = '/usr/lib/pgcm/etcd-in-use/etcd';
    const [major = 0, minor = 0, patch = 0] = packaged.split('.').map(Number);
    const install = async (version: string): Promise<string> => {
      const input = `#!/bin/sh\necho 'etcd Version: ${version}'\n`;
      await hosts.check('pg02', `rm ${PACKAGED} && cat >${PACKAGED} && chmod +x ${PACKAGED}`, { input });
      await hosts.check('pg02', '/var/lib/dpkg/info/pgcm.postinst configure ""');
      return etcdVersion(hosts, 'pg02', inUse);
    };
    assert.equal(await install(`${major}.${minor + 1}.99`), packaged);
    assert.equal(await install(`${major}.${minor}.${patch - 1}`), packaged);
    assert.equal(await install(`${major}.${minor}.${patch + 1}`), `${major}.${minor}.${patch + 1}`);
  });
});
