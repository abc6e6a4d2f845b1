import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { events } from '../../src/domain/events.js';
import type { BouncerPool } from '../../src/domain/routing/bouncer.js';
import type { HoldState } from '../../src/domain/routing/hold.js';
import { OverdueClients } from '../../src/proxy/holding/overdue-clients.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const primary = parseAddress('10.77.0.11');
const over: HoldState = { kind: 'over', since: 0, why: 'refused' };

function pool(database: string, longestWait: number, servers = 0, clientsWaiting = 1): BouncerPool {
  return { database, user: 'app', clientsWaiting, servers, longestWait, poolMode: undefined };
}

describe('query_wait_timeout after hold-timeout', () => {
  let bouncer: FakeBouncer;
  let hold: Latest<HoldState>;
  let pausing: Latest<boolean>;
  let log: FakeLog;
  let stop: AbortController;
  let running: Promise<void>;

  beforeEach(async () => {
    bouncer = new FakeBouncer([
      { name: 'app', host: primary, port: 5432, paused: false },
      { name: 'reports', host: '10.77.0.12', port: 5432, paused: false },
    ]);
    bouncer.waiting = [pool('app', 30_000)];
    hold = new Latest<HoldState>({ ...over, kind: 'held' });
    pausing = new Latest(false);
    log = new FakeLog();
    stop = new AbortController();
    running = new OverdueClients({
      hold,
      pausing,
      bouncers: [bouncer],
      primary: () => primary,
      timeout: () => 30_000,
      log,
    }).run(stop.signal);
    await sleep(1, never);
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  async function limitAfter(ms: number): Promise<number> {
    await sleep(ms, never);
    return Number(await bouncer.setting('query_wait_timeout', never));
  }

  async function lowered(): Promise<void> {
    hold.set(over);
    assert.equal(await limitAfter(1), 0.5);
  }

  for (const [rule, usual, pools, expected] of [
    ['is lowered for a pool without connections', 120, [pool('app', 10)], 0.5],
    ['is lowered for a pool that is stuck', 120, [pool('app', 30_000, 2)], 0.5],
    ['is lowered if it is off', 0, [pool('app', 10)], 0.5],
    ['is never raised', 0.2, [pool('app', 10)], 0.2],
    ['stays for a pool that may be moving', 120, [pool('app', 29_999, 2)], 120],
    ['stays if nobody waits', 120, [pool('app', 0, 0, 0)], 120],
    ['stays if only clients of other servers wait', 120, [pool('reports', 40_000)], 120],
    [
      'spares the clients of other servers',
      120,
      [pool('app', 30_000), pool('reports', 4_000), pool('reports', 10)],
      5,
    ],
  ] as const) {
    it(rule, async () => {
      await bouncer.set('query_wait_timeout', String(usual), never);
      bouncer.waiting = pools;
      hold.set(over);
      assert.equal(await limitAfter(1), expected);
      hold.set({ kind: 'none' });
      assert.equal(await limitAfter(1), usual);
      assert.deepEqual(log.lines, []);
    });
  }

  for (const [when, change, within] of [
    ['a pause begins', () => pausing.set(true), 1],
    ['the proxy stops', () => stop.abort(), 1],
    ['nobody waits any more', () => (bouncer.waiting = []), 300],
  ] as const) {
    it(`is restored when ${when}`, async () => {
      await lowered();
      change();
      assert.equal(await limitAfter(within), 120);
    });
  }

  it('costs no command before or afterwards, and one SET for each change', async () => {
    await sleep(1_000, never);
    assert.equal(bouncer.commands.length, 0);
    await lowered();
    await sleep(1_000, never);
    hold.set({ kind: 'none' });
    await sleep(1, never);
    assert.equal(bouncer.commands.splice(0).filter((command) => command.startsWith('SET')).length, 2);
    await sleep(1_000, never);
    assert.deepEqual(bouncer.commands, []);
  });

  it('is lowered for clients that come later', async () => {
    bouncer.waiting = [];
    hold.set(over);
    await sleep(1, never);
    assert.deepEqual(bouncer.commands, ['SHOW POOLS']);
    bouncer.waiting = [pool('app', 10)];
    assert.equal(await limitAfter(300), 0.5);
  });

  for (const delay of [1, 300]) {
    it(`returns to the value that a RELOAD brought ${delay} ms earlier`, async () => {
      await lowered();
      bouncer.fileSettings.set('query_wait_timeout', '45');
      await bouncer.reloadByHand(never);
      await sleep(delay, never);
      hold.set({ kind: 'none' });
      assert.equal(await limitAfter(1), 45);
    });
  }

  for (const arrives of [true, false]) {
    it(`is restored after an unanswered SET that ${arrives ? 'has arrived' : 'was lost'}`, async () => {
      await lowered();
      const set = bouncer.set.bind(bouncer);
      bouncer.set = async (...given) => {
        bouncer.set = set;
        if (arrives) await set(...given);
        throw new Error('no answer');
      };
      bouncer.waiting = [...bouncer.waiting, pool('reports', 4_000)];
      assert.equal(await limitAfter(300), arrives ? 5 : 0.5);
      hold.set({ kind: 'none' });
      assert.equal(await limitAfter(1), 120);
    });
  }

  it('is restored once an unreachable PgBouncer is back, with one warning', async () => {
    await lowered();
    bouncer.stop();
    hold.set({ kind: 'none' });
    await sleep(1_000, never);
    bouncer.thaw();
    assert.equal(await limitAfter(300), 120);
    assert.deepEqual(
      log.of(events.pgbouncerError).map((line) => line['bouncer']),
      ['fake'],
    );
  });

  it('is not lowered if a pause begins while the pools are read', async () => {
    bouncer.freeze();
    hold.set(over);
    await sleep(1, never);
    pausing.set(true);
    bouncer.thaw();
    await sleep(1, never);
    assert.ok(!bouncer.commands.some((command) => command.startsWith('SET')));
  });

  it('is lowered again if a pause ends while it is being restored', async () => {
    await lowered();
    bouncer.freeze();
    pausing.set(true);
    await sleep(1, never);
    pausing.set(false);
    bouncer.thaw();
    assert.equal(await limitAfter(1), 0.5);
  });
});
