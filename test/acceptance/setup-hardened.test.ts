import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Hosts } from '../../playground/hosts/hosts.js';
import { debianPackage, readmeHosts, tokensIn } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { REVOKE_FROM_PUBLIC } from '../support/hardening.js';
import { primaryOf, sql, untilWell } from './installed-cluster.js';

/** Mounts the temporary folders with noexec, now and at each boot. */
const NOEXEC = `cat >/etc/systemd/system/noexec.service <<'END'
[Unit]
DefaultDependencies=no
Before=sysinit.target
[Service]
Type=oneshot
RemainAfterExit=yes
ExecStart=sh -ec 'for f in /tmp /var/tmp /dev/shm; do mount --bind $$f $$f; mount -o remount,bind,noexec,nosuid,nodev $$f; done'
[Install]
WantedBy=sysinit.target
END
systemctl enable --now noexec`;

const OWN_FOLDERS = '/etc/pgcm /etc/pgcm/tls /etc/pgcm/join';

describe('hosts with umask 077, noexec temporary folders, and no privileges for PUBLIC', () => {
  let hosts: Hosts;
  const run = async (host: string, script: string): Promise<string> => {
    const input = `umask 077\n${script}`;
    return (await hosts.check(host, 'bash -es 2>&1', { input, timeoutMs: 180_000 })).trim();
  };
  const psql = (host: string, statements: string, flags = ''): Promise<string> =>
    run(
      host,
      `cd / && runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1 ${flags} <<'END'\n${statements}\nEND`,
    );
  const soon = (what: string, check: () => Promise<boolean>): Promise<unknown> =>
    eventually(() => check().catch(() => false), { limit: 60_000, every: 500, what });

  before(async () => {
    const file = await debianPackage();
    hosts = await Hosts.create({ name: 't-hardened' });
    await hosts.up('pg01', readmeHosts.pg01);
    await hosts.copy(file, 'pg01', '/root/pgcm.deb');
    await run('pg01', `${NOEXEC}\napt-get --yes install /root/pgcm.deb </dev/null`);
    for (const name of ['pg02', 'pg03', 'app1'] as const) await hosts.up(name, readmeHosts[name], 'pg01');
    await hosts.up('alone', '10.0.0.5', 'pg01');
    await assert.rejects(run('pg02', 'cp /bin/true /var/tmp; /var/tmp/true'), /Permission denied/);
  });
  after(() => hosts.end());

  it('a new cluster keeps its secrets closed, and leaves no role behind', async (t) => {
    t.after(() => hosts.kill('alone'));
    await run('alone', 'pgcm init </dev/null');
    const readable = await run('alone', `find /etc/pgcm -type f -perm -o=r ! -name '*.crt' -printf '%f\\n'`);
    assert.doesNotMatch(readable, /key|pass|secret/);
    await run('alone', 'pgcm leave');
    assert.equal(
      await psql('alone', `select count(*) from pg_roles where rolname ~ '^(pgcm|replicator)'`),
      '0',
    );
  });

  it('takes a server over, and lets hosts join, also after a join has failed on closed folders', async () => {
    await run(
      'pg01',
      `pg_createcluster $(ls /usr/lib/postgresql) main -o 'listen_addresses=*' -o archive_mode=on --start`,
    );
    await psql('pg01', REVOKE_FROM_PUBLIC);
    const { database, app } = tokensIn(
      await run('pg01', 'pgcm init --existing /var/lib/postgresql/*/main </dev/null'),
    );
    const join = 'pgcm join pg01 --token';
    await Promise.all([run('pg02', `${join} ${database}`), run('app1', `${join} ${app} --app`)]);
    // pgcm does not open the folders of another group. So this join gets as far as that of an earlier release.
    await assert.rejects(
      run('pg03', `install -d -m 700 -g adm ${OWN_FOLDERS}; timeout 20 ${join} ${database}`),
    );
    await run('pg03', `test -e /etc/pgcm/tls/host.crt; chgrp root ${OWN_FOLDERS}; ${join} ${database}`);
    await Promise.all(Object.keys(readmeHosts).map((host) => run(host, 'systemctl start pgcm-renew')));
    await untilWell(hosts, 'app1');
    await sql(hosts, 'app1', 'create table orders as select 1 as id');
  });

  it('status names a missing privilege during maintenance, and pgcm grants it afterwards', async () => {
    await run('pg01', 'pgcm maintenance on');
    try {
      await psql('pg01', 'revoke connect on database postgres from pgcm_proxy, replicator');
      const advice = /GRANT CONNECT ON DATABASE postgres TO pgcm_proxy.*run these statements on the primary/;
      await soon('status has the statement', async () =>
        advice.test((await run('pg02', 'pgcm status || :')).replace(/\s+/g, ' ')),
      );
    } finally {
      await run('pg01', 'pgcm maintenance off');
    }
    await psql('pg01', `create role newcomer login password 'secret'`);
    await soon('PgBouncer knows the new role', async () =>
      (await run('app1', 'cat /etc/pgbouncer/userlist.txt')).includes('newcomer'),
    );
    await untilWell(hosts, 'app1');
  });

  it('renamed hosts make a switchover, a failover and a rewind without a false alarm', async () => {
    const rename = 'echo renamed-$(hostname) >/etc/hostname; hostname -F /etc/hostname';
    for (const host of ['pg02', 'app1'])
      await run(host, `${rename}; systemctl try-restart pgcm-proxy pgcm-supervise`);
    await untilWell(hosts, 'app1');
    await run('pg02', 'pgcm failover --to pg02');
    await untilWell(hosts, 'app1');
    await hosts.cut('pg02');
    await psql('pg02', 'set synchronous_commit = local; create table diverged ()');
    await hosts.kill('pg02');
    await soon('another member is the primary', async () => (await primaryOf(hosts)) !== 'pg02');
    await hosts.start('pg02');
    await hosts.heal('pg02');
    assert.doesNotMatch(await untilWell(hosts, 'app1'), /not registered|identity/);
    assert.equal(await run('pg02', 'hostname'), 'renamed-pg02');
    assert.match(
      await run('pg02', 'journalctl --unit pgcm-supervise | grep native.repaired'),
      /pg_rewind has repaired/,
    );
  });

  it('makes a backup, and restores it into a new folder and in place', async () => {
    await run(
      'pg02',
      'chown postgres /mnt/shared; pgcm backup setup /mnt/shared --verify-every 0; pgcm backup now',
    );
    const time = await sql(hosts, 'app1', 'select now()');
    await sql(hosts, 'app1', 'insert into orders values (2)');
    // Without a scope, the server would end with the command.
    await run(
      'pg02',
      `TMPDIR=$(mktemp -d) systemd-run --scope pgcm restore --to '${time}' --into /var/tmp/new/drill`,
    );
    assert.equal(await psql('pg02', 'table orders', '-h /var/tmp/new/drill -p 5432 app'), '1');
    assert.equal(await run('pg02', 'stat -c %a /var/tmp/new/drill'), '700');
    await run('pg02', `pgcm restore --to '${time}' --yes`);
    await untilWell(hosts, 'app1');
    assert.equal(await sql(hosts, 'app1', 'table orders'), '1');
  });

  it('a renamed application host leaves under the name with which it has joined', async () => {
    assert.match(await run('app1', 'pgcm leave'), /pgcm remove app1$/);
  });
});
