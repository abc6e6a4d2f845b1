import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import { migrate } from '../../src/operations/switchover/steps/migrate.js';
import { pause, requireStillPaused } from '../../src/operations/switchover/steps/pause.js';
import { release } from '../../src/operations/switchover/steps/release.js';
import { unmigrate } from '../../src/operations/switchover/steps/unmigrate.js';
import { withNode } from '../fakes/facts.js';
import { run } from '../fakes/switchover-run.js';
import { limits, mandate, Stage } from '../fakes/switchover-stage.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';
import { Statement } from '../../src/domain/checks/statements.js';

useVirtualTime({ limit: 120_000 });

let stage: Stage;
beforeEach(() => void (stage = new Stage()));

const paused = { kind: 'paused', request: 'test', attempt: 1 } as const;
const writable = { inRecovery: false, timeline: 5, takesWrites: true };
const newRoute = { address: '10.77.0.12', revision: 2n, appliedAt: '2026-01-01T00:00:00Z' };
const everybody = ['app01', 'pg01', 'pg02', 'pg03'];

function assertAllPaused(): void {
  assert.deepEqual([...stage.paused].sort(), everybody);
}

function assertResumedAt(member: string): void {
  assert.deepEqual(
    stage.did('resume').toSorted(),
    everybody.map((id) => `${id} ${stage.addressOf(member)}`),
  );
}

