import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ReadmeHost } from '../../playground/hosts/installed.js';
import { releasedTemplates } from '../../src/setup/update/released-template.js';
import { untilWell } from './installed-cluster.js';
import { bouncerPids, checkEndpoints, checkSlowReader } from './installed-endpoints.js';
import { rollingUpgrade, type Release, type Upgraded } from './rolling-upgrade.js';

export const needsMachineAlone = 'clients write on all four hosts, while the packages are installed';

/** It has the oldest stored formats of a native cluster, and only the pooled endpoint. */
const first: Release = { commit: 'ac0a86a83879a7fa2057bd740efd5d238b6edddc', keepsDebiansPgbouncer: true };

describe('a rolling upgrade from the first released package', () =>
  rollingUpgrade(first, { underLoad: updateSetupTests }));

function updateSetupTests({ cluster, switchOverUnderLoad }: Upgraded): void {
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
}
