import assert from 'node:assert/strict';
import { appendFile } from 'node:fs/promises';
import type { Hosts } from '../../../playground/hosts/hosts.js';
import { readmeHosts, tokensIn } from '../../../playground/hosts/installed.js';
import { addPostgresql } from '../../../playground/hosts/postgresql.js';
import { primaryOf, sql, switchOver, targetOf, untilWell } from '../installed-cluster.js';
import { whileWriting } from '../journey.js';
import { addInstalledHost, bootInstalledHosts } from '../readme-disks.js';
import { patient, untilStatus, untilWritten } from '../recovery.js';

const [RELEASE, NEXT_VERSION] = ['bookworm', '17'];
const MEMBERS = ['pg01', 'pg02'] as const;
const NEW_ADDRESS = '10.0.0.5';
/** The first folder stands for a disk, and is mounted on the second. */
const [DISK, VOLUME] = ['/var/disk', '/srv/volume'];
const PLACE = `--postgres-data-dir ${VOLUME}/pgcm/data --postgres-port 5433`;
const TLS = '--client-tls-cert /mnt/shared/db.crt --client-tls-key /mnt/shared/db.key';
const NEW_CERTIFICATE = 'openssl req -x509 -nodes -days 90 -newkey rsa:2048';

/** Without the volume, postgres could write to the mount point. So only pgcm keeps data out of it. */
const MOUNT = `install -d -o postgres ${VOLUME} && install -d -m 700 ${DISK}/lost+found &&
  echo '${DISK} ${VOLUME} none bind 0 0' >>/etc/fstab && mount ${VOLUME}`;

const issue = (name: string): string =>
  `${NEW_CERTIFICATE} -CA ca.crt -CAkey ca.key -subj /CN=${name} -out /mnt/shared/db.crt -keyout /mnt/shared/db.key ` +
  "-addext 'subjectAltName=DNS:*.company.test' -addext basicConstraints=CA:FALSE";

const named = (host: string): string => `--member-address ${host}.company.test`;

/** For app1, which has the company's CA. */
const psql = (host: string, port = 6432, ca = '/root/ca.crt'): string =>
  `psql -XAtqw 'host=${host}.company.test port=${port} dbname=app user=app passfile=/etc/pgcm/app.pgpass sslmode=verify-full sslrootcert=${ca}' -c`;

async function fails(hosts: Hosts, host: string, command: string, pattern: RegExp): Promise<void> {
  const { status, stdout, stderr } = await hosts.run(host, command, patient);
  assert.match(stdout + stderr, pattern);
  assert.notEqual(status, 0);
}

async function requireOnVolume(hosts: Hosts, host: string): Promise<void> {
  assert.equal(await hosts.check(host, `sed -n 4p ${DISK}/pgcm/data/postmaster.pid`), '5433\n');
  assert.equal(await hosts.check(host, 'find /var/lib/postgresql -name PG_VERSION'), '');
}

export async function install(name: string): Promise<Hosts> {
  const hosts = await bootInstalledHosts(name, RELEASE);
  try {
    // All hosts share this /etc/hosts. With a tab, the playground does not take a line for a further host.
    for (const [host, address] of Object.entries({ ...readmeHosts, new1: NEW_ADDRESS }))
      await appendFile(
        `/proc/${hosts.world}/root${hosts.paths.world}/hosts`,
        `${address}\t${host}.company.test\n`,
      );
    await hosts.check(
      'app1',
      `${NEW_CERTIFICATE} -subj /CN=company -out ca.crt -keyout ca.key && ${issue('first')}`,
    );
    await hosts.check('pg01', MOUNT);
    await fails(hosts, 'pg01', 'pgcm init --member-address localhost', /resolves to 127\.0\.0\.1/);
    await fails(hosts, 'pg01', `pgcm init --postgres-data-dir ${VOLUME}`, /lost\+found.*volume\/pgcm\/data/);
    await hosts.check('pg01', '! test -e /etc/pgcm/tls/ca.crt');
    const tokens = tokensIn(await hosts.check('pg01', `pgcm init ${PLACE} ${named('pg01')} ${TLS}`, patient));
    const join = 'pgcm join pg01.company.test --token';
    const second = `${join} ${tokens.database} ${named('pg02')} ${TLS}`;
    await fails(hosts, 'pg02', second, /on its root disk/);
    await hosts.check('pg02', `${MOUNT} && ${second}`, patient);
    await hosts.check('pg03', `${join} ${tokens.database} ${named('pg03')} --witness`, patient);
    await hosts.check('app1', `${join} ${tokens.app} --app`, patient);
    for (const host of MEMBERS) {
      // This tells the host of all members of etcd.
      await hosts.check(host, 'systemctl start pgcm-renew', patient);
      await requireOnVolume(hosts, host);
    }
    await untilWell(hosts, 'app1');
    await sql(hosts, 'app1', 'create table visits as select 0::bigint as n');
    return hosts;
  } catch (error) {
    await hosts.end();
    throw error;
  }
}

