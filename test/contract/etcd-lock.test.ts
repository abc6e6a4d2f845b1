import assert from 'node:assert/strict';
import { after, afterEach, before, describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';
import { describeError, hasCode } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { HeldLock, LockHolder } from '../../src/domain/stores.js';
import { EtcdFailoverLock } from '../../src/adapters/etcd/stores/switchover/lock.js';
import { FakeLog } from '../fakes/log.js';
import { eventually, stays } from '../support/eventually.js';
import { EtcdServers } from './etcd-server.js';
import { closeClients, connect, forever } from './etcd-support.js';
import { Program } from './programs.js';
import { Relay } from './relay.js';

const holder: LockHolder = { id: 'S1', host: 'pg01', pid: 42, since: '2025-01-01T00:00:00Z' };
/** The duration of a lease that does not expire during a test. */
const LONG = 120_000;
const SHORT = 2_000;

describe('the failover lock', () => {
  let servers: EtcdServers;
  const programs: Program[] = [];

  before(async () => (servers = await EtcdServers.start()));
  after(() => servers.stop());
  afterEach(async () => {
    closeClients();
    for (const program of programs.splice(0)) await program.kill();
    await servers.startAll();
    await servers.etcdctl(['del', '', '--from-key=true']);
  });

  function lockOf({ ttl = LONG, namespace = '', log = new FakeLog() } = {}): EtcdFailoverLock {
    const etcd = connect(servers, { namespace });
    return new EtcdFailoverLock(etcd, '/master', log, ttl);
  }

  /** Tries to take the lock while another process holds it. Aborts the attempt as soon as the wait begins. */
  async function giveUp(id: string): Promise<void> {
    const log = new FakeLog();
    const enough = new AbortController();
    const acquired = lockOf({ log }).acquire({ ...holder, id }, enough.signal);
    acquired.catch(() => undefined);
    await eventually(() => log.of(events.etcdLockAcquire).length > 0, {
      what: `the process ${id} waits for the lock`,
    });
    enough.abort();
    await acquired;
  }

  /**
   * Simulates pgsql-cluster-manager, the predecessor of pgcm, by running `etcdctl lock`. Like pgsql-cluster-manager,
   * etcdctl uses the mutex of etcd's Go client.
   */
  function original(key = '/master'): Program {
    const program = new Program('etcdctl', [
      `--endpoints=${servers.member(0).url}`,
      'lock',
      '--ttl=120',
      key,
    ]);
    programs.push(program);
    return program;
  }

  function child(ttl: number, url = servers.member(0).url): Program {
    const file = fileURLToPath(new URL('./etcd-lock-holder.js', import.meta.url));
    const program = new Program(process.execPath, [file, url, String(ttl)]);
    programs.push(program);
    return program;
  }

  async function contenders(): Promise<readonly string[]> {
    const keys = await servers.etcdctl(['get', '/master/', '--prefix', '--keys-only']);
    return keys.split('\n').filter((line) => line !== '');
  }

  it("stores its holder in the key /master/LEASE_ID, which is the key format of etcd's own mutex", async () => {
    const held = await lockOf().acquire(holder, forever);
    const [key, ...others] = await contenders();
    assert.deepEqual(others, []);
    assert.match(key ?? '', /^\/master\/[1-9a-f][0-9a-f]*$/);
    const text = await servers.etcdctl(['get', key ?? '', '-w', 'json']);
    const { kvs } = JSON.parse(text) as { kvs: { create_revision: number; value: string }[] };
    assert.equal(BigInt(kvs[0]?.create_revision ?? 0), held.revision);
    assert.deepEqual(JSON.parse(Buffer.from(kvs[0]?.value ?? '', 'base64').toString()), {
      ...holder,
      format: 1,
    });
    // Compare the lease id as text, because a double cannot hold every int64.
    const lease = /"lease":(\d+)/.exec(text)?.[1] ?? '';
    assert.equal(key, `/master/${BigInt(lease).toString(16)}`);
    await held.release(forever);
    assert.deepEqual(await contenders(), []);
  });

  it('goes to the next process in the queue as soon as its holder releases it', async () => {
    const first = await lockOf().acquire(holder, forever);
    const waiting = lockOf().acquire({ ...holder, id: 'S2' }, forever);
    await eventually(async () => (await contenders()).length === 2);
    await first.release(forever);
    assert.ok(!first.lost.aborted, 'a released lock must not count as lost');
    const second = await waiting;
    assert.ok(second.revision > first.revision);
    await second.release(forever);
  });

  it('a process that gives up waiting reports who holds the lock, and leaves nothing behind in etcd', async () => {
    const held = await lockOf().acquire(holder, forever);
    await assert.rejects(giveUp('S2'), (error) => {
      assert.ok(hasCode(error, 'lock-held'), describeError(error));
      assert.match(
        error.message,
        /^etcd \(http:\S+\): the failover lock under \/master is held by switchover "S1"/,
      );
      assert.match(error.message, /host "pg01", pid 42, since "2025-01-01T00:00:00Z"/);
      assert.ok(error.message.includes(`created at revision ${held.revision}`));
      return true;
    });
    assert.equal((await contenders()).length, 1);
    assert.equal((await leases()).length, 1);
    await held.release(forever);
    assert.equal((await leases()).length, 0);
  });

  it('cannot be taken while pgsql-cluster-manager holds it', async () => {
    const theirs = original();
    await theirs.prints(/^\/master\/[0-9a-f]+$/m);
    const key = theirs.output.trim();
    await assert.rejects(giveUp('S2'), (error) => {
      assert.ok(hasCode(error, 'lock-held'));
      assert.match(error.message, /an unknown process, probably pgsql-cluster-manager/);
      assert.match(
        error.message,
        new RegExp(`key "${key}", created at revision \\d+, lease ${key.slice(8)}`),
      );
      return true;
    });
    const ours = lockOf().acquire(holder, forever);
    await eventually(async () => (await contenders()).length === 2);
    theirs.signal('SIGINT');
    await (await ours).release(forever);
  });

  it('cannot be taken by pgsql-cluster-manager while pgcm holds it', async () => {
    const ours = await lockOf().acquire(holder, forever);
    const theirs = original();
    await eventually(async () => (await contenders()).length === 2);
    await stays(() => theirs.output === '' && !theirs.ended, 300);
    await ours.release(forever);
    await theirs.prints(/^\/master\/[0-9a-f]+$/m);
  });

  it('pgcm and pgsql-cluster-manager wait in the same queue', async () => {
    const first = await lockOf().acquire(holder, forever);
    const theirs = original();
    await eventually(async () => (await contenders()).length === 2);
    let got: HeldLock | undefined;
    const last = lockOf()
      .acquire(holder, forever)
      .then((held) => (got = held));
    await eventually(async () => (await contenders()).length === 3);
    await first.release(forever);
    await theirs.prints(/^\/master\//m);
    await stays(() => got === undefined, 200);
    theirs.signal('SIGINT');
    await (await last).release(forever);
  });

  it('is a different lock in each etcd namespace', async () => {
    const held = await lockOf({ namespace: '/site-a' }).acquire(holder, forever);
    const theirs = original('/site-a/master');
    await stays(() => theirs.output === '', 300);
    const elsewhere = original();
    await elsewhere.prints(/^\/master\//m);
    await held.release(forever);
    await theirs.prints(/^\/site-a\/master\//m);
  });

  it('becomes free when the lease of a killed holder expires', async () => {
    const theirs = child(SHORT);
    await theirs.prints(/^held$/m);
    await theirs.kill();
    await assert.rejects(lockOf().acquire(holder, AbortSignal.timeout(200)), (error) =>
      hasCode(error, 'lock-held'),
    );
    await (await lockOf().acquire(holder, forever)).release(forever);
  });

  it('stays held beyond the lease TTL as long as its holder is alive', async () => {
    const held = await lockOf({ ttl: 3_000 }).acquire(holder, forever);
    await stays(async () => !held.lost.aborted && (await contenders()).length === 1, 6_500);
    await held.release(forever);
  });

  it('as soon as a frozen holder resumes, it notices that it has lost the lock', async (t) => {
    const relay = await Relay.to(servers.member(0).url);
    t.after(() => relay.close());
    const theirs = child(SHORT, relay.url);
    await theirs.prints(/^held$/m);
    theirs.write('?\n');
    await theirs.prints(/^kept$/m);
    // Block the answers from etcd. The holder must then use its own clock to notice that the lease has expired.
    relay.hold();
    theirs.signal('SIGSTOP');
    const ours = await lockOf().acquire(holder, forever);
    // Send the question ("do you hold the lock?") while the holder is still frozen. After SIGCONT, the holder then
    // answers before any of its timers fire. This shows that it needs no timer to notice that the lock is lost.
    theirs.write('?\n');
    theirs.signal('SIGCONT');
    await eventually(() => theirs.output.split('\n').length === 4);
    // A renewal may have been on its way when the holder froze.
    assert.match(
      theirs.output,
      /^held\nkept\nlost etcd .*: lease [0-9a-f]+ is lost: (this process did not run|.* no reply has arrived)/,
    );
    await ours.release(forever);
  });

  it('if etcd is down, the holder treats the lock as lost before the lease can expire', async () => {
    const held = await lockOf({ ttl: SHORT }).acquire(holder, forever);
    await servers.killAll();
    // While etcd is down, the holder cannot renew the lease. So the lease runs out within one TTL.
    await delay(SHORT);
    assert.equal(held.lost.aborted, true);
    const reason: unknown = held.lost.reason;
    assert.ok(hasCode(reason, 'lock-lost') && !reason.retryable);
    assert.match(reason.message, /etcd did not confirm the renewal in time: .*ECONNREFUSED/);
    await assert.rejects(held.release(forever), (error) => hasCode(error, 'unavailable'));
  });

  it('counts as lost if etcd is frozen', async () => {
    const held = await lockOf({ ttl: SHORT }).acquire(holder, forever);
    servers.member(0).freeze();
    await eventually(() => held.lost.aborted);
    servers.member(0).thaw();
    await held.release(forever);
  });

  it('counts as lost if somebody deletes its key', async () => {
    const held = await lockOf().acquire(holder, forever);
    await servers.etcdctl(['del', '/master/', '--prefix']);
    await eventually(() => held.lost.aborted);
    assert.match(describeError(held.lost.reason), /because its key \/master\/[0-9a-f]+ was deleted/);
    await held.release(forever);
  });

  it('a waiting process joins the queue again if its key is deleted', async () => {
    const first = await lockOf().acquire(holder, forever);
    let got: HeldLock | undefined;
    const waiting = lockOf({ ttl: SHORT })
      .acquire(holder, forever)
      .then((held) => (got = held));
    await eventually(async () => (await contenders()).length === 2);
    const before = await contenders();
    const key = before.find((name) => !name.endsWith(leaseOf(before, first)));
    assert.ok(key);
    await servers.etcdctl(['del', key]);
    await eventually(async () => {
      const now = await contenders();
      return now.length === 2 && !now.includes(key);
    });
    assert.equal(got, undefined);
    await first.release(forever);
    await (await waiting).release(forever);
  });

  it('cannot be taken while etcd is down', async () => {
    await servers.killAll();
    await assert.rejects(lockOf().acquire(holder, forever), (error) => hasCode(error, 'unavailable'));
  });

  async function leases(): Promise<readonly string[]> {
    const lines = (await servers.etcdctl(['lease', 'list'])).split('\n');
    return lines.filter((line) => /^[0-9a-f]+$/.test(line));
  }
});

/** Returns the lease id of the lock holder. Asserts that the holder's key is one of `keys`. */
function leaseOf(keys: readonly string[], held: HeldLock): string {
  const own = 'key' in held ? String(held.key) : '';
  assert.ok(keys.includes(own));
  return own.slice('/master/'.length);
}
