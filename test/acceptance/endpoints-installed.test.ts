import assert from 'node:assert/strict';
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { build } from 'rolldown';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import type { CrowdAnswer } from './crowd-main.js';
import { databaseHosts, primaryOf, untilWell } from './installed-cluster.js';
import {
  bouncerPids,
  bouncerUnits,
  checkEndpoints,
  checkSlowReader,
  connectionTo,
} from './installed-endpoints.js';
import { bootReadmeCluster } from './readme-disks.js';

export const needsMachineAlone = '10,000 clients run beside a whole cluster';

const node = '/usr/lib/pgcm/bin/node';

describe('the endpoints of an installed cluster', () => {
  let hosts: Hosts;
  before(async () => {
    hosts = await bootReadmeCluster('t-endpoints');
    await startCrowd(hosts);
  });
  after(() => hosts.end());

  const crowd = async (command: string): Promise<CrowdAnswer> =>
    JSON.parse(
      await hosts.check('app1', `${node} /root/crowd.mjs ${command}`, { timeoutMs: 300_000 }),
    ) as CrowdAnswer;

  async function switchOver(): Promise<void> {
    await untilWell(hosts, 'pg01');
    await hosts.check('pg01', 'pgcm failover', { timeoutMs: 120_000 });
  }

  it('all three answer on every host, with TLS', async () => {
    for (const host of [...databaseHosts, 'app1'] as const) await checkEndpoints(hosts, host);
  });

  it("the cluster's CA does not vouch for an application host as a server, but clients can pin its certificate", async () => {
    const verify = 'openssl verify -purpose sslserver -CAfile /etc/pgcm/tls/ca.crt /etc/pgcm/tls';
    for (const name of ['host', 'localhost']) {
      assert.notEqual((await hosts.run('app1', `${verify}/${name}.crt`)).status, 0);
    }
    const pinned = 'sslmode=verify-full sslrootcert=/etc/pgcm/tls/localhost.crt';
    await hosts.check('app1', `psql -Xc 'select 1' '${connectionTo(6432)} ${pinned}'`);
  });

  it('show-uri lists them on stderr, and prints exactly one URI on stdout', async () => {
    const show = 'pgcm show-uri --uri-user app --uri-dbname app';
    const { stdout, stderr } = await hosts.run('app1', show);
    assert.match(stdout, /^postgresql:\/\/app@10\.0\.0\.\d:5432,\S+\n$/);
    assert.match(stderr, /pooled .*:6432\/app .*\n.*session .*:6433\/app .*\n.*read-only .*:6434\/app /);
    const ask = `PGPASSFILE=/etc/pgcm/app.pgpass psql -XAtc 'select pg_is_in_recovery()'`;
    assert.equal(await hosts.check('app1', `${ask} "$(${show} --endpoint read-only)"`), 't\n');
  });

  it('a slow reader is not disconnected', () => checkSlowReader(hosts, 'pg02'));

  it('update-setup finds nothing to change on a new host', async () => {
    for (const host of ['pg01', 'app1'] as const) {
      assert.doesNotMatch(await hosts.check(host, 'pgcm update-setup'), /^ {2}(change|keep) |restart pgcm/m);
    }
  });

  it('each PgBouncer loads a renewed certificate, and its log is rotated', async () => {
    const serial = 'openssl x509 -noout -serial';
    for (const [host, file] of [
      ['pg02', 'postgres.crt'],
      ['app1', 'localhost.crt'],
    ] as const) {
      // oxfmt-ignore
      await hosts.check(host, `rm /etc/pgcm/tls/${file} && systemctl start pgcm-renew`);
      const wanted = await hosts.check(host, `${serial} -in /etc/pgcm/tls/${file}`);
      for (const port of [6432, 6433, 6434]) {
        const shown = `openssl s_client -starttls postgres -connect localhost:${port} </dev/null 2>&1 | ${serial}`;
        assert.equal(await hosts.check(host, shown), wanted, `${host}:${port}`);
      }
    }
    await hosts.check('app1', 'logrotate --force /etc/logrotate.conf');
    await hosts.check(
      'app1',
      "for log in $(sed -n 's/^logfile = //p' /etc/pgbouncer/*.ini); do test -s $log.1 || exit; done",
    );
  });

  it('they outlive a restart of pgcm, restart after a crash, and follow an upgrade of PgBouncer when asked to', async () => {
    const first = await bouncerPids(hosts, 'app1');
    await hosts.check('app1', 'systemctl restart pgcm-proxy && dpkg-reconfigure pgcm');
    assert.deepEqual(await bouncerPids(hosts, 'app1'), first);
    const untilAllNew = async (old: readonly string[]): Promise<void> => {
      const areNew = async (): Promise<boolean> =>
        (await bouncerPids(hosts, 'app1')).every((pid) => pid !== '0' && !old.includes(pid));
      await eventually(areNew, { limit: 30_000, every: 200, what: 'every PgBouncer has restarted' });
      await untilWell(hosts, 'app1');
      await checkEndpoints(hosts, 'app1');
    };
    await hosts.check('app1', `kill -KILL ${first.join(' ')}`);
    await untilAllNew(first);
    const second = await bouncerPids(hosts, 'app1');
    // An open session must not hold up the restart.
    await crowd('grow 6433 1');
    await crowd('query');
    assert.match(await hosts.check('app1', `${reinstallPgBouncer} 2>&1`), /PgBouncer was not restarted/);
    assert.deepEqual(await bouncerPids(hosts, 'app1'), second);
    await hosts.check('pg01', 'pgcm restart --pending');
    await untilAllNew(second);
    await crowd('end');
    assert.doesNotMatch(await hosts.check('app1', "journalctl --unit 'pgcm-pgbouncer@*'"), /timed out/);
  });

  it('5,000 idle clients on one host survive a switchover', async () => {
    assert.deepEqual(await crowd('grow 6432 5000'), { open: 5_000, errors: {}, servers: {} });
    const old = await primaryOf(hosts);
    await switchOver();
    const now = await primaryOf(hosts);
    assert.notEqual(now, old);
    assert.deepEqual(await crowd('query'), {
      open: 5_000,
      errors: {},
      servers: { [readmeHosts[now]]: 5_000 },
    });
  });

  it('they are held while the primary is replaced, and all endpoints answer after its reboot', async () => {
    await untilWell(hosts, 'app1');
    const lost = await primaryOf(hosts);
    await hosts.kill(lost);
    const { open, errors, servers } = await crowd('query');
    // Only a statement that was sent over a connection to the lost primary may fail. The pool has 20 of those.
    assert.ok(open >= 5_000 - 20, JSON.stringify(errors));
    assert.deepEqual(servers, { [readmeHosts[await primaryOf(hosts)]]: open });
    await hosts.start(lost);
    await untilWell(hosts, lost);
    await checkEndpoints(hosts, lost);
  });

  it('a client beyond the limit gets a clear refusal, and harms neither the others nor a switchover', async () => {
    const before = await crowd('query');
    const { open, errors } = await crowd(`grow 6432 ${10_050 - before.open}`);
    // pgcm's connections to the admin console count as clients.
    assert.ok(open > 9_990 && open <= 10_000, `${open} clients are connected`);
    assert.deepEqual(errors, { 'error: no more connections allowed (max_client_conn)': 10_050 - open });
    // The new proxy needs new connections to the admin console.
    await hosts.check('app1', 'systemctl restart pgcm-proxy');
    await switchOver();
    const after = await crowd('query');
    assert.deepEqual([after.open, after.errors, Object.values(after.servers)], [open, {}, [open]]);
    assert.notDeepEqual(Object.keys(after.servers), Object.keys(before.servers));
    await crowd('end');
  });

  it('all three answer after a reboot of the application host, and pgcm leave stops them for good', async () => {
    await hosts.off('app1');
    await hosts.start('app1');
    await untilWell(hosts, 'app1');
    await checkEndpoints(hosts, 'app1');
    await hosts.check('app1', 'pgcm leave');
    const units = bouncerUnits.join(' ');
    const { stdout } = await hosts.run(
      'app1',
      `systemctl is-active ${units}; systemctl is-enabled ${units} 2>&-`,
    );
    assert.equal(stdout, 'inactive\n'.repeat(3) + 'disabled\n'.repeat(3));
  });

  it('they keep running if the package is removed, and a purge leaves nothing of their units', async () => {
    const pids = await bouncerPids(hosts, 'pg03');
    assert.match(
      await hosts.check('pg03', 'apt-get remove --yes pgcm 2>&1'),
      /endpoints will not start after a reboot/,
    );
    await hosts.check('pg03', `psql -Xc 'select 1' '${connectionTo(6433)}'`);
    await hosts.check('pg03', 'apt-get purge --yes pgcm');
    await hosts.check('pg03', `kill -0 ${pids.join(' ')}`);
    assert.equal(await hosts.check('pg03', "find /etc/systemd -name '*pgcm*'"), '');
  });
});

/** To dpkg, this is an upgrade. apt knows the installed version from Debian's archive, or else from the backport. */
const reinstallPgBouncer = 'apt-get install --yes --reinstall pgbouncer --with-source ./pgbouncer.deb';

/** The hosts have no npm packages, so the program and its libraries go into one file. */
async function startCrowd(hosts: Hosts): Promise<void> {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-crowd-'));
  try {
    const [input, file] = [join(import.meta.dirname, 'crowd-main.js'), join(folder, 'crowd.mjs')];
    await build({ input, platform: 'node', logLevel: 'warn', output: { file, codeSplitting: false } });
    await hosts.copy(file, 'app1', '/root/crowd.mjs');
  } finally {
    rmSync(folder, { recursive: true });
  }
  await hosts.check(
    'app1',
    `systemd-run ${node} /root/crowd.mjs serve && until test -S /run/crowd.sock; do sleep 0.1; done`,
  );
}
