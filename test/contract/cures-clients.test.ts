import assert from 'node:assert/strict';
import { readFileSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, before, describe, it, type TestContext } from 'node:test';
import type { Client } from 'pg';
import { keys } from '../../src/adapters/etcd/stores/keys.js';
import { pauseRequest } from '../../src/adapters/etcd/stores/switchover/pause-requests.js';
import { cures, type AdviceSite, type Fault } from '../support/advice.js';
import { eventually } from '../support/eventually.js';
import { onCluster } from './advice-sites.js';
import { monitoredCluster, type MonitoredCluster } from './monitored-cluster.js';
import { roles } from './native-mistakes.js';
import { becomeServerUser } from './server-process.js';

becomeServerUser();

const POOL_SIZE = 20;

describe('the advice about the clients of a real proxy', () => {
  let hosts: MonitoredCluster;
  let site: AdviceSite;

  const sql = async (text: string): Promise<unknown> => (await hosts.cluster.primary()).ask(text);

  async function pgcm(...args: readonly string[]): Promise<void> {
    const { status, stdout, stderr } = await hosts.cluster.member('pg01').pgcm(...args);
    assert.equal(status, 0, stdout + stderr);
  }

  before(async () => {
    hosts = await monitoredCluster();
    site = onCluster(hosts.cluster);
    await sql('CREATE TABLE orders (); GRANT ALL ON orders TO app');
  });
  after(() => hosts.remove());

  function kept(t: TestContext, client: Client): Client {
    client.on('error', () => undefined);
    t.after(() => client.end());
    return client;
  }

  const pooled = async (t: TestContext): Promise<Client> => kept(t, await hosts.bouncer.connect('app'));

  async function direct(t: TestContext): Promise<Client> {
    const client = kept(t, (await hosts.cluster.primary()).client());
    await client.connect();
    return client;
  }

  /** One client more than the pool has connections runs the statement. All of them must get an answer in the end. */
  async function crowd(t: TestContext, statement: string): Promise<Fault> {
    const clients = await Promise.all(Array.from({ length: POOL_SIZE + 1 }, () => pooled(t)));
    const answers = Promise.allSettled(clients.map((client) => client.query(statement)));
    const check = async (): Promise<void> =>
      assert.deepEqual(
        (await answers).filter(({ status }) => status === 'rejected'),
        [],
      );
    return { site, check };
  }

  it(
    'a pool too large for max_connections',
    cures('pools-outgrow-server', async (t: TestContext) => {
      await pgcm('config', 'set', 'max_connections=29', 'max_prepared_transactions=1', '--restart');
      await (await crowd(t, 'SELECT pg_sleep(2)')).check?.();
      return { site };
    }),
  );

  it(
    'a transaction whose lock stops the pool',
    cures('pool-locked-by-transaction', async (t: TestContext) => {
      await (await direct(t)).query('BEGIN; LOCK orders');
      return crowd(t, 'TABLE orders');
    }),
  );

  it(
    'a session whose lock stops the pool',
    cures('pool-locked-by-session', async (t: TestContext) => {
      await (await direct(t)).query('SELECT pg_advisory_lock(1)');
      return crowd(t, 'SELECT pg_advisory_xact_lock(1)');
    }),
  );

  it(
    'a prepared transaction whose lock stops the pool',
    cures('pool-locked-by-prepared', async (t: TestContext) => {
      await sql(`BEGIN; LOCK orders; PREPARE TRANSACTION 'it''s 1. Or not'`);
      return crowd(t, 'TABLE orders');
    }),
  );

  it(
    'forgotten transactions that fill the pool',
    cures('pool-occupied', async (t: TestContext) => {
      for (let count = 0; count < POOL_SIZE; count += 1) await (await pooled(t)).query('BEGIN; TABLE orders');
      const client = await pooled(t);
      const answer = client.query('TABLE orders');
      return { site, check: () => answer };
    }),
  );

  it(
    'an advisory lock on a shared connection',
    cures('pooled-session-feature', async (t: TestContext) => {
      await (await pooled(t)).query('SELECT pg_advisory_lock(2)');
      return { site, check: async () => assert.equal(await sql('SELECT pg_try_advisory_lock(2)'), true) };
    }),
  );

  it(
    'a transaction that is too old for a switchover',
    cures('blocker-too-old', async (t: TestContext) => {
      await (await pooled(t)).query('BEGIN; TABLE orders');
      return { site: onCluster(hosts.cluster, ['failover', '--dry-run', '--quiet-timeout', '0']) };
    }),
  );

  it(
    'a transaction for which a switchover waits',
    cures('switchover-awaits-transaction', async (t: TestContext) => {
      await (await pooled(t)).query('BEGIN; TABLE orders');
      const switchover = pgcm('failover', '--quiet-timeout', '3m');
      return { site, check: () => switchover };
    }),
  );

  /** Starts a job whose switchover waits for a transaction. @returns a function that ends both */
  async function waiting(t: TestContext, command: string): Promise<() => Promise<unknown>> {
    await hosts.cluster.isComplete();
    const client = await pooled(t);
    await client.query('BEGIN; TABLE orders');
    const job = hosts.cluster.member('pg01').pgcm(command, '--quiet-timeout', '10m');
    const waits = async (): Promise<boolean> =>
      (await site.look()).some(({ code }) => code === 'switchover-awaits-transaction');
    await eventually(waits, { limit: 120_000, every: 200 });
    return () => client.query('COMMIT').then(() => job);
  }

  it(
    'a job that waits for another',
    cures('operation-is-queued', async (t: TestContext) => {
      const release = await waiting(t, 'failover');
      const restart = hosts.cluster.member('pg01').pgcm('restart');
      return { site, release, check: async () => assert.notEqual((await restart).status, 0) };
    }),
  );

  it(
    'a job in the way of a switchover',
    cures('job-before-switchover', async (t: TestContext) => {
      const primary = await hosts.cluster.primary();
      const release = await waiting(t, 'restart');
      const check = async (): Promise<void> =>
        assert.equal((await hosts.cluster.primary()).name, primary.name);
      return { site: onCluster(hosts.cluster, ['failover', '--dry-run']), take: [-1], release, check };
    }),
  );

  it(
    'a pause that a switchover has left',
    cures(['leftover-pause-request', 'leftover-pause'], async (t: TestContext) => {
      const request = {
        id: 'killed',
        phase: 'pause',
        duration: 'never',
        timeout: 5_000,
        release: undefined,
        next: undefined,
      } as const;
      await hosts.cluster.etcd.etcdctl(['put', keys.request, pauseRequest.stored(request)]);
      return { site, check: async () => (await pooled(t)).query('TABLE orders') };
    }),
  );

  it(
    'a pool that is too small for its clients',
    cures('pool-stays-full', async (t: TestContext) => {
      await pgcm('config', 'set', 'max_connections=150', '--restart');
      let isBusy = true;
      t.after(() => (isBusy = false));
      const work = async (): Promise<void> => {
        const client = await pooled(t);
        while (isBusy) await client.query('SELECT pg_sleep(0.2)');
      };
      const load = Promise.allSettled(Array.from({ length: POOL_SIZE + 8 }, work));
      const check = async (): Promise<void> => {
        isBusy = false;
        assert.deepEqual(
          (await load).filter(({ status }) => status === 'rejected'),
          [],
        );
      };
      return { site, check };
    }),
  );

  it(
    'a probe that may not connect',
    cures('probe-login-fails', async () => {
      await sql('REVOKE CONNECT ON DATABASE postgres FROM PUBLIC');
      return { site, fill: { DATABASE_NAME: 'postgres', ROLE_NAME: 'app' } };
    }),
  );

  it(
    'a proxy that was removed for good',
    cures('proxy-vanished', async () => {
      await hosts.proxy.end('SIGKILL');
      return { site };
    }),
  );
});

// With a probe, its failed login would stand for that of the clients.
it(
  'a standby that turns the clients away, because its data is damaged',
  cures('client-login-refused', async (t: TestContext) => {
    const hosts = await monitoredCluster(undefined, false);
    const client = await hosts.bouncer.connect('app');
    t.after(() => client.end().finally(() => hosts.remove()));
    await client.query('SELECT');
    const { third } = await roles(hosts.cluster);
    const file = join(third.data, 'global/pg_filenode.map');
    writeFileSync(file, readFileSync(file).fill(0x55));
    return { site: onCluster(hosts.cluster), check: async () => assert.ok(await third.streams()) };
  }),
);
