import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { readmeHosts, type ReadmeHost } from '../../playground/hosts/installed.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts, switchOver, untilWell, Writers } from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';

const names = Object.keys(readmeHosts) as ReadmeHost[];
const patient = { timeoutMs: 600_000 };
const TLS = '/etc/pgcm/tls';

describe('the certificates of an installed cluster', () => {
  let hosts: Hosts;
  const onAll = (command: string, some: readonly ReadmeHost[] = names): Promise<string[]> =>
    Promise.all(some.map((name) => hosts.check(name, command, patient)));
  before(async () => {
    hosts = await bootReadmeCluster('t-certificates');
    await hosts.check('app1', `cp ${TLS}/ca.crt /root/first.crt`);
  });
  after(() => hosts.end());

  /** Whether a client without pgcm can connect to the service's name on every database host. */
  async function verifies(ca: string): Promise<boolean> {
    const login = `host=db.example.com dbname=app user=app passfile=/etc/pgcm/app.pgpass sslmode=verify-full sslrootcert=${ca}`;
    const each = databaseHosts.flatMap((name) =>
      [5432, 6432].map((port) => `psql -Xc '' '${login} hostaddr=${readmeHosts[name]} port=${port}'`),
    );
    return (await hosts.run('app1', each.join(' && '))).status === 0;
  }

  async function replaceCa(flags: string): Promise<string> {
    const output = hosts.check('pg02', `pgcm certificates replace-ca ${flags}`, patient);
    const hasBegun = async (): Promise<boolean> =>
      (await hosts.run('app1', 'pgcm status')).stdout.includes('the CA is being replaced');
    await Promise.race([output, eventually(hasBegun, { limit: 60_000, every: 500 })]);
    // This stands for the timer.
    await onAll('systemctl start pgcm-upkeep');
    return output;
  }

  it('all database hosts get a further name', async () => {
    assert.equal(await verifies(`${TLS}/ca.crt`), false);
    await hosts.check('pg01', 'pgcm certificates names DB.example.com.');
    await onAll('systemctl start pgcm-renew', ['pg02', 'pg03']);
    await eventually(() => verifies(`${TLS}/ca.crt`), { limit: 30_000, every: 500 });
    assert.match(
      await hosts.check('app1', 'pgcm certificates'),
      /^app1 +host +\d{4}-[^]*Further names: db.example.com$/m,
    );
  });

  it("the site's CA replaces pgcm's while clients work, also for clients that have only the former one", async () => {
    const writers = await Writers.start(hosts, ['app1', 'pg01']);
    await hosts.check(
      'pg02',
      `cp ${TLS}/host.crt /root/former.crt; openssl req -x509 -nodes -newkey rsa:2048 -days 20 -subj /CN=site -out ca.crt -keyout ca.key 2>&1`,
    );
    assert.match(await replaceCa('--ca-cert /root/ca.crt --ca-key /root/ca.key'), /The CA is replaced/);
    const ca = await hosts.check('pg02', 'cat ca.crt');
    assert.deepEqual(
      await onAll(`cat ${TLS}/ca.crt`),
      names.map(() => ca),
    );
    assert.deepEqual([await verifies(`${TLS}/ca.crt`), await verifies('/root/first.crt')], [true, true]);
    await writers.stopAndCheck();
  });

  it('etcd and the API refuse a certificate of the former CA', async () => {
    const { stdout } = await hosts.run('pg02', 'pgcm status --json --etcd-tls-cert former.crt', patient);
    assert.match(stdout, /etcd did not return/);
    const { unknown } = JSON.parse(
      (await hosts.run('pg02', 'pgcm status --json --api-tls-cert former.crt', patient)).stdout,
    ) as { unknown: string[] };
    for (const name of databaseHosts) assert.match(unknown.join(), new RegExp(`${readmeHosts[name]}:8080`));
  });

  it('status and the metrics say that this CA ends soon', async () => {
    const { stdout } = await hosts.run('app1', 'pgcm status');
    assert.match(stdout, /the certificate of the CA expires on/);
    const metrics = String.raw`exec 3<>/dev/tcp/127.0.0.1/8632; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3`;
    const end = async (name: string): Promise<number> =>
      Number(new RegExp(`^${name}.* (\\S+)$`, 'm').exec(await hosts.check('pg01', metrics))?.[1]);
    for (const name of [
      'pgcm_ca_expiry_timestamp_seconds',
      'pgcm_cluster_certificate_expiry_timestamp_seconds.kind="ca"',
    ])
      await eventually(async () => (await end(name)) * 1_000 < Date.now() + 21 * 86_400_000, {
        limit: 30_000,
        every: 500,
        what: name,
      });
  });

  it('a replacement waits for a host that is off, outlives its command, and ends when the host is back', async () => {
    await hosts.kill('app1');
    const { stdout } = await hosts.run('pg01', 'timeout 15 pgcm certificates replace-ca');
    assert.match(stdout, /waiting for app1/);
    await onAll('systemctl start pgcm-upkeep', databaseHosts);
    await hosts.start('app1');
    assert.match(
      await hosts.check('pg03', 'pgcm certificates replace-ca', patient),
      /already being replaced[^]*The CA is replaced/,
    );
    await switchOver(hosts, 'pg01');
  });

  it('a host can join afterwards', async () => {
    await hosts.check('app1', 'pgcm leave');
    await hosts.check('pg01', 'pgcm remove app1');
    await hosts.check('app1', await hosts.check('pg03', 'pgcm token --app'), patient);
    await untilWell(hosts, 'app1');
    assert.ok(await verifies(`${TLS}/ca.crt`));
  });
});
