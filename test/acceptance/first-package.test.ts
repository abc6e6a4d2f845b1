import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { databaseHosts, primaryOf, sql, untilWell } from './installed-cluster.js';
import { bouncerPids } from './installed-endpoints.js';
import { rollingUpgrade, type Release, type Upgraded } from './rolling-upgrade.js';

export const needsMachineAlone = 'clients write on all four hosts, while the packages are installed';

/** It has the oldest stored formats of a native cluster, and only the pooled endpoint. */
const first: Release = { commit: 'ac0a86a83879a7fa2057bd740efd5d238b6edddc', keepsDebiansPgbouncer: true };

describe('a rolling upgrade of hosts that have the files of the first released package', () =>
  rollingUpgrade(first, { underLoad: updateSetupTests }));

function updateSetupTests({ cluster, switchOverUnderLoad }: Upgraded): void {
  const template = '/etc/pgbouncer/pgbouncer.ini.template';
  const files = `${template} /etc/pgcm/config.toml`;

  it("update-setup keeps that release's settings and the site's, and restarts no PgBouncer", async () => {
    // As a Windows editor saves them.
    const edits = `sed -i 's/^default_pool_size.*/; caf\\xe9\\ndefault_pool_size = 9/' ${template}
      sed -i 's/$/\\r/' ${files} && sed -i '1s/^/\\xef\\xbb\\xbf/' /etc/pgcm/config.toml`;
    await cluster().check('pg02', edits);
    for (const host of new Set<ReadmeHost>([await primaryOf(cluster()), ...databaseHosts, 'app1'])) {
      await untilWell(cluster(), host);
      const [pooled] = await bouncerPids(cluster(), host);
      const said = await cluster().check(host, 'pgcm update-setup --yes');
      assert.match(said, /the session endpoint is off.*pgbouncer-session-port = 6433/);
      assert.match(
        await cluster().check(host, `cat ${template}`),
        /^max_client_conn = 1000\r?$[^]*SessionReset/m,
      );
      assert.equal((await bouncerPids(cluster(), host))[0], pooled);
      assert.equal(await sql(cluster(), host, 'select 1'), '1');
    }
    const own = `grep -acP '^(default_pool_size = 9|; caf\\xe9)\\r$' ${template}`;
    assert.equal(await cluster().check('pg02', `LC_ALL=C ${own}`), '2\n');
    assert.equal((await cluster().run('pg02', `grep -ahv $'\\r$' ${files}`)).stdout, '');
    await switchOverUnderLoad('pg02');
  });

  it('the step that it names turns an endpoint on', async () => {
    await cluster().check('app1', "sed -i '1i pgbouncer-session-port = 6433' /etc/pgcm/config.toml");
    await cluster().check('app1', 'pgcm update-setup');
    const login = 'host=localhost port=6433 user=app dbname=app passfile=/etc/pgcm/app.pgpass';
    assert.equal(await cluster().check('app1', `psql -XAt '${login}' -c 'select 1'`), '1\n');
  });
}
