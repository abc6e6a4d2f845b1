import assert from 'node:assert/strict';
import { after, before, beforeEach, describe, it } from 'node:test';
import { onLine } from '../../playground/lines.js';
import { proxyState } from '../../src/adapters/etcd/stores/cluster/proxy-registry.js';
import type { ProxyState } from '../../src/domain/cluster/switchover.js';
import { Arena, type Roles } from '../faults/arena.js';
import { HeldRun } from '../faults/held-run.js';
import type { Load } from '../faults/load.js';
import { leaseLimit, loseQuorum, nextSucceeds, regainQuorum, untilNothingIsLeft } from '../faults/quorum.js';
import { expiryLimit, underLoad } from '../faults/under-load.js';
import { eventually } from '../support/eventually.js';
import { Cluster } from './cluster.js';
import { FailoverRun } from './failover-run.js';

describe('switchovers with problems', () => {
  let arena: Arena;
  let cluster: Cluster;
  let roles: Roles;
  before(async () => {
    arena = await Arena.in(await Cluster.up('t-faults-single'));
    cluster = arena.cluster;
  });
  after(() => arena.down());

  beforeEach(async () => {
    await cluster.heal();
    roles = await arena.roles();
  });

  function withLoad(work: (load: Load) => Promise<void>): Promise<void> {
    return underLoad(arena, work);
  }

  it('if two switchovers start at the same time, only one moves the primary', () =>
    withLoad(async (load) => {
      const start = (): Promise<FailoverRun> => FailoverRun.start(cluster.playground, 'client01');
      const runs = await Promise.all([start(), start()]);
      const statuses = await Promise.all(runs.map((run) => run.status()));
      assert.deepEqual(statuses.sort(), [0, 3], runs.map((run) => run.text).join('\n\n'));
      assert.equal(await cluster.primary(), roles.target);
      assert.deepEqual(load.failures(), []);
      await cluster.assertCalm();
    }));

  it('a second switchover is refused with a message that says who started the first one and when', async () => {
    const first = await HeldRun.at(cluster, 'pause', 'begin');
    const second = await FailoverRun.start(cluster.playground, 'client01');
    assert.equal(await second.status(), 3, second.text);
    const end = second.lines.find(({ event }) => event === 'failover.end');
    assert.match(String(end?.['msg']), /client01.*pid \d+.*since/);
    await first.release();
    assert.equal(await first.run.status(), 0, first.run.text);
    assert.equal(await cluster.primary(), roles.target);
  });

  it('a proxy that starts during a switchover pauses its clients before registering in etcd', () =>
    withLoad(async (load) => {
      await cluster.service('app01', 'stop', 'pgcm-proxy');
      const states = await watchStates(cluster);
      try {
        const held = await HeldRun.at(cluster, 'migrate', 'begin', { args: ['--force'] });
        await cluster.service('app01', 'start', 'pgcm-proxy');
        await eventually(() => states.of('app01').length > 0, {
          limit: 20_000,
          what: 'the proxy of app01 is registered',
        });
        await held.release();
        assert.equal(await held.run.status(), 0, held.run.text);
        assert.equal(states.of('app01')[0]?.pause.kind, 'paused');
      } finally {
        states.stop();
        // Start the proxy even after a failure, because the next tests need every proxy.
        await cluster.service('app01', 'start', 'pgcm-proxy');
      }
      await load.untilAllRun(expiryLimit);
      assert.deepEqual(load.failures('app01'), []);
      assert.equal(await cluster.primary(), roles.target);
    }));

  it('if etcd loses quorum before the move, clients resume on the old primary without errors', () =>
    withLoad(async (load) => {
      const held = await HeldRun.at(cluster, 'migrate', 'begin');
      await loseQuorum(cluster);
      try {
        await held.release();
        await load.untilAllRun(expiryLimit);
        assert.deepEqual(arena.primariesNow(), [roles.old]);
        assert.deepEqual(load.failures(), []);
      } finally {
        await regainQuorum(cluster);
      }
      assert.ok([4, 5, 6].includes(await held.run.status(120_000)), held.run.text);
      await untilNothingIsLeft(cluster);
      await nextSucceeds(cluster);
    }));

  it('a switchover frozen by SIGSTOP changes nothing if it wakes up after another switchover has succeeded', () =>
    withLoad(async () => {
      const frozen = await HeldRun.at(cluster, 'migrate', 'begin');
      frozen.run.signal('SIGSTOP');
      await frozen.release();
      await eventually(async () => (await cluster.locks()).length === 0, {
        limit: leaseLimit,
        every: 200,
        what: 'the lock of the frozen switchover has expired',
      });
      const other = await FailoverRun.start(cluster.playground, 'client01');
      assert.equal(await other.status(), 0, other.text);
      const timeline = await cluster.timeline(roles.target);

      frozen.run.thaw();
      assert.notEqual(await frozen.run.status(), 0, frozen.run.text);
      assert.deepEqual(arena.primariesNow(), [roles.target]);
      assert.equal(await cluster.timeline(roles.target), timeline);
      assert.equal(await cluster.hasMoveRequest(), false);

      // The next check is about the expired lock. Wait until the cluster is healthy, so that a missing standby cannot
      // affect the result.
      await cluster.heal();
      // On every node, `pgcm supervise` must now refuse requests from the switchover that was frozen. Test this on the
      // third node, which is neither the old nor the new primary.
      const mandate = mandateOf(frozen.run);
      const mark = await cluster.logMark(roles.third, 'pgcm-supervise');
      const rpcs = [
        'pause',
        'resume',
        'migrate',
        'unmigrate',
        'checkpoint',
        'prepare_target',
        'prepare_move',
        'terminate',
        'rejoin',
      ];
      for (const rpc of rpcs) {
        const answer = await call(cluster, roles.third, rpc, { mandate, ...details[rpc] });
        assert.equal(
          answer['code'],
          'ABORTED',
          `supervise did not refuse the request ${rpc} of the frozen switchover: ${JSON.stringify(answer)}`,
        );
      }
      const log = await cluster.logSince(roles.third, 'pgcm-supervise', mark);
      const refused = log.filter(({ event }) => event === 'server.request').map(({ rpc }) => rpc);
      assert.deepEqual(refused, rpcs);
      assert.equal(await cluster.primary(), roles.target);
    }));
});

