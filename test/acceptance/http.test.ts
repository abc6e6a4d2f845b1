import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { asPostgres } from '../../playground/cluster.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';

const SUPERVISE = 8_632;
const PROXY = 8_633;

/** The health check endpoints. */
const paths = ['/primary', '/replica?lag=16MB', '/sync', '/read-only', '/healthz', '/readyz'];
// The HTTP statuses that a node in each role should return, in the order of `paths`.
const asPrimary = [200, 503, 503, 200, 200, 200];
const asSync = [503, 200, 200, 200, 200, 200];
const asAsync = [503, 200, 503, 200, 200, 200];

describe('health checks and metrics on a real cluster', () => {
  let cluster: Cluster;
  before(async () => {
    cluster = await Cluster.up('t-http');
  });
  after(() => cluster.down());

  async function ask(
    node: string,
    port: number,
    path: string,
  ): Promise<{ readonly status: number; readonly body: string }> {
    const url = `http://127.0.0.1:${port}${path}`;
    const { stdout } = await cluster.run(node, 'curl', '-s', '-m', '10', '-w', '%{http_code}', url);
    return { status: Number(stdout.slice(-3)), body: stdout.slice(0, -3) };
  }

  async function statuses(node: string): Promise<readonly number[]> {
    const answers = await Promise.all(paths.map((path) => ask(node, SUPERVISE, path)));
    return answers.map(({ status }) => status);
  }

  async function expect(node: string, wanted: readonly number[]): Promise<void> {
    let last: readonly number[] = [];
    const right = async (): Promise<boolean> => {
      last = await statuses(node);
      return last.join() === wanted.join();
    };
    await eventually(right, { limit: 60_000, every: 300 }).catch(() => undefined);
    const primaryPage = JSON.stringify(await ask(node, SUPERVISE, '/primary'));
    assert.deepEqual(
      last,
      wanted,
      `${node} answers with the wrong HTTP statuses. Response from /primary: ${primaryPage}`,
    );
  }

  async function expectRoles(): Promise<{ readonly primary: string; readonly third: string }> {
    const [primary, sync] = [await cluster.primary(), await cluster.sync()];
    const third = cluster.nodes.find((node) => node !== primary && node !== sync) ?? '';
    await expect(primary, asPrimary);
    await expect(sync, asSync);
    await expect(third, asAsync);
    return { primary, third };
  }

  /** Scrapes a daemon, and returns the value of the first metric line that starts with the given text. */
  async function metric(node: string, port: number, sample: string): Promise<number | undefined> {
    const { body } = await ask(node, port, '/metrics');
    const line = body.split('\n').find((one) => one.startsWith(sample));
    return line === undefined ? undefined : Number(line.split(' ').at(-1));
  }

  /** The number of successful switchovers that this node has counted. */
  async function switchovers(node: string): Promise<number> {
    const outcomes = ['done', 'cleanup-left'].map((outcome) =>
      metric(node, SUPERVISE, `pgcm_switchovers_total{outcome="${outcome}"}`),
    );
    return (await Promise.all(outcomes)).reduce<number>((sum, count) => sum + (count ?? 0), 0);
  }

  it('each node answers according to its role, before and after a switchover', async () => {
    const { primary: old } = await expectRoles();
    for (const node of cluster.bouncers)
      assert.equal(
        (await ask(node, PROXY, '/primary')).status,
        200,
        `the proxy of ${node} does not report that its PgBouncer points to the primary`,
      );
    // `pgcm supervise` only starts counting switchovers at the first scrape. So scrape before the switchover.
    await eventually(
      async () => (await metric(old, SUPERVISE, 'pgcm_source_age_seconds{source="moves"}')) !== undefined,
      {
        limit: 60_000,
        every: 500,
        what: `the metrics of ${old} are complete`,
      },
    );
    const before = await metric('app01', PROXY, 'pgcm_route_applied_revision');
    const pauses = (await metric('app01', PROXY, 'pgcm_pauses_total{reason="request"}')) ?? 0;
    assert.ok(before !== undefined && before > 0);

    const switchoversBefore = await switchovers(old);
    const run = await FailoverRun.start(cluster.playground, 'client01');
    assert.ok([0, 6].includes(await run.status()), run.text);
    await cluster.heal();

    const { primary } = await expectRoles();
    assert.notEqual(primary, old);
    const proxied = await ask('app01', PROXY, '/primary');
    assert.equal(proxied.status, 200, proxied.body);
    assert.match(
      proxied.body,
      new RegExp(`points to the primary ${cluster.addressOf(primary)} \\(revision \\d+\\)`),
    );
    assert.ok(((await metric('app01', PROXY, 'pgcm_route_applied_revision')) ?? 0) > before);
    assert.equal(await metric('app01', PROXY, 'pgcm_pauses_total{reason="request"}'), pauses + 1);
    assert.equal(await metric('app01', PROXY, 'pgcm_pause_active{reason="request"}'), 0);
    const counted = async (): Promise<boolean> => (await switchovers(old)) === switchoversBefore + 1;
    await eventually(counted, {
      limit: 60_000,
      every: 1_000,
      what: `${old} has counted the switchover in its metrics`,
    });
    const migrate = await metric(old, SUPERVISE, 'pgcm_switchover_last_phase_seconds{phase="migrate"}');
    assert.ok(migrate !== undefined && migrate > 0);
    const calm = async (): Promise<boolean> => (await metric(old, SUPERVISE, 'pgcm_move_constraints')) === 0;
    await eventually(calm, {
      limit: 60_000,
      every: 1_000,
      what: 'the metrics show that the cluster manager no longer stores a switchover request',
    });
  });

  it('while etcd is down, the health checks still identify the primary and report the daemons as alive', async () => {
    const primary = await cluster.primary();
    for (const node of cluster.nodes) await cluster.service(node, 'stop', 'etcd');
    try {
      // `pgcm supervise` trusts its cached etcd data for 5 s. Wait until the data is older than that.
      await eventually(
        async () => ((await metric(primary, SUPERVISE, 'pgcm_source_age_seconds{source="etcd"}')) ?? 0) > 6,
        {
          limit: 60_000,
          every: 500,
          what: `supervise on ${primary} has not reached etcd for 6 s`,
        },
      );
      await expect(primary, asPrimary);
      // Retry, because the proxy's check of PgBouncer can time out on a busy machine.
      const leads = async (): Promise<boolean> => (await ask('app01', PROXY, '/primary')).status === 200;
      await eventually(leads, {
        limit: 30_000,
        every: 300,
        what: 'the proxy of app01 reports that its PgBouncer points to the primary',
      });
      assert.equal((await ask('app01', PROXY, '/healthz')).status, 200);
    } finally {
      for (const node of cluster.nodes) await cluster.service(node, 'start', 'etcd');
    }
  });

  it('a standby answers 503 if its lag is higher than the limit in the request', async () => {
    const { primary, third } = await expectRoles();
    const sql = (node: string, text: string): Promise<string> =>
      cluster.output(node, ...asPostgres('psql', '-XAtc', text));
    await sql(third, 'select pg_wal_replay_pause()');
    try {
      await sql(primary, 'create table behind as select generate_series(1, 20000) as n');
      // Retry: on a busy machine, the state that `pgcm supervise` has cached can be briefly stale. During that time,
      // all three requests below get 503.
      const isBehindForSome = async (): Promise<boolean> => {
        const strict = await ask(third, SUPERVISE, '/replica?lag=100kB');
        const others = await Promise.all(
          ['/replica?lag=1GB', '/replica'].map((path) => ask(third, SUPERVISE, path)),
        );
        return (
          strict.status === 503 &&
          /\d+ bytes behind \(the limit is 100kB\)/.test(strict.body) &&
          others.every(({ status }) => status === 200)
        );
      };
      await eventually(isBehindForSome, {
        limit: 30_000,
        every: 200,
        what: 'only the request with lag=100kB gets 503',
      });
    } finally {
      await sql(third, 'select pg_wal_replay_resume()');
    }
    await expect(third, asAsync);
    await sql(primary, 'drop table behind');
  });

  it('while PgBouncer is down, the daemons are alive, but not ready', async () => {
    await cluster.service('pg03', 'stop', 'pgbouncer');
    for (const port of [PROXY, SUPERVISE]) {
      const notReady = async (): Promise<boolean> => (await ask('pg03', port, '/readyz')).status === 503;
      await eventually(notReady, {
        limit: 60_000,
        every: 200,
        what: `the daemon on port ${port} of pg03 is not ready`,
      });
      assert.equal((await ask('pg03', port, '/healthz')).status, 200);
    }
    assert.equal((await ask('pg03', PROXY, '/primary')).status, 503);
    await cluster.service('pg03', 'start', 'pgbouncer');
    for (const port of [PROXY, SUPERVISE]) {
      const ready = async (): Promise<boolean> => (await ask('pg03', port, '/readyz')).status === 200;
      await eventually(ready, {
        limit: 60_000,
        every: 200,
        what: `the daemon on port ${port} of pg03 is ready`,
      });
    }
  });
});