/** Beside the usual writers, a client of the company connects to the standby's PgBouncer anew for each row. */
async function underLoad(hosts: Hosts, errors: 'none' | 'allowed', work: () => Promise<void>): Promise<void> {
  const insert = `${psql(await targetOf(hosts, 'app1'))} "insert into visits values ($(date +%s%N)) returning n"`;
  const loop = `until rm stop 2>/dev/null; do ${insert}; sleep 0.3; done; ${insert}`;
  const visits = hosts.run('app1', loop, { timeoutMs: 900_000 });
  await whileWriting(hosts, work, { errors });
  await hosts.check('app1', 'touch stop');
  const { status, stdout, stderr } = await visits;
  assert.equal(status, 0, stderr);
  if (errors === 'none') assert.equal(stderr, '');
  const stored = (await sql(hosts, 'app1', 'table visits')).split('\n');
  assert.deepEqual(
    stdout
      .trim()
      .split('\n')
      .filter((row) => !stored.includes(row)),
    [],
  );
}

export function renew(hosts: Hosts): Promise<void> {
  return underLoad(hosts, 'none', async () => {
    await switchOver(hosts, 'pg01');
    const brainpool = issue('unusable').replace('rsa:2048', 'ec -pkeyopt ec_paramgen_curve:brainpoolP256r1');
    await hosts.check('app1', brainpool);
    await fails(hosts, 'pg01', 'pgcm certificates clients', /trial handshake/);
    await fails(hosts, 'pg01', 'pgcm status', /trial\s+handshake/);
    await hosts.check('app1', issue('second'));
    for (const host of MEMBERS) {
      await hosts.check(host, 'pgcm certificates clients && pgcm renew --force', patient);
      const shown = `openssl s_client -starttls postgres -connect ${host}:6432 </dev/null | grep ^subject`;
      assert.match(await hosts.check('app1', shown), /second/);
      // The renewed certificate of the host still has its name.
      await hosts.check('app1', `${psql(host, 5433, '/etc/pgcm/tls/ca.crt')} 'select 1'`);
    }
  });
}

export function losePower(hosts: Hosts): Promise<void> {
  return underLoad(hosts, 'allowed', async () => {
    const old = await primaryOf(hosts);
    await hosts.check(old, "sed -i 's/ bind / bind,noauto /' /etc/fstab");
    await hosts.kill(old);
    assert.notEqual(await untilWritten(hosts), readmeHosts[old]);
    await hosts.start(old);
    await untilStatus(hosts, 'app1', /a disk is not mounted|Mount the disk/);
    assert.equal(await hosts.check(old, `ls -A ${VOLUME}`), '');
    await hosts.check(old, `mount ${VOLUME}`);
    await untilWell(hosts, 'app1');
    await requireOnVolume(hosts, old);
  });
}

export async function restore(hosts: Hosts): Promise<void> {
  const backUp = `install -d -o postgres /mnt/shared/backups && pgcm backup setup /mnt/shared/backups --verify-every 0 &&
    pgcm backup now && pgcm backup kit >/mnt/shared/kit.json && pgcm backup off`;
  await hosts.check('pg01', backUp, patient);
  await addInstalledHost(hosts, 'new1', NEW_ADDRESS, RELEASE);
  const init = 'pgcm init --from-backup /mnt/shared/kit.json --force';
  // No host of the playground has this address.
  await fails(
    hosts,
    'new1',
    `${init} --member-address 10.0.0.99`,
    new RegExp(`add: ${PLACE}.*starting etcd`, 's'),
  );
  await hosts.check('new1', `${MOUNT} && ${init} ${PLACE} ${named('new1')} ${TLS}`, patient);
  await requireOnVolume(hosts, 'new1');
  const rows = 'select count(*), sum(n) from visits';
  assert.equal(
    (await hosts.check('app1', `${psql('new1')} '${rows}'`)).trim(),
    await sql(hosts, 'app1', rows),
  );
  await hosts.kill('new1');
}

export async function upgrade(hosts: Hosts): Promise<void> {
  const { signal } = new AbortController();
  await addPostgresql(hosts, NEXT_VERSION, { environment: process.env, log: () => undefined, signal });
  await underLoad(hosts, 'none', async () => {
    await hosts.check('pg01', `cd / && pgcm upgrade --to ${NEXT_VERSION} --max-pause 2m`, patient);
    await hosts.check('pg01', 'cd / && pgcm upgrade --finish', patient);
  });
  for (const host of MEMBERS) {
    assert.equal(await hosts.check(host, `cat ${DISK}/pgcm/data/PG_VERSION`), `${NEXT_VERSION}\n`);
    await requireOnVolume(hosts, host);
  }
}