describe('the step `pause`', () => {
  const attempts = () =>
    stage.requests.written.filter(({ phase }) => phase === 'pause').map(({ timeout }) => timeout);

  for (const [options, expected, says] of [
    [{ pauseTimeout: 1_800 }, [300, 600, 1_200, 1_800], /timed-out \(the last of 4 attempts\);/],
    [{ pauseTimeout: 1_799 }, [300, 600, 1_799], /the last of 3 attempts/],
    [{ pauseTimeout: 400 }, [400], /pg03: timed-out;/],
    [{ force: true }, [limits.pauseTimeout], /pg03: timed-out;/],
  ] as const) {
    it(`tries for ${expected.join(', ')} ms with ${JSON.stringify(options)}, and leaves nobody paused`, async () => {
      await stage.afterLock(options);
      stage.answers('pause pg03', 'timed-out');
      await assert.rejects(stage.run(pause), { code: 'timed-out', message: says });
      assert.deepEqual([attempts(), [...stage.paused]], [expected, []]);
    });
  }

  it('does not try again after a failure that no transaction has caused', async () => {
    await stage.afterLock();
    stage.answers('pause pg03', 'lock-lost', 0);
    stage.answers('pause pg02', Infinity);
    assert.deepEqual([await stage.outcome(pause), attempts()], [['lock-lost', 0], [300]]);
  });

  for (const [busy, expected] of [
    [true, [300, 600]],
    [false, [300]],
  ] as const) {
    it(`tries again only if the proxy that has failed was busy (${busy})`, async () => {
      await stage.afterLock();
      stage.report('app01', { pause: { ...paused, kind: 'failed', error: 'no', busy } });
      setTimeout(() => stage.report('app01', { pause: { ...paused, attempt: 2 } }), 400);
      assert.deepEqual(
        [await stage.outcome(pause), attempts()],
        [busy ? ['ok', 400] : ['timed-out', 0], expected],
      );
    });
  }

  it('asks no node that has a proxy, has no PgBouncer or is exempt, and waits for no exempt proxy', async () => {
    stage.inspections.set('pg01', (found) => ({ ...found, proxy: 'app01' }));
    stage.inspections.set('pg02', (found) => ({ ...found, bouncers: [] }));
    stage.report('app02');
    await stage.afterLock();
    stage.replan({ exempt: new Set(['pg03', 'app02']) });
    await stage.run(pause);
    assert.deepEqual([...stage.paused], ['app01']);
  });

  it('notices a proxy that stops while the request is being written', async () => {
    await stage.afterLock();
    stage.report('app01');
    stage.onPause = () => stage.proxies.remove('app01');
    stage.requests.failure = new PgcmError('unavailable', 'no leader');
    setTimeout(() => (stage.requests.failure = undefined), 50);
    await assert.rejects(stage.run(pause), /stopped before they had paused their clients: app01;/);
  });

  it('pauses nobody without a valid route, and leaves nothing to undo', async () => {
    await stage.afterLock();
    stage.routes.putBad('not an address');
    await assert.rejects(stage.run(pause), { code: 'refused', message: /not an address/ });
    await stage.run(release);
    await stage.run(unmigrate);
    assert.deepEqual([stage.requests.written, stage.did('pause'), stage.did('unmigrate')], [[], [], []]);
  });

  it('returns only when no late request can pause a node any more', async () => {
    await stage.afterLock();
    stage.answers('pause pg03', 'refused');
    stage.faults.set('pause pg02', () => new Promise((resolve) => setTimeout(resolve, 200)));
    assert.deepEqual(await stage.outcome(pause), ['refused', 200]);
  });

  it('leaves the clients to the step `release` if it could not resume them', async () => {
    await stage.afterLock();
    stage.answers('pause pg03', 'timed-out', 0);
    stage.answers('resume pg01', 'refused', 0);
    await assert.rejects(stage.run(pause), { code: 'timed-out' });
    await stage.run(release);
    assert.deepEqual([attempts(), [...stage.paused]], [[300], []]);
  });

  it('can be interrupted between two attempts, and then leaves nothing to resume', async () => {
    await stage.afterLock();
    stage.answers('pause pg03', 'timed-out', 0);
    assert.deepEqual(await stage.outcome(pause, AbortSignal.timeout(100)), ['aborted', 100]);
    await stage.run(release);
    assert.deepEqual(stage.did('resume pg01'), ['anywhere']);
  });

  for (const [who, limit] of [
    ['node', 2_000],
    ['proxy', 1_000],
  ] as const) {
    it(`gives a silent ${who} time to answer after pause-timeout, and more with slow disks`, async () => {
      await stage.afterLock();
      stage.state.pace = { flush: 20, slowest: 'pg01', checkpoint: 0 };
      if (who === 'node') stage.answers('pause pg03', Infinity);
      else stage.report('app01');
      assert.deepEqual(await stage.outcome(pause), ['timed-out', limits.pauseTimeout + limit + 200]);
    });
  }

  for (const stale of [
    { ...paused, request: 'other' },
    { ...paused, attempt: 2 },
    { kind: 'failed', request: 'other', error: 'busy' },
  ] as const) {
    it(`takes ${JSON.stringify(stale)} for no answer to its request`, async () => {
      await stage.afterLock();
      stage.report('app01', { pause: stale });
      setTimeout(() => stage.report('app01', { pause: paused }), 200);
      assert.deepEqual(await stage.outcome(pause), ['ok', 200]);
    });
  }

  it('waits for a proxy that joins, and fails at once if that proxy stops', async () => {
    await stage.afterLock();
    stage.report('app01');
    setTimeout(() => stage.report('app02'), 50);
    setTimeout(() => stage.report('app01', { pause: paused }), 100);
    setTimeout(() => stage.proxies.remove('app02'), 200);
    assert.deepEqual(await stage.outcome(pause), ['unavailable', 200]);
    await assert.rejects(stage.run(release), /resumed their clients: app01, app02;/);
  });

  for (const [provenRoutes, isOutage, next] of [
    [true, false, 2n],
    [true, true, undefined],
    [false, false, undefined],
  ] as const) {
    it(`lets a new route end the pause only if it is proven (${provenRoutes}), and not in an outage (${isOutage})`, async () => {
      const orders = stage.native(provenRoutes ? { provenRoutes } : {}).spy('pg03', 'pause');
      await stage.afterPause(isOutage ? { isOutage } : {});
      const request = stage.requests.current ?? assert.fail();
      assert.deepEqual(
        [request.next, request.isOutage ?? false, request.duration],
        [next, isOutage, limits.pauseExpiry],
      );
      assert.deepEqual(orders(), [[{ timeout: 300, expiry: limits.pauseExpiry }, mandate]]);
    });
  }

  for (const terminateBlockers of [1_000, undefined]) {
    it(`with --force, ends old transactions only on request (terminate-blockers: ${terminateBlockers})`, async () => {
      await stage.afterLock({ force: true, terminateBlockers });
      stage.transactions = [
        {
          pid: 9,
          user: 'app',
          database: 'shop',
          application: '',
          address: '',
          age: 2_000,
          state: 'active',
          query: new Statement(''),
        },
      ];
      assert.deepEqual(await stage.outcome(pause), ['ok', 0]);
      assert.equal(stage.transactions.length, terminateBlockers === undefined ? 1 : 0);
    });
  }
});

