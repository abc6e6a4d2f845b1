/** The three PgBouncers of each host, as systemd runs them. */
import assert from 'node:assert/strict';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { eventually } from '../../support/eventually.js';
import { databaseHosts, untilWell } from '../installed-cluster.js';
import {
  bouncerPids,
  bouncerUnits,
  checkEndpoints,
  checkSlowReader,
  connectionTo,
} from '../installed-endpoints.js';
import { crowd, startCrowd } from './idle-clients.js';

/** To dpkg, this is an upgrade. apt knows the installed version from Debian's archive, or else from the backport. */
const reinstallPgBouncer = 'apt-get install --yes --reinstall pgbouncer --with-source ./pgbouncer.deb';

export async function connect(hosts: Hosts): Promise<void> {
  for (const host of [...databaseHosts, 'app1'] as const) await checkEndpoints(hosts, host);
}

export async function pinCertificate(hosts: Hosts): Promise<void> {
  const verify = 'openssl verify -purpose sslserver -CAfile /etc/pgcm/tls/ca.crt /etc/pgcm/tls';
  for (const name of ['host', 'localhost']) {
    assert.notEqual((await hosts.run('app1', `${verify}/${name}.crt`)).status, 0);
  }
  const pinned = 'sslmode=verify-full sslrootcert=/etc/pgcm/tls/localhost.crt';
  await hosts.check('app1', `psql -Xc 'select 1' '${connectionTo(6432)} ${pinned}'`);
}

export async function showUri(hosts: Hosts): Promise<void> {
  await checkEndpoints(hosts, 'app1');
  const show = 'pgcm show-uri --uri-user app --uri-dbname app';
  const { stdout, stderr } = await hosts.run('app1', show);
  assert.match(stdout, /^postgresql:\/\/app@10\.0\.0\.\d:5432,\S+\n$/);
  assert.match(stderr, /pooled .*:6432\/app .*\n.*session .*:6433\/app .*\n.*read-only .*:6434\/app /);
  const ask = `PGPASSFILE=/etc/pgcm/app.pgpass psql -XAtc 'select pg_is_in_recovery()'`;
  assert.equal(await hosts.check('app1', `${ask} "$(${show} --endpoint read-only)"`), 't\n');
}

export async function readSlowly(hosts: Hosts): Promise<void> {
  await checkEndpoints(hosts, 'pg02');
  await checkSlowReader(hosts, 'pg02');
}

export async function updateSetup(hosts: Hosts): Promise<void> {
  for (const host of ['pg01', 'app1'] as const) {
    assert.doesNotMatch(await hosts.check(host, 'pgcm update-setup'), /^ {2}(change|keep) |restart pgcm/m);
  }
}

export async function renewAndRotate(hosts: Hosts): Promise<void> {
  const serial = 'openssl x509 -noout -serial';
  for (const [host, file] of [
    ['pg02', 'postgres.crt'],
    ['app1', 'localhost.crt'],
  ] as const) {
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
}

export async function restart(hosts: Hosts): Promise<void> {
  await startCrowd(hosts);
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
  await crowd(hosts, 'grow 6433 1');
  await crowd(hosts, 'query');
  assert.match(await hosts.check('app1', `${reinstallPgBouncer} 2>&1`), /PgBouncer was not restarted/);
  assert.deepEqual(await bouncerPids(hosts, 'app1'), second);
  await hosts.check('pg01', 'pgcm restart --pending');
  await untilAllNew(second);
  await crowd(hosts, 'end');
  assert.doesNotMatch(await hosts.check('app1', "journalctl --unit 'pgcm-pgbouncer@*'"), /timed out/);
}

export async function reboot(hosts: Hosts): Promise<void> {
  await hosts.off('app1');
  await hosts.start('app1');
  await untilWell(hosts, 'app1');
  await checkEndpoints(hosts, 'app1');
}

export async function leave(hosts: Hosts): Promise<void> {
  await hosts.check('app1', 'pgcm leave');
  const units = bouncerUnits.join(' ');
  const { stdout } = await hosts.run(
    'app1',
    `systemctl is-active ${units}; systemctl is-enabled ${units} 2>&-`,
  );
  assert.equal(stdout, 'inactive\n'.repeat(3) + 'disabled\n'.repeat(3));
}

export async function purge(hosts: Hosts): Promise<void> {
  const pids = await bouncerPids(hosts, 'pg03');
  assert.match(
    await hosts.check('pg03', 'apt-get remove --yes pgcm 2>&1'),
    /endpoints will not start after a reboot/,
  );
  await hosts.check('pg03', `psql -Xc 'select 1' '${connectionTo(6433)}'`);
  await hosts.check('pg03', 'apt-get purge --yes pgcm');
  await hosts.check('pg03', `kill -0 ${pids.join(' ')}`);
  assert.equal(await hosts.check('pg03', "find /etc/systemd -name '*pgcm*'"), '');
}
