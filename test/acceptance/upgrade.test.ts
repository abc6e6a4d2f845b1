import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { databaseHosts, untilWell } from './installed-cluster.js';
import { bouncerPids, checkEndpoints } from './installed-endpoints.js';
import { rollingUpgrade, type Release, type Upgraded } from './rolling-upgrade.js';

export const needsMachineAlone = 'clients write on all four hosts, while the packages are installed';

const last: Release = { commit: '760b59e1b0b48e1e9b5588ba1931915e3d4b1aca', keepsDebiansPgbouncer: false };

describe('a rolling upgrade from the last release', () => rollingUpgrade(last, updateSetupTests));

function updateSetupTests({ cluster, switchOverUnderLoad }: Upgraded): void {
  it('update-setup applies every new default, without a restart of a PgBouncer', async () => {
    for (const host of [...databaseHosts, 'app1'] as const) {
      await untilWell(cluster(), host);
      const template = (): Promise<string> =>
        cluster().check(host, 'cat /etc/pgbouncer/pgbouncer.ini.template');
      const pids = await bouncerPids(cluster(), host);
      assert.match(await template(), /^logfile =/m);
      // Nobody has edited the template, so no value may pass for the site's own.
      assert.doesNotMatch(await cluster().check(host, 'pgcm update-setup'), /^ {2}keep /m);
      assert.doesNotMatch(await template(), /^logfile =/m);
      await checkEndpoints(cluster(), host);
      assert.deepEqual(await bouncerPids(cluster(), host), pids);
    }
    await switchOverUnderLoad('pg02');
  });
}