describe('the last check before the move', () => {
  const lastCheck = { run: requireStillPaused };

  for (const [pauseExpiry, checkpoint, force, needed] of [
    [25_000, 0, false, 3_000],
    [4_000, 0, false, 2_000],
    [25_000, 7_000, false, 7_000],
    [25_000, 7_000, true, 3_000],
  ] as const) {
    it(`needs ${needed} of ${pauseExpiry} ms after a checkpoint of ${checkpoint} ms (force: ${force}), and does not prolong the pause`, async () => {
      await stage.afterPause({ pauseExpiry, force });
      stage.state.pace = { flush: 0, slowest: '', checkpoint };
      const orders = stage.spy('pg03', 'pause');
      blockFor(pauseExpiry - needed);
      await stage.run(lastCheck);
      blockFor(1);
      await assert.rejects(stage.run(lastCheck), {
        code: 'timed-out',
        message: /the pause ends in \d\.999s/,
      });
      assert.deepEqual(orders(), [[{ timeout: limits.pauseTimeout, expiry: needed }, mandate]]);
    });
  }

  it('is never too late for a pause without an end', async () => {
    await stage.afterPause({ pauseExpiry: 'never' });
    const orders = stage.spy('pg03', 'pause');
    blockFor(60_000);
    await stage.run(lastCheck);
    assert.deepEqual(orders(), [[{ timeout: limits.pauseTimeout, expiry: 'never' }, mandate]]);
  });

  it('counts the time that it takes itself', async () => {
    await stage.afterPause({ pauseExpiry: 4_000 });
    stage.answers('pause pg03', 2_001);
    await assert.rejects(stage.run(lastCheck), /too soon for a move/);
  });

  it('gives up a silent node', async () => {
    await stage.afterPause();
    stage.state.pace = { flush: 20, slowest: 'pg01', checkpoint: 0 };
    stage.answers('pause pg03', Infinity);
    assert.deepEqual(await stage.outcome(lastCheck), ['timed-out', limits.pauseTimeout + 2_200]);
  });

  for (const [what, code, happen] of [
    ['the lock is lost', 'lock-lost', () => stage.lockLost.abort(new PgcmError('lock-lost', 'expired'))],
    [
      'the pause of a proxy fails',
      'conflict',
      () => stage.report('app01', { pause: { ...paused, kind: 'failed', error: 'no' } }),
    ],
    ['a proxy resumes', 'conflict', () => stage.report('app01')],
  ] as const) {
    it(`prevents the move if ${what} while it asks the nodes`, async () => {
      await stage.afterPause();
      stage.answers('pause pg03', 100);
      setTimeout(happen, 50);
      await assert.rejects(stage.run(migrate), { code });
      assert.deepEqual([stage.did('migrate'), stage.state.move.kind], [[], 'not-begun']);
    });
  }

  it('prevents a move without a pause', async () => {
    await stage.afterLock();
    await assert.rejects(stage.run(migrate), { code: 'internal' });
  });
});

