import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';

/** After etcd or PgBouncer is back, `pgcm proxy` and `pgcm supervise` must recover within this time. */
const RIGHT_AGAIN = { limit: 5_000, every: 50, what: 'the daemon works correctly again' };

const INI = '/etc/pgbouncer/pgbouncer.ini';

// In these tests, "the route" means the address of the primary, as published in etcd.
describe('a daemon whose dependency fails', () => {
  let cluster: Cluster;
  let primary: string;
  before(async () => {
    cluster = await Cluster.up('t-dependencies');
    primary = await cluster.primary();
    pids = await daemonPids();
  });
  after(() => cluster.down());

  /**
   * The process IDs of the daemons. They must not change, because the daemons must survive an outage of etcd or
   * PgBouncer.
   */
  let pids = '';
  const daemonPids = async (): Promise<string> =>
    (
      await Promise.all([
        cluster.pid(primary, 'pgcm-supervise'),
        cluster.pid(primary, 'pgcm-proxy'),
        cluster.pid('app01', 'pgcm-proxy'),
      ])
    ).join(' ');
  const assertStayedUp = async (): Promise<void> =>
    assert.equal(await daemonPids(), pids, 'a daemon has exited or was restarted');

  describe('if the route in etcd is invalid, the proxy neither rewrites pgbouncer.ini nor reloads PgBouncer', () => {
    before(async () => {
      // Stop supervise on all nodes, because it would repair the route.
      for (const name of cluster.nodes) await cluster.service(name, 'stop', 'pgcm-supervise');
    });
    after(async () => {
      for (const name of cluster.nodes) await cluster.service(name, 'start', 'pgcm-supervise');
      pids = await daemonPids();
      // Wait longer than the usual limit (RIGHT_AGAIN), because supervise is starting on all three nodes at once.
      await eventually(async () => (await cluster.key()) === cluster.addressOf(primary), {
        limit: 60_000,
        every: 100,
        what: 'supervise has repaired the route',
      });
    });

    for (const [what, value] of [
      ['an empty value', ''],
      ['a host name', 'pg01'],
      ['two lines', '10.77.0.12\n* = host=10.77.0.13'],
      ['0.0.0.0', '0.0.0.0'],
      ['a multicast address', '224.0.0.1'],
      ['1 MB of text', 'x'.repeat(1_000_000)],
    ] as const) {
      it(`the route is ${what}`, async () => {
        const reloads = `grep -c "RELOAD command issued" /var/log/node/pgbouncer.log || true`;
        const state = (): Promise<string> =>
          cluster.output(
            'app01',
            'sh',
            '-c',
            `stat -c '%Y %Z %i %a %U:%G' ${INI}; md5sum ${INI}; ${reloads}`,
          );
        const found = await state();
        const mark = await cluster.logMark('app01', 'pgcm-proxy');
        await cluster.putKey(value);
        await eventually(
          async () => {
            const lines = await cluster.logSince('app01', 'pgcm-proxy', mark);
            return lines.some((line) => line['event'] === 'route.refused');
          },
          { limit: 20_000, every: 100, what: `the proxy has refused ${what} as a route` },
        );
        assert.equal(await state(), found);
        assert.match(
          found,
          /\n[1-9]\d*$/,
          'expected an earlier RELOAD in the PgBouncer log, as proof that this test can detect reloads',
        );
      });
    }
  });

  it('the proxy survives a PgBouncer outage, and the restarted PgBouncer points to the primary', async () => {
    const mark = await cluster.logMark('app01', 'pgcm-proxy');
    await cluster.service('app01', 'stop', 'pgbouncer');
    await eventually(
      async () =>
        (await cluster.logSince('app01', 'pgcm-proxy', mark)).some((l) =>
          /pgbouncer/i.test(JSON.stringify(l)),
        ),
      { limit: 20_000, every: 100, what: 'the proxy has logged that PgBouncer is down' },
    );
    await cluster.service('app01', 'start', 'pgbouncer');
    await eventually(async () => {
      const url = 'host=app01 port=6432 dbname=app user=app connect_timeout=2';
      const { stdout } = await cluster.run(
        'client01',
        'psql',
        '-XAtc',
        'select host(inet_server_addr())',
        url,
      );
      return stdout.trim() === cluster.addressOf(primary);
    }, RIGHT_AGAIN);
    await assertStayedUp();
  });

  it('clients still reach the primary during an etcd outage, and supervise can repair the route once etcd is back', async () => {
    const mark = await cluster.logMark('app01', 'pgcm-proxy');
    for (const name of cluster.nodes) await cluster.service(name, 'stop', 'etcd');
    await eventually(
      async () =>
        (await cluster.logSince('app01', 'pgcm-proxy', mark)).some((l) => /etcd/.test(JSON.stringify(l))),
      { limit: 20_000, every: 100, what: 'the proxy has logged that etcd is down' },
    );
    assert.equal(await cluster.leadsTo('app01'), cluster.addressOf(primary));
    for (const name of cluster.nodes) await cluster.service(name, 'start', 'etcd');
    // A restarted etcd may answer a read, and then drop a write in a second election. So wait for the write itself.
    const deleted = (): Promise<boolean> =>
      cluster.etcdctl('del', '/master').then(
        () => true,
        () => false,
      );
    await eventually(deleted, { limit: 20_000, every: 100, what: 'etcd accepts writes again' });
    await eventually(async () => (await cluster.key()) === cluster.addressOf(primary), RIGHT_AGAIN);
    await assertStayedUp();
  });

  it('a frozen daemon is killed by the watchdog, and works again after its restart', async () => {
    for (const [host, service] of [
      [primary, 'pgcm-supervise'],
      ['app01', 'pgcm-proxy'],
    ] as const) {
      const frozen = await cluster.pid(host, service);
      await cluster.output(host, 'kill', '-STOP', frozen);
      const restarted = async (): Promise<boolean> => {
        const { status, stdout } = await cluster.run(host, 'cat', `/run/node/services/${service}/pid`);
        return status === 0 && stdout.trim() !== frozen;
      };
      await eventually(restarted, { limit: 60_000, every: 200, what: `${service} is restarted on ${host}` });
    }
    pids = await daemonPids();
    await cluster.etcdctl('del', '/master');
    await eventually(async () => (await cluster.key()) === cluster.addressOf(primary), {
      limit: 15_000,
      every: 100,
      what: 'the restarted supervise has repaired the route',
    });
    assert.equal(await cluster.leadsTo('app01'), cluster.addressOf(primary));
  });

  it('supervise fails with a single error line if its port is already in use', async () => {
    const { status, stderr } = await cluster.run(
      'pg01',
      'pgcm',
      'supervise',
      '--config-file',
      '/etc/pgcm/config.toml',
    );
    assert.notEqual(status, 0);
    const said = stderr.split('\n').filter((line) => /8080/.test(line) && /error|pgcm:/.test(line));
    assert.equal(said.length, 1, stderr);
    assert.match(said[0] ?? '', /another program uses this port/);
  });
});