/**
 * Extra request fields, by gRPC method. Every request also has the field `mandate`, which identifies the switchover and
 * its lock.
 */
const details: Readonly<Record<string, object>> = {
  pause: { timeout: 5, expiry: 5 },
  prepare_target: { member: 'pg02', timeout_ms: '1000' },
  prepare_move: { task: 'fill-rest' },
  terminate: { older_than_ms: 3_600_000 },
  rejoin: { primary: 'pg01', address: '10.77.0.11', timeout_ms: 1_000 },
};

function mandateOf({ lines }: FailoverRun): object {
  const id = lines.find(({ event }) => event === 'etcd.lock.acquire')?.['id'];
  const revision = lines.find(({ event }) => event === 'etcd.lock.acquired')?.['revision'];
  assert.ok(id !== undefined && revision !== undefined, 'pgcm failover has not logged that it got the lock');
  return { switchover: id, lock_revision: revision };
}

async function call(
  cluster: Cluster,
  node: string,
  rpc: string,
  request: object,
): Promise<Record<string, unknown>> {
  const script = '/opt/pgcm/dist/test/acceptance/raw-client.js';
  const { stdout } = await cluster.run(
    'client01',
    'node',
    script,
    `${node}:8080`,
    rpc,
    JSON.stringify(request),
  );
  return JSON.parse(stdout) as Record<string, unknown>;
}

interface States {
  /** All states that the proxy of this host has written to etcd since the watch began. */
  of(host: string): readonly ProxyState[];
  stop(): void;
}

async function watchStates({ playground }: Cluster): Promise<States> {
  const endpoints = '--endpoints=10.77.0.11:2379,10.77.0.12:2379,10.77.0.13:2379';
  const argv = ['env', 'ETCDCTL_API=3', 'etcdctl', endpoints, 'watch', '--prefix', '/pgcm/proxies/'];
  const child = await playground.spawn('client01', argv, { stdio: ['ignore', 'pipe', 'ignore'] });
  const seen: ProxyState[] = [];
  if (child.stdout !== null) {
    onLine(child.stdout, (line) => {
      if (line.startsWith('{')) seen.push(proxyState.parse(Buffer.from(line), 'a registration'));
    });
  }
  return { of: (host) => seen.filter((state) => state.host === host), stop: () => child.kill('SIGKILL') };
}
