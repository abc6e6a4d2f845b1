import assert from 'node:assert/strict';
import { mkdtempSync, readFileSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { build } from 'rolldown';
import { machineClock } from '../../bench/common/clock.js';
import { lostAndDoubt, mostPerClient } from '../../bench/common/measure.js';
import type { LoadConfig, LoadRecord } from '../../bench/load/records.js';
import type { RunResult } from '../../playground/exec.js';
import { Hosts } from '../../playground/hosts/hosts.js';
import {
  bootReadmeHosts,
  debianPackage,
  readmeHosts,
  tokensIn,
  type ReadmeHost,
} from '../../playground/hosts/installed.js';
import { repository } from '../../playground/paths.js';
import { packageFile } from '../../src/util/files/package-root.js';
import { formatDuration } from '../../src/domain/spans.js';
import { machineKind, SILENCE_FOR } from '../../src/util/machine-kind.js';
import { eventually } from '../support/eventually.js';
import { useShortSilence } from './installed-cluster.js';

const names = Object.keys(readmeHosts) as ReadmeHost[];

/** The installation commands in the README, such as `pg01$ apt install ./pgcm.deb && pgcm init`. */
const commands = [...readFileSync(packageFile('README.md'), 'utf8').matchAll(/^ {4}(\w+)\$ (.+)$/gm)].map(
  ([, host = '', command = '']) => ({ host: host as ReadmeHost, command }),
);

const connection = 'host=localhost port=6432 dbname=app user=app passfile=/etc/pgcm/app.pgpass';
const clients = 6;

/** The output of a command, without the line breaks that pgcm adds to long messages. */
const unwrapped = ({ stdout, stderr }: RunResult): string => `${stdout} ${stderr}`.replace(/\s+/g, ' ');

describe('the installation that the README describes', () => {
  let hosts: Hosts;
  before(async () => {
    hosts = await bootReadmeHosts({ name: 't-install', isInstalled: true });
    // Without this setting, apt would ask for confirmation.
    const yes = `echo 'APT::Get::Assume-Yes "true";' >/etc/apt/apt.conf.d/yes`;
    for (const name of names) await hosts.check(name, yes);
  });
  after(() => hosts.end());

  const sql = (host: ReadmeHost, statement: string): Promise<string> =>
    hosts.check(host, `psql -XAtqc "${statement}" '${connection}'`).then((text) => text.trim());
  const status = async (host: ReadmeHost): Promise<string> =>
    (await hosts.run(host, 'pgcm status --verbose')).stdout;
  const isWell = (host: ReadmeHost): Promise<void> =>
    eventually(async () => (await status(host)).includes('All is well.'), {
      ...{ limit: 90_000, every: 500, what: 'pgcm status finds no problem' },
    }).catch(async (error: unknown) => {
      throw new Error(`${String(error)}\n${await status(host)}`);
    });
  /** With two voting members, etcd would not survive the loss of the primary's host. Nothing else may be wrong. */
  const lacksOnlyAVoter = (host: ReadmeHost): Promise<void> =>
    eventually(
      async () => {
        const { stdout } = await hosts.run(host, 'pgcm status --json');
        const { wrong, unknown } = JSON.parse(stdout) as Record<string, readonly string[]>;
        return (
          [...(wrong ?? []), ...(unknown ?? [])].map((text) => text.slice(0, 30)).join() ===
          'etcd has only 2 voting members'
        );
      },
      { limit: 90_000, every: 500, what: 'the only problem is the missing member of etcd' },
    );
  const primary = async (): Promise<ReadmeHost> => {
    const [, name = ''] = /^Route .*\((\w+)\)/m.exec(await status('app1')) ?? [];
    return names.find((one) => one === name) ?? assert.fail(`there is no host ${name}`);
  };

  it('the commands create a cluster with three database hosts and an application host', async () => {
    const [init, ...joins] = commands;
    assert.ok(init);
    const long = { timeoutMs: 300_000 };
    const said = await hosts.check(init.host, init.command, long);
    const tokens = tokensIn(said);
    const misuse = await hosts.run('app1', `pgcm join pg01 --token ${tokens.app}`);
    assert.match(misuse.stderr, /this token is only for application hosts/);
    const tokenFor = (host: ReadmeHost): string => (host === 'app1' ? tokens.app : tokens.database);
    // All other hosts can join at the same time.
    const joined = await Promise.all(
      joins.map(({ host, command }) => hosts.check(host, command.replace('…', tokenFor(host)), long)),
    );
    for (const output of [said, ...joined]) {
      assert.match(output, /pooled .*:6432\/app .*\n.*session .*:6433\/app .*\n.*read-only .*:6434\/app /);
    }
    const chosen = `silence-timeout=${formatDuration(SILENCE_FOR[await machineKind()])} `;
    for (const output of [said, ...joined.slice(0, 2)]) assert.ok(output.includes(chosen), output);
    await isWell('pg01');
    await isWell('app1');
  });

  it('running pgcm init a second time changes nothing', async () => {
    // After hosts have joined, two services still update files in the background. Let them finish first.
    // pgcm-renew adds the new etcd members to pgcm's configuration, and pgcm-proxy adds the standbys to read-only.ini.
    await hosts.check('pg01', 'systemctl start pgcm-renew');
    const listsBothStandbys = async (): Promise<boolean> =>
      /^\* = host=\S+,\S+ /m.test(await hosts.check('pg01', 'cat /etc/pgbouncer/read-only.ini'));
    await eventually(listsBothStandbys, { limit: 60_000, every: 500, what: 'PgBouncer knows both standbys' });
    const files =
      'find /etc/pgcm /etc/pgbouncer -type f | sort | xargs sha256sum; pidof etcd pgbouncer; head -n 1 /var/lib/postgresql/*/pgcm/postmaster.pid';
    const state = async (): Promise<readonly string[]> => (await hosts.check('pg01', files)).split('\n');
    const before = await state();
    await hosts.check('pg01', 'pgcm init');
    assert.deepEqual(await state(), before);
  });

  it("running pgcm init again keeps the administrator's own definition of pgcm.clients()", async () => {
    const psql = 'runuser -u postgres -- psql -XAtq -v ON_ERROR_STOP=1';
    const run = async (statement: string): Promise<string> =>
      (await hosts.check('pg01', `${psql} -c "${statement}"`)).trim();
    await hosts.check('pg01', `${psql} -c "select pg_get_functiondef('pgcm.clients'::regproc)" >default.sql`);
    await run(`create role private login password 'secret';
      create or replace function pgcm.clients(out name text, out secret text) returns setof record
        language sql security definer as 'select rolname, rolpassword from pg_authid where rolname = ''app'' '`);
    try {
      await hosts.check('pg01', 'pgcm init');
      assert.equal(await run('select name from pgcm.clients()'), 'app');
    } finally {
      await hosts.check('pg01', `${psql} <default.sql`);
    }
  });

  /** Gives a database host a new certificate. All programs on the host must use it without a restart. */
  async function renewCertificate(host: ReadmeHost): Promise<void> {
    const certificates = async (): Promise<readonly string[]> => {
      const ports = [
        [5432, '-starttls postgres'],
        [2379, '-cert /etc/pgcm/tls/host.crt -key /etc/pgcm/tls/host.key'],
        [8080, ''],
      ];
      const shown = ports.map(([port, more]) =>
        hosts.check(
          host,
          `openssl s_client -connect localhost:${port} ${more} </dev/null 2>&1 | openssl x509 -serial -noout`,
        ),
      );
      return Promise.all(shown);
    };
    const before = await certificates();
    // Delete the certificate to force a renewal. Otherwise pgcm would renew it only after two thirds of its lifetime.
    await hosts.check(host, 'rm /etc/pgcm/tls/postgres.crt');
    // Break psql, so that the first run of pgcm-renew fails to reload PostgreSQL. The second run must retry the reload.
    await hosts.check(host, 'ln -s /bin/false /usr/local/bin/psql && ! systemctl start pgcm-renew');
    await hosts.check(host, 'rm /usr/local/bin/psql && systemctl start pgcm-renew');
    const areNew = async (): Promise<boolean> => (await certificates()).every((one, i) => one !== before[i]);
    await eventually(areNew, { limit: 60_000, every: 1_000, what: 'all programs use the new certificate' });
  }

  it('clients keep writing through a certificate renewal, a switchover and a power loss', async () => {
    await useShortSilence(hosts);
    await sql('app1', 'create table load (id bigint primary key, client int not null)');
    const load = startLoad(hosts);
    await eventually(async () => Number(await sql('app1', 'select count(*) from load')) > 100);
    await isWell('app1');
    const old = await primary();
    await renewCertificate(old);
    const { status: code, stdout, stderr } = await hosts.run('pg01', 'pgcm failover');
    assert.equal(code, 0, stdout + stderr);
    const lost = await primary();
    assert.notEqual(lost, old);
    await isWell('app1');
    const lossAt = machineClock();
    await hosts.kill(lost);
    await eventually(async () => (await primary()) !== lost, { limit: 60_000, every: 500 });
    await delay(6_000);
    await hosts.check('app1', 'kill $(cat /run/load.pid)');
    const records = await load;
    await hosts.start(lost);
    const acks = records.filter((record) => record.kind === 'ack');
    const failures = records.filter((record) => record.kind === 'failure');
    const ids = new Set((await sql('app1', 'select id from load')).split('\n').map(Number));
    assert.deepEqual(lostAndDoubt(acks, failures, ids).lost, []);
    assert.ok(
      acks.some(({ sent }) => sent > lossAt + 5_000),
      'nobody could write after the primary was lost',
    );
    const during = failures.filter(({ done }) => done < lossAt);
    assert.deepEqual(during, [], 'there were errors before the power loss');
    assert.ok(mostPerClient(failures) <= 1, failures.map((one) => JSON.stringify(one)).join('\n'));
    await isWell('app1');
  });

  it('a newly created role can log in through PgBouncer within seconds', async () => {
    const create = `create role report login password 'secret'; grant connect on database app to report`;
    await hosts.check(await primary(), `runuser -u postgres -- psql -Xqc "${create}"`);
    const login = `PGPASSWORD=secret psql -XAtqc 'select 1' 'host=localhost port=6432 dbname=app user=report'`;
    await eventually(async () => (await hosts.run('app1', login)).status === 0, {
      limit: 30_000,
      every: 500,
    });
  });

  it('a host leaves, and joins again', async () => {
    const leaving = names.slice(0, 3).find((name) => name !== 'pg01') ?? assert.fail();
    if ((await primary()) === leaving) await hosts.check('pg01', 'pgcm failover');
    await hosts.check(leaving, 'pgcm leave', { timeoutMs: 120_000 });
    await lacksOnlyAVoter('pg01');
    const row = new RegExp(`^${leaving} `, 'm');
    assert.doesNotMatch(await status('pg01'), row);
    const join = await hosts.check('pg01', 'pgcm token');
    await hosts.check(leaving, join, { timeoutMs: 300_000 });
    await isWell('pg01');
    assert.match(await status('pg01'), row);
  });

  it('a host that joins with commits of its own keeps them, until pgcm rejoin', async () => {
    const patient = { timeoutMs: 300_000 };
    const asPostgres = 'cd / && runuser -u postgres --';
    const control = `${asPostgres} /usr/lib/postgresql/*/bin/pg_ctl -D /var/lib/postgresql/*/pgcm`;
    await hosts.check('pg02', 'pgcm leave', patient);
    await hosts.check(
      'pg02',
      `${control} start -l /dev/null -o '-c ssl=off -c primary_conninfo= -c synchronous_commit=local' && ${control} promote &&
       ${asPostgres} psql -c 'CREATE TABLE own AS SELECT 7' && ${control} stop`,
      patient,
    );
    // As after a takeover, the cluster's timeline is then above that of the host.
    await hosts.check('pg01', 'pgcm failover && pgcm failover', patient);
    const join = await hosts.check('pg01', 'pgcm token');
    const { stdout, stderr } = await hosts.run('pg02', join, patient);
    assert.match(stdout + stderr, /pg02 has 1 commit that the cluster lacks/);
    await eventually(
      async () => (await hosts.run('pg02', `${asPostgres} psql -Atc 'TABLE own'`)).stdout === '7\n',
      { limit: 30_000, every: 500 },
    );
    await hosts.check('pg02', `pgcm rejoin --yes && ${join}`, patient);
    await isWell('pg01');
  });

  it('a removed application host stays locked out when it joins again with a new key', async () => {
    await hosts.check('app1', 'cp -a /etc/pgcm /root/old && pgcm leave');
    const join = await hosts.check('pg01', 'pgcm token --app');
    assert.match((await hosts.run('app1', join)).stderr, /already has a host named app1.*pgcm remove app1/);
    await hosts.check('pg01', 'pgcm remove app1');
    await hosts.check('app1', join, { timeoutMs: 120_000 });
    await isWell('app1');
    const withOld = (part: string): Promise<RunResult> =>
      hosts.run(
        'app1',
        `pgcm status --${part}-tls-cert /root/old/tls/host.crt --${part}-tls-key /root/old/tls/host.key`,
      );
    const [api, etcd] = [await withOld('api'), await withOld('etcd')];
    assert.match(unwrapped(api), /its host was removed from the cluster/);
    assert.match(unwrapped(etcd), /permission denied/);
  });

  it('pgcm remove removes a lost host, but refuses to remove a running host', async () => {
    const lost = names.slice(0, 3).find((name) => name !== 'pg01') ?? assert.fail();
    if ((await primary()) === lost) await hosts.check('pg01', 'pgcm failover');
    const refusal = await hosts.run('pg01', `pgcm remove ${lost}`);
    assert.match(refusal.stderr, new RegExp(`pgcm still runs on ${lost}. Run there: pgcm leave`));
    await hosts.kill(lost);
    const isRemoved = async (): Promise<boolean> =>
      (await hosts.run('pg01', `pgcm remove ${lost}`)).status === 0;
    await eventually(isRemoved, { limit: 60_000, every: 1_000, what: `${lost} is removed` });
    await lacksOnlyAVoter('pg01');
    const left = await status('pg01');
    assert.doesNotMatch(left, new RegExp(`^${lost} `, 'm'));
  });

  it('a removed host that boots again gives up its keys, does not run PostgreSQL, and can join anew', async () => {
    const removed = 'pg02';
    await hosts.start(removed);
    const hasLeft = async (): Promise<boolean> =>
      (await hosts.run(removed, 'test ! -e /etc/pgcm -a ! -e /var/lib/pgcm')).status === 0;
    await eventually(hasLeft, { limit: 120_000, every: 1_000, what: `${removed} has left` });
    const control = 'cd / && runuser -u postgres -- /usr/lib/postgresql/*/bin/pg_ctl';
    const { stdout } = await hosts.run(removed, `${control} status -D /var/lib/postgresql/*/pgcm`);
    assert.match(stdout, /no server running/);
    await lacksOnlyAVoter('pg01');
    assert.doesNotMatch(await status('pg01'), new RegExp(`^${removed} `, 'm'));
    await hosts.check(removed, await hosts.check('pg01', 'pgcm token'), { timeoutMs: 300_000 });
    await isWell('pg01');
    await isWell(removed);
  });
});

it('pgcm init takes over a running PostgreSQL, and uses an existing etcd and certificate authority', async () => {
  const file = await debianPackage();
  const hosts = await Hosts.create({ name: 't-existing' });
  const long = { timeoutMs: 200_000 };
  const asPostgres = 'cd / && runuser -u postgres --';
  try {
    await hosts.up('pg01', readmeHosts.pg01);
    await hosts.copy(file, 'pg01', '/root/pgcm.deb');
    await hosts.check('pg01', 'apt-get install --yes postgresql', long);
    // pgcm init normally creates the role "app". Here the role already exists, and pgcm init must not change its
    // password.
    const create = `create role app login password 'secret'; create table ours (id int); insert into ours values (7)`;
    await hosts.check('pg01', `${asPostgres} psql -Xqc "${create}"`);
    const md5 = `set password_encryption = md5; create role renewed login password 'old'; create role legacy login password 'old'`;
    await hosts.check('pg01', `${asPostgres} psql -Xqc "${md5}"`);
    await hosts.check(
      'pg01',
      `sed -i '$a host all legacy samenet md5\\nhost all app,renewed samenet scram-sha-256' /etc/postgresql/*/main/pg_hba.conf`,
    );
    const data = (await hosts.check('pg01', `${asPostgres} psql -XAtqc 'show data_directory'`)).trim();
    await hosts.check('pg01', 'apt-get install --yes ./pgcm.deb', long);
    await hosts.up('pg02', readmeHosts.pg02, 'pg01');
    await hosts.check('pg02', 'pg_dropcluster --stop $(pg_lsclusters --no-header | cut -d" " -f1,2)');

    const etcd = '--etcd-endpoints http://10.0.0.1:2379';
    const init = `pgcm init --existing ${data} ${etcd}`;
    await hosts.check('pg01', 'bash -es', { input: ownEtcd + ownAuthority });

    // pgcm can take over PostgreSQL only after a restart of PostgreSQL. pgcm init does not restart it. Instead,
    // pgcm init fails, and prints the restart command for the administrator.
    const refused = await hosts.run('pg01', init);
    assert.notEqual(refused.status, 0);
    const [, remedy = ''] = /restart PostgreSQL, run: (.+)/.exec(refused.stderr) ?? [];
    await hosts.check('pg01', `cd / && ${remedy}`);
    const postmaster = await hosts.check('pg01', `head -n 1 ${data}/postmaster.pid`);
    const said = await hosts.check('pg01', init, long);
    assert.equal(await hosts.check('pg01', `head -n 1 ${data}/postmaster.pid`), postmaster);
    await checkMd5Advice(hosts, said);

    const joining = (await hosts.check('pg01', 'pgcm token')).trim();
    const without = await hosts.run('pg02', joining);
    assert.match(without.stderr, /uses an etcd that pgcm did not create/);
    await hosts.check('pg02', `${joining} ${etcd}`, long);
    await hosts.check('pg02', 'openssl verify -CAfile /etc/pgcm/tls/ca.crt /etc/pgcm/tls/host.crt');
    assert.match(
      await hosts.check('pg02', 'openssl x509 -in /etc/pgcm/tls/ca.crt -noout -subject'),
      /Our CA/,
    );
    await hosts.check('pg01', 'pgcm failover');
    const login = `PGPASSWORD=secret psql -XAtqc 'select count(*) from pg_stat_replication' 'host=localhost port=6432 dbname=postgres user=app'`;
    assert.equal((await hosts.check('pg01', login)).trim(), '1');
    assert.equal((await hosts.check('pg02', `${asPostgres} psql -XAtqc 'table ours'`)).trim(), '7');
  } finally {
    await hosts.end();
  }
});

/** Follows the advice of `pgcm init` for the role `renewed`, and that of docs/security.md for the role `legacy`. */
async function checkMd5Advice(hosts: Hosts, said: string): Promise<void> {
  assert.match(said, /md5 passwords, and cannot log in through PgBouncer: legacy, renewed$/m);
  const logsIn = (role: string): Promise<void> => {
    const login = `PGPASSWORD=old psql -Xc 'select 1' 'host=localhost port=6432 dbname=postgres user=${role}'`;
    const works = async (): Promise<boolean> => (await hosts.run('pg01', login)).status === 0;
    return eventually(works, { limit: 30_000, every: 500, what: `${role} can log in` });
  };
  const [command = ''] = /runuser .*password ROLE'/.exec(said) ?? [];
  await hosts.check('pg01', `cd / && ${command.replace('ROLE', 'renewed')}`, { input: 'old\nold\n' });
  await logsIn('renewed');
  await hosts.check('pg01', 'bash -es', { input: allowMd5 });
  await logsIn('legacy');
  await logsIn('renewed');
}

const allowMd5 = `cd /
runuser -u postgres -- psql -Xc '\\sf pgcm.clients' |
  sed "s/rolpassword LIKE '[^']*'/(& OR rolname = 'legacy')/" | runuser -u postgres -- psql -Xq -v ON_ERROR_STOP=1
`;

/** Makes Debian's default etcd service reachable from other hosts. */
const ownEtcd = `
apt-get install --yes etcd-server </dev/null
printf '%s\\n' ETCD_LISTEN_CLIENT_URLS=http://0.0.0.0:2379 ETCD_ADVERTISE_CLIENT_URLS=http://10.0.0.1:2379 >>/etc/default/etcd
systemctl restart etcd
`;

const ownAuthority = `
mkdir -p /etc/pgcm/tls /etc/pgcm/join
openssl req -x509 -newkey rsa:2048 -nodes -subj '/CN=Our CA' -days 3650 -keyout /etc/pgcm/join/ca.key -out /etc/pgcm/tls/ca.crt
`;

/** Runs the benchmark clients on the application host. They write until they are stopped, and never retry. */
async function startLoad(hosts: Hosts): Promise<readonly LoadRecord[]> {
  const folder = mkdtempSync(join(tmpdir(), 'pgcm-load-'));
  // The hosts have no npm packages, so bundle the load generator and its libraries into one file.
  const file = join(folder, 'load.mjs');
  const input = join(repository, 'dist/bench/inside/load-main.js');
  await build({ input, platform: 'node', logLevel: 'warn', output: { file, codeSplitting: false } });
  await hosts.copy(file, 'app1', '/root/load.mjs');
  rmSync(folder, { recursive: true });
  // This is only an upper limit: the test stops the clients earlier.
  const seconds = 900;
  const config: LoadConfig = {
    targets: [{ name: 'app1', host: 'localhost', port: 6432, clients }],
    ...{ table: 'load', seconds, rate: 5, statementTimeoutMs: 60_000 },
  };
  const command =
    'echo $$ >/run/load.pid && exec env PGPASSFILE=/etc/pgcm/app.pgpass ' +
    `/usr/lib/pgcm/bin/node /root/load.mjs '${JSON.stringify(config)}'`;
  const output = await hosts.check('app1', command, { timeoutMs: (seconds + 70) * 1_000 });
  return output
    .trim()
    .split('\n')
    .map((line) => JSON.parse(line) as LoadRecord);
}
