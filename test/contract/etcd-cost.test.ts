import assert from 'node:assert/strict';
import { setTimeout as delay } from 'node:timers/promises';
import { after, afterEach, before, describe, it } from 'node:test';
import { readMetrics, sumOf, workBetween, type Metrics } from '../../bench/routes/etcd-metrics.js';
import type { ProxiesConfig, ProxiesRecord } from '../../bench/load/records.js';
import { eventually } from '../support/eventually.js';
import { BenchProgram } from './bench-program.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, forever } from './etcd-support.js';

const proxies = 5;
/**
 * How long the test observes the proxies. This is long enough for several etcd lease renewals, and for the check of
 * PgBouncer that each proxy runs every 10 s.
 */
const observedMs = 15_000;

describe('idle proxies', () => {
  let servers: EtcdServers;
  let program: BenchProgram<ProxiesRecord> | undefined;
  before(async () => (servers = await EtcdServers.start()));
  after(() => servers.stop());
  afterEach(async () => {
    await program?.stop('SIGKILL');
    closeClients();
  });

  const metrics = async (): Promise<Metrics[]> => Promise.all(servers.endpoints.map(readMetrics));

  it('only renew their leases and check their watches, and write nothing to etcd', async (t) => {
    const etcd = connect(servers);
    await etcd.put('/master', '10.0.0.1', forever);
    const running = new BenchProgram<ProxiesRecord>('proxies-main', {
      first: 0,
      end: proxies,
      endpoints: servers.endpoints,
      masterKey: '/master',
      seconds: 120,
    } satisfies ProxiesConfig);
    program = running;
    await eventually(() => running.has('started'), { limit: 30_000, what: 'every proxy is registered' });
    await delay(1_000);
    const [before, revision] = [await metrics(), (await etcd.get('/master', forever)).revision];
    await delay(observedMs);
    const after = await metrics();
    const work = workBetween(before, after);
    t.diagnostic(JSON.stringify(work));

    assert.equal(
      (await etcd.get('/master', forever)).revision,
      revision,
      'etcd was written to, although nothing had changed',
    );
    assert.equal(work.puts, 0);
    // The test itself makes one call, to read the revision.
    assert.ok(work.calls <= 1, `etcd handled ${work.calls} calls, but only one is expected (from this test)`);
    // Each proxy renews its lease three times per TTL (10 s).
    const renewals = (proxies * observedMs) / (10_000 / 3);
    assert.ok(
      Math.abs(work.leaseRenewals - renewals) <= proxies,
      `the proxies renewed their leases ${work.leaseRenewals} times, but about ${renewals} times are expected`,
    );
    // Each proxy sends one message every 2 s to check that its etcd watches are still alive.
    const signs = (proxies * observedMs) / 2_000;
    assert.ok(
      work.watchMessages <= signs + proxies,
      `the proxies sent ${work.watchMessages} messages to check their watches, but about ${signs} are expected`,
    );
    const watched = after.map((one) => sumOf(one, 'etcd_debugging_mvcc_watch_stream_total'));
    assert.deepEqual(watched, [proxies]);
  });
});
