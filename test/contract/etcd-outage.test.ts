import assert from 'node:assert/strict';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { describeError, hasCode } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { Etcd } from '../../src/adapters/etcd/client/client.js';
import { EtcdRouteStore } from '../../src/adapters/etcd/stores/cluster/route-store.js';
import type { ProxyPause } from '../../src/domain/cluster/switchover.js';
import { PauseManager } from '../../src/adapters/pgbouncer/pausing/pause-manager.js';
import { HoldWatch } from '../../src/proxy/holding/hold-watch.js';
import type { VerifiedRoute } from '../../src/proxy/routing/route-applier.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { EtcdServers, type EtcdMember } from './etcd-server.js';
import { closeClients, connect, Follow, forever, routesOf } from './etcd-support.js';
import { Relay } from './relay.js';

const addresses = [1, 2, 3, 4, 5, 6].map((n) => parseAddress(`10.77.0.${n}`));
const [a, b, c] = addresses as [(typeof addresses)[0], (typeof addresses)[0], (typeof addresses)[0]];

/**
 * In these tests, a "member" is an etcd server, and the "current member" is the one that the client is connected to.
 * The "route" is the address of the primary, as published in etcd.
 */
describe('the etcd client when members fail', () => {
  let servers: EtcdServers;
  before(async () => (servers = await EtcdServers.start({ members: 3 })));
  after(() => servers.stop());
  afterEach(closeClients);
  beforeEach(async () => {
    await servers.startAll();
    await servers.etcdctl(['del', '/master']);
    // A member that is still starting would lose its clients to another one.
    const first = connect({ endpoints: [preferred().url] });
    await eventually(() =>
      first.get('/master', forever).then(
        () => true,
        () => false,
      ),
    );
  });

  /** The member that each client uses first. */
  const preferred = (): EtcdMember => servers.member(0);

  it('without quorum, moveLeader() does not update heardAt', async () => {
    // `heardAt` tells when etcd last worked. Without quorum, etcd does not work, but a member still answers
    // moveLeader(). So this answer must not update `heardAt`.
    const etcd = connect(servers);
    await etcd.read({ key: '/master' }, forever);
    const { heardAt } = etcd;
    await Promise.all([servers.member(1).kill(), servers.member(2).kill()]);
    await etcd.moveLeader(forever).catch(() => undefined);
    assert.equal(etcd.heardAt, heardAt);
  });

  for (const [what, hurt, heal] of [
    ['killed', (m: EtcdMember) => m.kill(), (m: EtcdMember) => m.start()],
    ['frozen', (m: EtcdMember) => m.freeze(), (m: EtcdMember) => m.thaw()],
  ] as const) {
    it(`uses another member if the current member is ${what}`, async () => {
      const log = new FakeLog();
      const etcd = connect(servers, {}, log);
      const routes = routesOf(etcd);
      assert.equal((await routes.publish(a, 0n, forever)).kind, 'published');
      assert.deepEqual(
        log.of(events.etcdConnected).map((line) => line['endpoint']),
        [preferred().url],
      );
      await hurt(preferred());
      try {
        // During the read, the client detects the failure and switches to another member before the read times out.
        // The write then goes to that live member.
        const reading = await routes.read(forever);
        assert.ok(reading.kind === 'route' && reading.route.address === a);
        assert.equal((await routes.publish(b, reading.route.revision, forever)).kind, 'published');
        assert.equal(log.of(events.etcdConnected).length, 2);
      } finally {
        heal(preferred());
      }
      etcd.close();
    });

    it(`a write succeeds even if the client has not noticed yet that its current member is ${what}`, async () => {
      const etcd = connect(servers);
      const revision = await etcd.put('/master', a, forever);
      // Before a write, the client checks that the member is alive. The client skips this check if the member has just
      // answered. Sleep until the answer to put() is too old for the client to skip the check.
      await new Promise((resolve) => setTimeout(resolve, 600));
      await hurt(preferred());
      try {
        assert.equal((await routesOf(etcd).publish(b, revision, forever)).kind, 'published');
      } finally {
        heal(preferred());
      }
      etcd.close();
    });

    it(`continues to follow the route if the member that serves the watch is ${what}`, async () => {
      const etcd = connect(servers);
      const log = new FakeLog();
      const follow = new Follow(routesOf(etcd, log));
      await eventually(() => log.of(events.watchStart).length === 1);
      const other = connect({ endpoints: servers.endpoints.slice(1) });
      await hurt(preferred());
      try {
        // The client also polls the route, but only once a minute, which is too late for this test. To get the new
        // route sooner, the client must notice the failure and switch to another member.
        await other.put('/master', a, forever);
        await eventually(() => follow.address === a);
        // The client reads the route before it starts a new watch. So address `a` may have come from that read. Write
        // `b` to prove that the new watch works.
        await eventually(() => log.of(events.watchEnd).length >= 1);
        await other.put('/master', b, forever);
        await eventually(() => follow.address === b);
      } finally {
        heal(preferred());
      }
      await follow.stop();
      etcd.close();
      other.close();
    });
  }

  it('when a read finds the current member frozen, the watch also switches to another member', async () => {
    const log = new FakeLog();
    const etcd = connect(servers);
    const follow = new Follow(routesOf(etcd, log));
    await eventually(() => log.of(events.watchStart).length === 1);
    const other = connect({ endpoints: servers.endpoints.slice(1) });
    preferred().freeze();
    try {
      await other.put('/master', b, forever);
      await etcd.get('/another', forever);
      await eventually(() => follow.address === b);
      // The reason shows that the read has ended the watch, and not the watch's own timeout.
      assert.match(String(log.of(events.watchEnd)[0]?.['error']), /pgcm now uses the etcd member/);
    } finally {
      preferred().thaw();
    }
    await follow.stop();
  });

  for (const what of ['killed', 'frozen'] as const) {
    it(`a proxy probes the primary immediately if the current etcd member is ${what}`, async () => {
      // The etcd member and the primary may run on the same host. If the member fails, the whole host may be down.
      let probes = 0;
      const log = new FakeLog();
      const watch = new HoldWatch({
        verified: new Latest<VerifiedRoute | undefined>({ route: { address: a, revision: 1n }, at: '' }),
        pauses: new PauseManager({ bouncers: [], timeout: 1_000, log }),
        pause: new Latest<ProxyPause>({ kind: 'running' }),
        probe: { find: () => Promise.resolve(((probes += 1), { kind: 'writes' })) },
        isLost: () => false,
        cut: () => Promise.resolve(),
        interval: 3_600_000,
        timeout: 30_000,
        log,
      });
      const onTrouble = (): void => watch.probeNow();
      const options = { key: '/master', pollInterval: 60_000, getTimeout: 5_000, onTrouble };
      const follow = new Follow(new EtcdRouteStore(connect(servers), options, log));
      const stop = new AbortController();
      const running = watch.run(stop.signal);
      await eventually(() => log.of(events.watchStart).length === 1 && probes > 0);
      const before = probes;
      if (what === 'killed') await preferred().kill();
      else preferred().freeze();
      try {
        await eventually(() => probes > before);
      } finally {
        // `thaw` does nothing if the member was killed. `beforeEach` starts a killed member again.
        preferred().thaw();
      }
      stop.abort();
      await running;
      await follow.stop();
    });
  }

  it('a watch leaves a member that is cut off from the other members', async () => {
    const etcd = connect(servers);
    const log = new FakeLog();
    const follow = new Follow(routesOf(etcd, log));
    await eventually(() => log.of(events.watchStart).length === 1);
    // Freeze the other members, so that the current member loses its quorum. The current member still answers.
    // By default, it would keep the watch open forever. But the client has asked the member to end the watch when there
    // is no leader.
    for (const member of servers.members.slice(1)) member.freeze();
    try {
      await eventually(() => log.of(events.watchEnd).length === 1);
      assert.match(String(log.of(events.watchEnd)[0]?.['error']), /no leader/);
    } finally {
      for (const member of servers.members.slice(1)) member.thaw();
    }
    await written(connect(servers), b);
    await eventually(() => follow.address === b);
    await follow.stop();
  });

  it('reads, writes and watches still work after the etcd leader is killed', async () => {
    const etcd = connect(servers);
    const routes = routesOf(etcd);
    const follow = new Follow(routes);
    let revision = await etcd.put('/master', a, forever);
    await (await servers.leader()).kill();
    // This call waits until there is a new leader.
    const reading = await routes.read(forever);
    assert.ok(reading.kind === 'route' && reading.route.revision === revision);
    const published = await routes.publish(b, revision, forever);
    assert.ok(published.kind === 'published');
    revision = published.revision;
    await eventually(() => follow.address === b);
    await follow.stop();
  });

  it('recovers after all members crash and restart', async () => {
    const etcd = connect(servers);
    const log = new FakeLog();
    const follow = new Follow(routesOf(etcd, log));
    await etcd.put('/master', a, forever);
    await eventually(() => follow.address === a);
    await servers.killAll();
    await eventually(() => log.of(events.pollError).length > 0);
    // Sleep until the client's retry backoff has reached its maximum.
    await new Promise((resolve) => setTimeout(resolve, 3_000));
    const other = connect(servers);
    for (const member of servers.members) member.start();
    await written(other, c);
    await eventually(() => follow.address === c);
    // During the outage, the client retried twice a second. Check that it logged only a few of these failures.
    assert.ok(log.of(events.pollError).length <= 4, JSON.stringify(log.of(events.pollError)));
    await follow.stop();
  });

  it('recovers after all members are frozen and thawed', async () => {
    const etcd = connect(servers);
    const follow = new Follow(routesOf(etcd));
    await etcd.put('/master', a, forever);
    await eventually(() => follow.address === a);
    for (const member of servers.members) member.freeze();
    await new Promise((resolve) => setTimeout(resolve, 9_000));
    for (const member of servers.members) member.thaw();
    const other = connect(servers);
    await written(other, c);
    await eventually(() => follow.address === c);
    await follow.stop();
  });

  it('if no member answers, the error names each member and its problem', async () => {
    const etcd = connect(servers, { timeout: 500 });
    await servers.killAll();
    await assert.rejects(routesOf(etcd).read(forever), (error) => {
      assert.ok(hasCode(error, 'unavailable') && error.retryable);
      for (const { url } of servers.members) assert.ok(error.message.includes(url), error.message);
      assert.match(error.message, /ECONNREFUSED/);
      assert.doesNotMatch(describeError(error), /Resolution note|undefined/);
      return true;
    });
    await assert.rejects(routesOf(etcd).publish(a, 0n, forever), (error) => hasCode(error, 'unavailable'));
  });

  it('if all members are frozen, the error says that there was no answer in time', async () => {
    const etcd = connect(servers, { timeout: 700 });
    await etcd.get('/master', forever);
    for (const member of servers.members) member.freeze();
    try {
      await assert.rejects(
        routesOf(connect(servers, { timeout: 700 })).read(forever),
        /no connection within|no answer within/,
      );
      await assert.rejects(etcd.get('/master', forever), (error) => {
        assert.ok(hasCode(error, 'timed-out', 'unavailable'), describeError(error));
        return true;
      });
    } finally {
      for (const member of servers.members) member.thaw();
    }
  });

  it('if a write gets no answer and is not safe to retry, the error says that the result is unknown', async () => {
    const relay = await Relay.to(preferred().url);
    const etcd = connect({ endpoints: [relay.url] }, { timeout: 2_000 });
    await etcd.put('/master', a, forever);
    // First case: etcd applies the write, but the answer is lost. So the client cannot know the result.
    relay.swallowAnswersAfter(b);
    await assert.rejects(etcd.put('/master', b, forever), (error) => {
      assert.ok(hasCode(error, 'in-doubt'), describeError(error));
      assert.match(
        error.message,
        /put \/master: pgcm does not know whether etcd has applied this write: no answer within \S+/,
      );
      return true;
    });
    // Second case: the connection breaks during the write.
    await etcd.get('/master', forever);
    relay.cutAfter(c);
    await assert.rejects(etcd.put('/master', c, forever), (error) => {
      assert.ok(hasCode(error, 'in-doubt'), describeError(error));
      return true;
    });
    await relay.close();
  });

  it('publishes a route only once, even if the answer of etcd is lost', async () => {
    const relay = await Relay.to(preferred().url);
    const etcd = connect({ endpoints: [relay.url] }, { timeout: 1_000 });
    const routes = routesOf(etcd);
    const first = await routes.publish(a, 0n, forever);
    assert.ok(first.kind === 'published');
    relay.swallowAnswersAfter(b);
    await assert.rejects(routes.publish(b, first.revision, forever), (error) => hasCode(error, 'timed-out'));
    // The call timed out, but etcd applied the write. The next publish() finds the new route, and writes nothing.
    const second = await routes.publish(b, first.revision, forever);
    assert.deepEqual(second, { kind: 'published', revision: first.revision + 1n });
    // Repeat the test with a new client that knows two members. When the answer of the first member is lost, the client
    // asks the second member. So this time, publish() does not time out.
    const both = routesOf(connect({ endpoints: [relay.url, servers.member(1).url] }));
    await both.read(forever);
    relay.swallowAnswersAfter(c);
    const third = await both.publish(c, first.revision + 1n, forever);
    assert.deepEqual(third, { kind: 'published', revision: first.revision + 2n });
    await relay.close();
  });
});

/**
 * Retries a write until etcd accepts it. Do not pass the client under test to this function: the write could make that
 * client reconnect sooner than usual.
 */
async function written(etcd: Etcd, address: string): Promise<void> {
  await eventually(
    async () => {
      try {
        await etcd.put('/master', address, forever);
        return true;
      } catch {
        return false;
      }
    },
    { limit: 30_000, what: 'etcd accepts a write' },
  );
}