describe('the step `migrate`', () => {
  const result = async () => [...(await stage.outcome(migrate)), stage.state.move.kind];
  const shareApi = () => Object.assign(stage.api('pg01'), { isShared: true });

  for (const isShared of [false, true]) {
    for (const code of [
      'no-sync-standby',
      'refused',
      'no-quorum',
      'no-primary',
      'two-primaries',
      'lock-lost',
      'internal',
    ] as const) {
      const kind = code === 'internal' ? 'requested' : 'not-begun';
      it(`asks once, and takes the move for ${kind} after the error ${code} (shared API: ${isShared})`, async () => {
        await stage.afterPause();
        if (isShared) shareApi();
        stage.answers('migrate', code);
        if (kind === 'not-begun') stage.answers('inspect', 500);
        assert.deepEqual([await result(), stage.did('migrate via')], [[code, 0, kind], ['pg01']]);
      });
    }
  }

  for (const [rule, answers, expected] of [
    ['asks nobody else if the primary accepts in time', [999], ['ok', 999, 'done']],
    ['asks the next node while the first is silent', [Infinity, 10], ['ok', 1_010, 'done']],
    [
      'asks the next node at once after a failure to connect',
      ['unavailable', 'timed-out', 10],
      ['ok', 10, 'done'],
    ],
    ['accepts a late answer, although another node has refused', [1_500, 'refused'], ['ok', 1_500, 'done']],
    [
      'cannot rule the move out if one node was silent',
      ['unavailable', 'refused'],
      ['refused', 0, 'requested'],
    ],
    [
      'cannot rule the move out if all nodes are silent',
      [Infinity, Infinity, Infinity],
      ['unavailable', limits.moveTimeout, 'requested'],
    ],
  ] as const) {
    it(rule, async () => {
      await stage.afterPause();
      stage.answers('migrate', ...answers);
      assert.deepEqual([await result(), stage.did('migrate').length], [expected, answers.length]);
    });
  }

  it('cannot rule the move out while a request is still open', async () => {
    await stage.afterPause();
    stage.api('pg01').migrate = () => new Promise(() => undefined);
    stage.answers('migrate', 'refused');
    assert.deepEqual(await result(), ['timed-out', 2 * limits.moveTimeout, 'requested']);
  });

  for (const [moveTimeout, asked] of [
    [50, ['pg01']],
    [1_099, ['pg01']],
    [1_100, ['pg01', 'pg03']],
  ] as const) {
    it(`asks the primary, and then the target if it could still answer within ${moveTimeout} ms`, async () => {
      await stage.afterPause({ moveTimeout });
      stage.replan({ target: 'pg03' });
      const orders = stage.spy('pg01', 'migrate');
      stage.answers('migrate', Infinity);
      await assert.rejects(stage.run(migrate));
      assert.deepEqual([stage.did('migrate via'), orders()], [asked, [['pg03', mandate, moveTimeout]]]);
    });
  }

  for (const answers of [['unavailable'], ['unavailable', 'no-primary'], ['internal']] as const) {
    it(`waits for the target after ${answers.join(', ')} if one node sees the request`, async () => {
      await stage.afterPause();
      stage.answers('migrate', ...answers);
      stage.answers('inspect pg01', 'unavailable');
      stage.inspections.set('pg02', (found) => ({ ...found, manager: undefined }));
      stage.constraint = true;
      setTimeout(() => stage.promote('pg02'), 50);
      assert.deepEqual(await result(), ['ok', 50, 'done']);
      assert.match(stage.warnings.join(), /has received the request/);
    });
  }

  for (const isShared of [false, true]) {
    it(`cannot wait for a target whose address nobody has told it (shared API: ${isShared})`, async () => {
      await stage.afterPause();
      if (isShared) shareApi();
      stage.replan({ targetAddress: undefined });
      stage.answers('migrate', 'unavailable');
      stage.constraint = true;
      assert.deepEqual(await result(), ['unavailable', 0, 'requested']);
    });
  }

  for (const [answers, expected, timesLeft] of [
    [
      ['in-doubt', 'timed-out', 0],
      ['ok', 200, 'done'],
      [300, 200, 100],
    ],
    [
      ['unavailable', 'refused'],
      ['refused', 100, 'requested'],
      [300, 200],
    ],
    [
      ['unavailable', 'no-primary'],
      ['ok', 400, 'done'],
      [300, 200],
    ],
    [['unavailable'], ['ok', 400, 'done'], [300, 200, 100, 0]],
  ] as const) {
    it(`repeats the request to a shared API until the answer is clear or the time is up: ${answers.join(', ')}`, async () => {
      await stage.afterPause({ moveTimeout: 300 });
      shareApi();
      const orders = stage.spy('pg01', 'migrate');
      stage.answers('migrate', ...answers);
      setTimeout(() => stage.promote('pg02'), 400);
      assert.deepEqual(await result(), expected);
      assert.deepEqual(
        orders(),
        timesLeft.map((left) => ['pg02', mandate, left]),
      );
      assert.equal(stage.warnings.length, 1);
    });
  }

  it('does not look for the request on a host that is known to be down', async () => {
    await stage.afterPause();
    const { facts = assert.fail() } = stage.state;
    stage.state.facts = { ...facts, absent: [{ member: 'pg03', endpoint: 'pg03:8080', down: 'host' }] };
    stage.answers('migrate', 'unavailable');
    await assert.rejects(stage.run(migrate), { message: 'migrate: unavailable' });
    assert.deepEqual(stage.did('inspect'), ['pg01', 'pg02']);
  });

  it('finishes the move in spite of an interrupt', async () => {
    await stage.afterPause();
    stage.answers('migrate', 100);
    assert.deepEqual(await stage.outcome(migrate, AbortSignal.timeout(50)), ['ok', 100]);
  });

  for (const [what, probe] of [
    ['is in recovery', () => Promise.resolve({ ...writable, inRecovery: true })],
    ['is read-only', () => Promise.resolve({ ...writable, takesWrites: false })],
    ['is on the old timeline', () => Promise.resolve({ ...writable, timeline: 4 })],
    ['does not answer', () => Promise.reject(new PgcmError('unavailable', 'down'))],
  ] as const) {
    it(`is not done while the published target ${what}`, async () => {
      await stage.afterPause({ promoteTimeout: 95 });
      stage.api('pg02').probe = probe;
      assert.deepEqual(await result(), ['timed-out', 95, 'accepted']);
    });
  }

  for (const [age, kind] of [
    [500, 'done'],
    [501, 'accepted'],
  ] as const) {
    it(`trusts a probe for half a second: the move is ${kind} if the route follows after ${age} ms`, async () => {
      await stage.afterPause({ promoteTimeout: 600 });
      let probes = 0;
      stage.api('pg02').probe = () => Promise.resolve({ ...writable, takesWrites: ++probes === 1 });
      stage.onMove = (target) => void setTimeout(() => stage.promote(target), age);
      assert.equal((await result())[2], kind);
    });
  }

  it('stops waiting when the old primary has been promoted again, and then probes nobody', async () => {
    await stage.afterPause();
    stage.api('pg02').probe = () => Promise.reject(new PgcmError('unavailable', 'down'));
    const probes = stage.spy('pg02', 'probe');
    stage.onMove = () => stage.promote('pg01');
    assert.deepEqual([await result(), stage.warnings.length], [['conflict', 1_000, 'accepted'], 1]);
    const { length } = probes();
    await new Promise((resolve) => setTimeout(resolve, 100));
    assert.equal(probes().length, length);
  });

  it('does not keep clients waiting for a target that knows no probes', async () => {
    await stage.afterPause();
    stage.answers('probe pg02', 'unsupported');
    assert.deepEqual(await result(), ['unsupported', 0, 'accepted']);
  });

  it('stops waiting as soon as a third member is published', async () => {
    await stage.afterPause();
    stage.onMove = () => stage.promote('pg03');
    assert.deepEqual(await result(), ['conflict', 0, 'accepted']);
  });

  for (const [what, happen] of [
    ['the route is missing', () => stage.routes.remove()],
    ['the old primary has not stopped yet', () => undefined],
    ['the old primary is down', () => stage.answers('probe pg01', 'unavailable')],
    [
      'the old primary already follows the new timeline',
      () => Object.assign(stage, { primary: 'pg02', timeline: 5 }),
    ],
  ] as const) {
    it(`keeps waiting while ${what}`, async () => {
      await stage.afterPause();
      stage.api('pg02').probe = () => Promise.resolve(writable);
      stage.onMove = happen;
      setTimeout(() => stage.promote('pg02'), 1_100);
      assert.deepEqual(await result(), ['ok', 1_100, 'done']);
    });
  }
});

