import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { faults, restore, type FaultName } from '../../bench/loss/faults.js';
import { machineClock } from '../../bench/common/clock.js';
import { onLine } from '../../playground/lines.js';
import { asPostgres } from '../../playground/cluster.js';
import type { HostStatus } from '../../playground/protocol.js';
import { proxyState } from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import { sleep } from '../../src/util/time/deadline.js';
import { Load } from '../faults/load.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { primaryMoves } from './under-load.js';

/**
 * How long Pacemaker may take to detect the loss of the primary, fence its host if necessary, and promote a standby.
 */
const takeoverLimit = 90_000;
const never = new AbortController().signal;

// "Clients are held" means: PgBouncer makes them wait until a primary accepts writes, so that they get no errors.
describe('what clients notice when Pacemaker moves or replaces the primary', () => {
  let cluster: Cluster;
  let tables = 0;
  before(async () => {
    cluster = await Cluster.up('t-hold', { agent: 'pgcm' });
  });
  after(() => cluster.down());

  /**
   * Runs `work` while clients write through the PgBouncers on the hosts in `bouncers`. The test fails if an
   * acknowledged write is lost.
   */
  async function withLoad(bouncers: readonly string[], work: (load: Load) => Promise<void>): Promise<void> {
    tables += 1;
    const hosts = await cluster.playground.hosts();
    const targets = bouncers.map((name) => ({
      name,
      host: hosts.find((host) => host.name === name)?.address ?? name,
      port: 6432,
      clients: 2,
    }));
    const load = await Load.start(cluster, `hold_${tables}`, { targets });
    try {
      await load.untilAllRun(20_000);
      await work(load);
      await load.untilAllRun(20_000);
      await load.stop();
      assert.deepEqual(await load.lost(), [], 'acknowledged writes are lost');
    } finally {
      load.kill();
    }
  }

  /**
   * Returns the hold state of each proxy, such as `held` or `none`. A proxy that is not registered in etcd is reported
   * as `gone`.
   */
  async function holds(bouncers: readonly string[]): Promise<readonly string[]> {
    const states = bouncers.map(async (id) => {
      const text = await cluster.etcdctl('get', '--print-value-only', `/pgcm/proxies/${id}`);
      return text === '' ? 'gone' : proxyState.parse(Buffer.from(text), id).hold.kind;
    });
    return Promise.all(states);
  }

  async function untilAll(bouncers: readonly string[], kind: 'none' | 'held', limit: number): Promise<void> {
    await eventually(async () => (await holds(bouncers)).every((one) => one === kind), {
      limit,
      every: 200,
      what: `these proxies report in etcd that they ${kind === 'held' ? 'hold' : 'do not hold'} their clients: ${bouncers.join(', ')}`,
    });
  }

  primaryMoves(() => cluster);

  it('with default_transaction_read_only on the primary, clients can read, and nobody is held', async () => {
    await cluster.heal();
    const primary = await cluster.primary();
    const sql = (statement: string): Promise<string> =>
      cluster.output(
        primary,
        ...asPostgres('psql', '-X', '-q', '-c', statement, '-c', 'SELECT pg_reload_conf()'),
      );
    await sql('ALTER SYSTEM SET default_transaction_read_only = on');
    try {
      const reader = await readThrough(cluster, primary);
      try {
        // The proxies probe the primary several times while this client reads.
        await eventually(
          async () => {
            assert.deepEqual(new Set(await holds(cluster.bouncers)), new Set(['none']));
            return reader.answers.length >= 15;
          },
          { limit: 60_000, every: 200, what: 'the client goes on reading' },
        );
      } finally {
        reader.stop();
      }
    } finally {
      await sql('ALTER SYSTEM RESET default_transaction_read_only');
    }
    await cluster.assertCalm();
  });

  for (const fault of ['postgres', 'power', 'cut'] as const satisfies readonly FaultName[]) {
    it(`the primary is lost (${faults[fault].words}): clients are held, and continue on the next primary`, async () => {
      await cluster.heal();
      const old = await hostOf(await cluster.primary());
      const survivors = cluster.bouncers.filter((one) => fault === 'postgres' || one !== old.name);
      const marks = await Promise.all(survivors.map((one) => cluster.logMark(one, 'pgcm-proxy')));
      const reader = fault === 'cut' ? await readThrough(cluster, old.name) : undefined;
      await withLoad(survivors, async (load) => {
        const strike = await faults[fault].prepare(cluster.playground, old);
        await strike();
        await load.untilAllRun(takeoverLimit);
        const tookOver = machineClock();
        await untilAll(survivors, 'none', 20_000);
        for (const [index, bouncer] of survivors.entries()) {
          const log = await cluster.logSince(bouncer, 'pgcm-proxy', marks[index] ?? 0);
          assert.ok(
            log.some(({ event }) => event === 'hold.begin'),
            `the proxy of ${bouncer} has not held its clients`,
          );
          const outcome = log.find(({ event }) => event === 'hold.end')?.['outcome'];
          assert.ok(
            outcome === 'route' || outcome === 'recovered',
            `the hold on ${bouncer} ended with the wrong outcome: ${String(outcome)}`,
          );
        }
        if (reader !== undefined) {
          await sleep(4_000, never);
          const late = reader.answers.filter((at) => at > tookOver + 2_000);
          reader.stop();
          assert.deepEqual(late, [], 'a client could still read from the old primary');
        }
      });
      await restore(cluster.playground, fault, old, await hostOf(await cluster.primary()), never);
    });
  }

  async function hostOf(name: string): Promise<HostStatus> {
    const host = (await cluster.playground.hosts()).find((one) => one.name === name);
    assert.ok(host !== undefined, `the playground has no host ${name}`);
    return host;
  }
});

interface Reader {
  /** The time of each answer, according to `machineClock()`. */
  readonly answers: readonly number[];
  stop(): void;
}

/**
 * Starts a client that runs `select 1` in a loop on a Postgres node. The client connects to the local PgBouncer, which
 * it can still reach when the node is cut off from the network.
 */
async function readThrough({ playground }: Cluster, node: string): Promise<Reader> {
  const ask = "timeout 1 psql -XAtqc 'select 1' -h /var/run/postgresql -p 6432 -U app app 2>/dev/null || :";
  const script = `for i in $(seq 600); do ${ask}; sleep 0.2; done`;
  const child = await playground.spawn(node, ['sh', '-c', script], { stdio: ['ignore', 'pipe', 'ignore'] });
  const answers: number[] = [];
  if (child.stdout !== null) onLine(child.stdout, () => answers.push(machineClock()));
  await eventually(() => answers.length > 0, { limit: 20_000, what: `the client on ${node} gets answers` });
  return { answers, stop: () => child.kill('SIGKILL') };
}
