import assert from 'node:assert/strict';
import { after, afterEach, before, it } from 'node:test';
import { sql, waitUntilHealthy } from '../../bench/cluster/cluster.js';
import { describeRun, everyTarget, figuresOf } from '../../bench/common/figures.js';
import { InstalledCluster } from '../../bench/installed/cluster.js';
import { withSlowDisks } from '../../bench/installed/slow-disks.js';
import { loseUnderLoad } from '../../bench/loss/lose.js';
import { describeRun as describeLoss, lossFigures } from '../../bench/loss/loss-figures.js';
import { patient } from '../../bench/cluster/patience.js';
import { switchUnderLoad } from '../../bench/switchover/switch.js';
import type { Hosts } from '../../playground/hosts/hosts.js';
import { eventually } from '../support/eventually.js';
import { databaseHosts } from './installed-cluster.js';
import { bootReadmeCluster } from './readme-disks.js';

const { signal } = new AbortController();
/** One for each PgBouncer. */
const clients = 4;
const leadMs = 5_000;
/** The exit statuses of `pgcm failover` that leave the clients on the old primary. */
const [refused, undone] = [3, 4];

let hosts: Hosts;
let cluster: InstalledCluster;

before(async () => {
  hosts = await bootReadmeCluster('t-slow-disks');
  cluster = await InstalledCluster.on(hosts);
});
afterEach(async () => {
  for (const host of databaseHosts) await cluster.start(host);
  await waitUntilHealthy(cluster, signal);
});
after(() => hosts.end());

for (const flushMs of [5, 50, 500]) {
  it(`with ${flushMs} ms for a flush, a switchover succeeds or refuses, and no client sees an error`, (t) =>
    withSlowDisks(cluster, { kind: 'slow', flushMs }, signal, async () => {
      const result = await switchUnderLoad(cluster, {
        spread: [{ clients }],
        format: 'json',
        leadMs,
        signal,
      });
      const { status, started, ended, lines } = result.command;
      const figures = figuresOf(result, everyTarget);
      t.diagnostic(`status ${status} after ${Math.round(ended - started)} ms: ${describeRun(figures)}`);
      const log = lines.map(({ text }) => text).join('\n');
      assert.ok([0, refused, undone].includes(status), log);
      assert.deepEqual(result.primaries, [result.before[status === 0 ? 'sync' : 'primary'].name], log);
      assert.deepEqual(result.failures, []);
      assert.ok(
        result.acks.some(({ done }) => done > ended),
        'no write succeeded after the command',
      );
      assert.equal(figures.lost, 0);
    }));

  it(`with ${flushMs} ms for a flush, a power loss ends with a primary, a standby, and every row`, (t) =>
    withSlowDisks(cluster, { kind: 'slow', flushMs }, signal, async () => {
      const result = await loseUnderLoad(cluster, {
        fault: 'power',
        clients,
        leadsEtcd: false,
        leadMs,
        signal,
      });
      const figures = lossFigures(result);
      t.diagnostic(describeLoss(figures));
      assert.notEqual(result.primary.name, result.before.primary.name);
      assert.ok(
        result.acks.some(({ done }) => done < result.faultTime.from),
        'no write succeeded before the loss',
      );
      assert.equal(figures.lost, 0);
      const query = "select count(*) from pg_stat_replication where state = 'streaming'";
      await eventually(async () => Number(await sql(cluster, result.primary.name, query)) === 1, {
        limit: patient(cluster, 60_000),
        every: 500,
        what: `the remaining standby streams from ${result.primary.name}`,
      });
    }));
}
