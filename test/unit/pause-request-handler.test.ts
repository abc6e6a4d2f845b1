import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { PauseManager } from '../../src/adapters/pgbouncer/pausing/pause-manager.js';
import { parseAddress } from '../../src/domain/address.js';
import type { PauseRequest } from '../../src/domain/cluster/switchover.js';
import { events } from '../../src/domain/events.js';
import {
  PauseRequestHandler,
  type PauseRequestHandlerOptions,
} from '../../src/proxy/holding/pause-request-handler.js';
import type { VerifiedRoute } from '../../src/proxy/routing/route-applier.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { runServices } from '../../src/util/tasks/service-group.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeLog } from '../fakes/log.js';
import { FakePauseRequests } from '../fakes/pause-requests.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const wait = (ms = 1): Promise<unknown> => sleep(ms, never);

function requestOf(parts: Partial<PauseRequest>): PauseRequest {
  return {
    id: 'a',
    phase: 'pause',
    release: undefined,
    next: undefined,
    duration: 10_000,
    timeout: 100,
    ...parts,
  };
}

describe('the handler of pause requests', () => {
  let bouncer: FakeBouncer;
  let requests: FakePauseRequests;
  let verified: Latest<VerifiedRoute | undefined>;
  let isOutage: Latest<boolean>;
  let sessions: Latest<readonly number[]>;
  let sessionDelay: number;
  let takesWrites: boolean | Error;
  let probed: string[];
  let log: FakeLog;
  let pauses: PauseManager;
  let options: PauseRequestHandlerOptions;
  let handler: PauseRequestHandler;
  let stop: AbortController;
  let running: Promise<unknown>;

  beforeEach(() => {
    bouncer = new FakeBouncer();
    requests = new FakePauseRequests();
    verified = new Latest<VerifiedRoute | undefined>(undefined);
    isOutage = new Latest(false);
    sessions = new Latest<readonly number[]>([]);
    sessionDelay = 1;
    takesWrites = false;
    probed = [];
    log = new FakeLog();
    stop = new AbortController();
    pauses = new PauseManager({ bouncers: [bouncer], timeout: 1_000, log });
    const step = async (name: string, ms: number): Promise<void> => {
      await wait(ms);
      bouncer.commands.push(name);
    };
    options = {
      requests,
      pauses,
      verified,
      log,
      probe: {
        takesWrites(address) {
          probed.push(address);
          return takesWrites instanceof Error ? Promise.reject(takesWrites) : Promise.resolve(takesWrites);
        },
      },
      sessions: {
        sessions,
        untilHeld: () => step('hold sessions', sessionDelay),
        close: () => step('close sessions', sessionDelay),
      },
      outage: { isOn: isOutage, forgetServers: () => step('RECONNECT', 1) },
    };
    handler = new PauseRequestHandler(options);
    running = runServices([pauses, handler], stop.signal);
  });
  afterEach(async () => {
    bouncer.thaw();
    stop.abort();
    assert.deepEqual(await running, []);
  });

  async function ask(parts: Partial<PauseRequest> = {}): Promise<void> {
    requests.put(requestOf(parts));
    await wait(5);
  }

  async function vanish(ms = 5): Promise<void> {
    requests.put(undefined);
    await wait(ms);
  }

  async function route(revision: bigint): Promise<void> {
    verified.set({ route: { address: parseAddress(`10.0.0.${revision}`), revision }, at: '' });
    await wait();
  }

  /** What the clients do, and what the proxy reports. */
  const state = (): string => `${bouncer.paused ? 'wait' : 'work'}, ${handler.pause.value.kind}`;

  for (const [name, parts] of [
    ['release', { phase: 'release', release: 5n }],
    ['next', { next: 5n }],
  ] as const) {
    for (const vanishes of [false, true]) {
      it(`waits for the route in "${name}" or a later one${vanishes ? ', even if the request vanishes' : ''}`, async () => {
        await ask(parts);
        if (vanishes) await vanish();
        assert.equal(state(), 'wait, paused');
        await route(4n);
        await wait(300);
        assert.equal(state(), 'wait, paused');
        await route(6n);
        await wait(300);
        assert.equal(state(), 'work, running');
      });
    }
  }

  it('follows the latest release, and not the route that was announced', async () => {
    await ask({ next: 3n });
    for (const release of [4n, 5n]) await ask({ phase: 'release', next: 3n, release });
    await route(4n);
    await vanish(300);
    assert.equal(state(), 'wait, paused');
  });

  for (const [what, parts] of [
    ['a release whose route it uses already', { phase: 'release', release: 5n }],
    ['an abort', { phase: 'abort' }],
  ] as const) {
    it(`does not pause for ${what}, nor if the earlier phase comes back`, async () => {
      await route(5n);
      await ask(parts);
      await ask();
      assert.equal(bouncer.count('PAUSE'), 0);
    });
  }

  it('passes a request for a rehearsal on, and does not pause for it', async () => {
    await ask({ attempt: 0, rehearsal: 'r1' });
    assert.deepEqual([handler.rehearsal.value, state()], ['r1', 'work, running']);
    await vanish();
    assert.equal(handler.rehearsal.value, undefined);
  });

  it('follows a request for certain proxies if it has no id', async () => {
    await ask({ only: ['app02'] });
    assert.equal(state(), 'wait, paused');
  });

  it('recognizes the last 32 requests if a restored etcd brings them back', async () => {
    for (let id = 0; id <= 32; id += 1) await ask({ id: String(id), phase: 'abort' });
    await ask({ id: '1' });
    assert.equal(state(), 'work, running');
    await ask({ id: '0' });
    assert.equal(state(), 'wait, paused');
  });

  it('does not interrupt a PAUSE when it reads the same request again', async () => {
    bouncer.openTransactions = 1;
    await ask();
    await ask();
    assert.equal(bouncer.count('PAUSE'), 1);
  });

  it('reports no failure if a change of the request interrupts the PAUSE', async () => {
    bouncer.openTransactions = 1;
    await ask();
    await ask({ phase: 'release', release: 5n });
    bouncer.endTransaction();
    await wait(5);
    assert.deepEqual([state(), log.of(events.pauseRequestFailed)], ['wait, paused', []]);
  });

  it('does not repeat a failed attempt when the request changes', async () => {
    bouncer.openTransactions = 1;
    await ask();
    await wait(100);
    assert.ok(!('busy' in handler.pause.value), 'a switchover that counts no attempts makes only one');
    bouncer.endTransaction();
    await ask({ closeSessions: true });
    assert.deepEqual([state(), log.of(events.pauseRequestFailed).length], ['work, failed', 1]);
  });

  it('does not begin a pause that expired while the process was frozen', async () => {
    requests.put(requestOf({ duration: 500, attempt: 1 }));
    blockFor(500);
    await wait(5);
    assert.deepEqual([state(), bouncer.count('PAUSE')], ['work, failed', 0]);
    assert.ok(!('busy' in handler.pause.value));
  });

  it('does not report the waits of an earlier switchover for a pause that never began', async () => {
    await ask();
    bouncer.waiting = [
      { database: 'app', user: 'app', servers: 0, poolMode: undefined, clientsWaiting: 1, longestWait: 700 },
    ];
    await ask({ phase: 'abort' });
    bouncer.waiting = [];
    await ask({ id: 'b', duration: 0 });
    await ask({ id: 'b', phase: 'abort' });
    await wait(100);
    assert.deepEqual(handler.waits.value, { request: 'b', attempt: 1, longest: 0 });
  });

  for (const how of ['fails', 'joins a hold']) {
    it(`reports the waits of a pause that ${how}`, async () => {
      if (how === 'fails') bouncer.openTransactions = 1;
      else await pauses.hold('hold', { timeout: 'none', endsAt: performance.now() + 300 }, undefined, never);
      bouncer.waiting = [
        { database: 'app', user: 'app', servers: 0, poolMode: undefined, clientsWaiting: 1, longestWait: 70 },
      ];
      await ask();
      await wait(400);
      await ask({ phase: 'abort' });
      await wait(200);
      assert.ok((handler.waits.value?.longest ?? 0) >= 70);
    });
  }

  it('reports an expired pause as failed', async () => {
    await ask({ duration: 500, attempt: 2 });
    await wait(490);
    assert.equal(state(), 'wait, paused');
    await wait(10);
    assert.deepEqual(handler.pause.value, {
      kind: 'failed',
      request: 'a',
      attempt: 2,
      error: 'the pause has expired, so the clients continue',
    });
  });

  it('never reports a failure on the way from paused to running', async (t) => {
    await ask();
    const { mock } = t.mock.method(handler.pause, 'set');
    await ask({ phase: 'abort' });
    assert.deepEqual(
      mock.calls.map((call) => call.arguments[0]),
      [{ kind: 'running' }],
    );
  });

  it('keeps a pause that has no time limit', async () => {
    await ask({ duration: 'never' });
    assert.deepEqual([state(), pauses.endsAt], ['wait, paused', Infinity]);
  });

  it('gives each attempt its own duration', async () => {
    await ask({ duration: 500, attempt: 1 });
    const now = performance.now();
    await ask({ duration: 500, attempt: 2 });
    assert.equal(pauses.endsAt, now + 500);
  });

  it('keeps the pause of an earlier switchover if the next cannot pause, until that one ends', async () => {
    await ask();
    await ask({ id: 'b', duration: 0 });
    assert.equal(state(), 'wait, failed');
    await ask({ id: 'b', phase: 'abort' });
    assert.equal(state(), 'work, running');
  });

  it('replaces the pause of an earlier switchover, and reports the new one', async () => {
    await ask();
    await ask({ id: 'b' });
    assert.deepEqual(pauses.status.value.reasons, ['request:b']);
    assert.deepEqual(handler.pause.value, { kind: 'paused', request: 'b' });
  });

  it('repeats a RESUME until it succeeds, even if the request vanishes, and logs that once per switchover', async () => {
    for (const id of ['a', 'b']) {
      await ask({ id });
      bouncer.stop();
      await ask({ id, phase: 'abort' });
      await (id === 'a' ? wait(300) : vanish(300));
      assert.equal(state(), 'wait, paused');
      bouncer.thaw();
      await wait(110);
      assert.equal(state(), 'work, running');
    }
    assert.deepEqual(
      log.of(events.pauseRequestFailed).map(({ switchover }) => switchover),
      ['a', 'b'],
    );
    assert.deepEqual(log.of(events.pauseRequestVanished), []);
  });

  for (const parts of [{ next: 5n }, { phase: 'release', release: 5n }, { phase: 'abort' }] as const) {
    it(`is ready without the new route if it starts in the phase ${parts.phase ?? 'pause'}`, async () => {
      const found = new FakePauseRequests();
      found.put(requestOf(parts));
      const late = new PauseRequestHandler({ ...options, requests: found });
      const run = late.run(AbortSignal.timeout(100));
      const first = await Promise.race([late.ready.then(() => late.pause.value.kind), wait(50)]);
      await run;
      assert.equal(first, parts.phase === 'abort' ? 'running' : 'paused');
    });
  }

  it('needs no session endpoint for a request to close sessions', async () => {
    const found = new FakePauseRequests();
    found.put(requestOf({ closeSessions: true }));
    const plain = new PauseRequestHandler({ ...options, requests: found, sessions: undefined });
    await plain.run(AbortSignal.timeout(10));
    assert.deepEqual(plain.pause.value, { kind: 'paused', request: 'a' });
  });

  it('fails if it cannot follow the requests', async () => {
    requests.follow = () => Promise.reject(new Error('broken'));
    await assert.rejects(new PauseRequestHandler(options).run(never), /broken/);
  });

  describe('after the request has vanished', () => {
    it('resumes only when the current route accepts writes', async () => {
      takesWrites = true;
      await ask();
      await vanish(300);
      assert.equal(state(), 'wait, paused');
      await route(1n);
      for (const answer of [new Error('refused'), false, new Error('refused')]) {
        takesWrites = answer;
        await wait(500);
        assert.equal(state(), 'wait, paused');
      }
      assert.equal(log.of(events.probeError).length, 2);
      await route(2n);
      takesWrites = true;
      await wait(250);
      assert.deepEqual([state(), probed.at(-1)], ['work, running', '10.0.0.2']);
      assert.match(String(log.of(events.pauseRequestVanished)[0]?.['next']), /accepts writes/);
    });

    it('reports no failure when the pause expires, and stops probing', async () => {
      await route(1n);
      await ask({ duration: 300 });
      await vanish(300);
      assert.equal(state(), 'work, running');
      probed = [];
      await wait(1_000);
      assert.deepEqual(probed, []);
    });

    it('hands the waiting clients over to the next switchover', async () => {
      await ask();
      await vanish();
      const resumes = bouncer.count('RESUME');
      await ask({ id: 'b' });
      assert.deepEqual([bouncer.count('RESUME'), pauses.status.value.reasons], [resumes, ['request:b']]);
    });
  });

  describe('with a session endpoint', () => {
    it('answers only after the sessions are held, and again after their closing has begun', async () => {
      sessions.set([41]);
      sessionDelay = 50;
      await ask();
      assert.equal(state(), 'wait, running');
      await wait(150);
      await ask({ closeSessions: true });
      assert.deepEqual(handler.pause.value, { kind: 'paused', request: 'a' });
      await wait(50);
      assert.deepEqual(handler.pause.value, { kind: 'paused', request: 'a', closesSessions: true });
      assert.deepEqual([bouncer.count('hold sessions'), bouncer.count('close sessions')], [1, 1]);
    });

    it('does not confirm a pause that has expired while the sessions were being held', async () => {
      sessionDelay = 300;
      await ask({ duration: 200 });
      await wait(300);
      assert.equal(state(), 'work, failed');
    });

    it('closes nothing if there is no session, or after an abort', async () => {
      await ask({ closeSessions: true });
      sessions.set([41]);
      await ask({ phase: 'abort', closeSessions: true });
      assert.equal(bouncer.count('close sessions'), 0);
    });
  });

  describe('in an outage', () => {
    it('replaces the connections before the RESUME, unlike in a switchover', async () => {
      await wait();
      for (const isOn of [true, false]) {
        bouncer.commands.length = 0;
        await ask({ id: String(isOn), isOutage: isOn });
        await wait(300);
        assert.equal(isOutage.value, isOn);
        await ask({ id: String(isOn), phase: 'abort' });
        assert.equal(isOutage.value, false);
        assert.deepEqual(
          bouncer.commands.filter((command) => command.startsWith('RE')),
          isOn ? ['RECONNECT', 'RESUME'] : ['RESUME'],
        );
      }
    });

    for (const how of ['expires', 'fails']) {
      it(`ends the outage if the pause ${how}, although a hold goes on`, async () => {
        await pauses.hold('hold', { timeout: 'none', endsAt: Infinity }, undefined, never);
        if (how === 'fails') bouncer.openTransactions = 1;
        await ask({ isOutage: true, duration: 200 });
        assert.equal(isOutage.value, true);
        await wait(200);
        assert.deepEqual([isOutage.value, state()], [false, 'wait, failed']);
      });
    }

    it('keeps the outage if a hold ends just before the PAUSE', async () => {
      await pauses.hold('hold', { timeout: 'none', endsAt: Infinity }, undefined, never);
      await Promise.all([pauses.release('hold', never), ask({ isOutage: true })]);
      assert.equal(isOutage.value, true);
    });
  });
});