describe('the step `release`', () => {
  async function afterFailedMove(kind: 'requested' | 'accepted' = 'accepted'): Promise<void> {
    await stage.afterPause();
    stage.state.move = kind === 'requested' ? { kind } : { kind, target: stage.target };
  }

  it('names the new route to proxies and nodes, without another probe', async () => {
    await stage.afterMove();
    const orders = stage.spy('pg03', 'resume');
    await stage.run(release);
    const { phase, release: revision, attempt, duration } = stage.requests.current ?? assert.fail();
    assert.deepEqual([phase, revision, attempt, duration], ['release', 2n, 1, limits.pauseExpiry]);
    assert.deepEqual([orders(), stage.did('probe')], [[['10.77.0.12', limits.resumeTimeout, mandate]], []]);
  });

  it('keeps the route if the move has not begun', async () => {
    await stage.afterPause();
    await stage.run(release);
    assert.deepEqual(
      [stage.requests.current?.phase, stage.did('probe'), [...stage.paused]],
      ['abort', [], []],
    );
  });

  for (const kind of ['requested', 'accepted'] as const) {
    for (const member of ['pg02', 'pg03']) {
      it(`waits for the route to ${member}, which accepts writes after a move that was only ${kind}`, async () => {
        await afterFailedMove(kind);
        stage.primary = member;
        setTimeout(() => stage.routes.remove(), 30);
        setTimeout(() => stage.routes.put('10.77.0.19'), 60);
        setTimeout(() => stage.promote(member), 100);
        assert.deepEqual(await stage.outcome(release), ['ok', 100]);
        assertResumedAt(member);
        assert.deepEqual([stage.state.writable, stage.did('unmigrate')], [member, []]);
      });
    }
  }

  for (const [member, answer, routes] of [
    ['pg02', 'unavailable', ['pg02']],
    ['pg03', 0, ['pg02', 'pg03']],
  ] as const) {
    it(`resumes clients only at ${member}, which has taken over, although the check has found no topology`, async () => {
      const context = stage.context({ promoteTimeout: 50 });
      context.topology.read = () => Promise.resolve(undefined);
      stage.answers('migrate', answer);
      stage.onMove = () => undefined;
      stage.onPause = () => (stage.primary = member);
      for (const [index, name] of routes.entries())
        setTimeout(() => stage.routes.put(stage.addressOf(name)), 100 + index);
      assert.equal((await run(stage, context)).status, 5);
      assertResumedAt(member);
    });
  }

  it('prefers the address of the target that the cluster manager has named', async () => {
    await stage.afterPause();
    stage.state.move = { kind: 'accepted', target: { name: 'pg02', address: stage.addressOf('pg09') } };
    stage.primary = 'pg02';
    stage.routes.put(stage.addressOf('pg09'));
    await stage.run(release, AbortSignal.timeout(100));
    assertResumedAt('pg09');
  });

  it('returns to the address at which clients have used the old primary', async () => {
    stage.routes.put(stage.addressOf('pg09'));
    await afterFailedMove();
    await stage.run(release, AbortSignal.timeout(100));
    assertResumedAt('pg09');
  });

  it('waits until the route has returned from a failed target to the old primary', async () => {
    await afterFailedMove();
    stage.routes.put(stage.target.address);
    setTimeout(() => stage.promote('pg01'), 100);
    await stage.run(release);
    assertResumedAt('pg01');
  });

  it('follows a move that happens while it is being cancelled', async () => {
    await afterFailedMove();
    stage.answers('unmigrate', 100);
    setTimeout(() => stage.promote('pg02'), 50);
    await stage.run(release, AbortSignal.timeout(200));
    assertResumedAt('pg02');
  });

  it('resumes nobody at the old primary if the move cannot be cancelled', async () => {
    await afterFailedMove();
    stage.answers('unmigrate', Infinity);
    assert.deepEqual(await stage.outcome(release), ['in-doubt', limits.moveTimeout]);
    assertAllPaused();
  });

  it('resumes nobody if two nodes accept writes', async () => {
    await afterFailedMove();
    stage.api('pg02').probe = () => Promise.resolve(writable);
    await assert.rejects(stage.run(release), {
      code: 'two-primaries',
      message: /pg01 accepts writes; pg02 accepts writes; pg03 is a standby$/,
    });
    assertAllPaused();
  });

  it('resumes nobody at a node that is silent, read-only or a spare', async () => {
    await afterFailedMove();
    stage.answers('probe pg01', 'unavailable');
    stage.api('pg02').probe = () => Promise.resolve({ ...writable, takesWrites: false });
    stage.promote('pg03');
    stage.state.facts = withNode(stage.state.facts ?? assert.fail(), 'pg03', (node) => ({
      ...node,
      isSpare: true,
    }));
    await assert.rejects(stage.run(release), {
      code: 'no-primary',
      message: /pg01: unavailable; pg02 does not accept writes$/,
    });
    assertAllPaused();
  });

  it('has no move to cancel after a major upgrade', async () => {
    await stage.afterPause();
    stage.state.move = { kind: 'upgrade', primary: 'pg01' };
    await stage.run(release);
    assertResumedAt('pg01');
    assert.deepEqual(stage.did('unmigrate'), []);
  });

  it('resumes all others if one node fails, even through a short outage of etcd or of a node', async () => {
    await stage.afterMove();
    stage.answers('resume pg01', 'refused');
    stage.answers('resume pg02', 'unavailable', 0);
    stage.requests.failure = new PgcmError('unavailable', 'no leader');
    setTimeout(() => (stage.requests.failure = undefined), 150);
    await assert.rejects(stage.run(release), { code: 'refused' });
    assert.deepEqual([...stage.paused], ['pg01']);
  });

  for (const [what, happen] of [
    ['stays paused', () => stage.report('app01', { pause: paused, route: newRoute })],
    ['keeps the old route', () => stage.report('app01')],
    ['has no route', () => stage.report('app01', { route: undefined })],
    [
      'has disappeared',
      () => {
        stage.deaf.add('app01');
        stage.proxies.remove('app01');
      },
    ],
    ['has joined and stays paused', () => stage.report('app02', { pause: paused, route: newRoute })],
  ] as const) {
    it(`fails if a proxy ${what}`, async () => {
      await stage.afterMove();
      stage.state.pace = { flush: 20, slowest: 'pg01', checkpoint: 0 };
      happen();
      assert.deepEqual(await stage.outcome(release), ['timed-out', limits.resumeTimeout + 1_200]);
    });
  }

  it('waits for no proxy that is exempt, has failed to pause, or obeys somebody else', async () => {
    await stage.afterMove();
    stage.replan({ exempt: new Set(['app02']) });
    stage.report('app01', { pause: { ...paused, kind: 'failed', error: 'busy' }, route: newRoute });
    stage.report('app02', { pause: paused });
    stage.report('app03', { pause: { ...paused, request: 'other' } });
    assert.deepEqual(await stage.outcome(release), ['ok', 0]);
  });

  for (const [what, isMoved, provenRoutes, delay] of [
    ['they should resume by themselves', true, true, 2_000],
    ['nothing has moved', false, true, 0],
    ['routes are not proven', true, false, 0],
  ] as const) {
    it(`asks the proxies after ${delay} ms if ${what}`, async () => {
      stage.state = { ...stage.state, options: { ...stage.state.options, resumeTimeout: 5_000 } };
      stage.native(provenRoutes ? { provenRoutes } : {});
      await (isMoved ? stage.afterMove() : stage.afterPause());
      stage.report('app01', { pause: paused });
      stage.report('app02', {});
      stage.deaf.delete('app01');
      assert.deepEqual([await stage.outcome(release), [...stage.paused]], [['ok', delay], []]);
    });
  }

  it('has time to probe twice, to cancel the move and to hear from the proxies', () => {
    assert.equal(release.timeout(stage.state), 2_000 + limits.moveTimeout + limits.resumeTimeout + 1_000);
  });
});

describe('the step `unmigrate`', () => {
  it('starts with the target, tries all nodes again and again, and checks the one that has answered', async () => {
    await stage.afterMove();
    const orders = stage.spy('pg03', 'unmigrate');
    stage.answers('unmigrate', 'timed-out', 'unavailable', 'timed-out', 'unavailable', 0);
    assert.deepEqual(await stage.outcome(unmigrate), ['ok', 200]);
    assert.deepEqual(stage.did('unmigrate via'), ['pg02', 'pg01', 'pg03', 'pg02', 'pg01']);
    assert.deepEqual([orders(), stage.did('inspect')], [[[mandate, limits.moveTimeout]], ['pg01']]);
    assert.equal(unmigrate.timeout(stage.state), 3 * limits.moveTimeout);
  });

  it('stops at a refusal', async () => {
    await stage.afterMove();
    stage.answers('unmigrate', 'lock-lost', 0);
    assert.deepEqual(await stage.outcome(unmigrate), ['lock-lost', 0]);
  });

  it('names all errors when its time is up', async () => {
    await stage.afterMove();
    for (const name of stage.names) stage.answers(`unmigrate via ${name}`, 'unavailable');
    await assert.rejects(stage.run(unmigrate, AbortSignal.timeout(100)), /pg02.*pg01.*pg03/);
  });

  for (const [id, end] of [
    ['test', 'conflict'],
    ['other', 'ok'],
  ] as const) {
    it(`fails only if its own request is still there (${id})`, async () => {
      await stage.afterMove();
      stage.inspections.set('pg02', ({ manager = assert.fail(), ...found }) => ({
        ...found,
        manager: { ...manager, moves: [id] },
      }));
      assert.deepEqual(await stage.outcome(unmigrate), [end, 0]);
    });
  }

  it('only warns if it cannot check the removal', async () => {
    await stage.afterMove();
    stage.answers('inspect', 'timed-out');
    await stage.run(unmigrate);
    assert.match(stage.warnings.join(), /could not check/);
  });

  it('spares a native cluster the check', async () => {
    await stage.native().afterMove();
    await stage.run(unmigrate);
    assert.deepEqual(stage.deeds, ['unmigrate via pg02']);
  });
});
