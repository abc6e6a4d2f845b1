// The control loop and the promotion, connected as in a member.
import assert from 'node:assert/strict';
import { afterEach, describe, it, mock } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import type { Coordination } from '../../src/domain/cluster/coordination.js';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { NoRoom, type Upstream } from '../../src/domain/server.js';
import { ArchiveWait } from '../../src/member/act/archive-wait.js';
import { decide, type View } from '../../src/member/decide/decide.js';
import type { LocalView } from '../../src/member/observe/local-view.js';
import type { Acting } from '../../src/member/parts/acting.js';
import { News, type Common } from '../../src/member/parts/common.js';
import { decidingParts } from '../../src/member/parts/deciding.js';
import type { Observing } from '../../src/member/parts/observing.js';
import { SharedState } from '../../src/member/shared.js';
import { sleep } from '../../src/util/time/deadline.js';
import { memberReport } from '../fakes/checkup.js';
import { FakeEntitlements } from '../fakes/entitlements.js';
import { commits, walParts } from '../fakes/own-wal.js';
import { FakeLog } from '../fakes/log.js';
import { FakePrimary } from '../fakes/replication.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { FailedCopy } from '../../src/domain/replication/failed-copy.js';
import { ForeignText, uncoded } from '../../src/domain/problems/problem.js';
import { quotedIn } from '../support/quoted.js';

useVirtualTime({ limit: 120_000 });

const never = new AbortController().signal;
const standby: View = {
  ...{ maintenance: false, record: 'good', local: 'standby', isConfirmed: false, isCutOff: false },
  ...{ primary: 'works', stream: 'fits', isPromotable: true, isClaimed: false, isRequested: false },
  needsRestart: false,
};
const primary = { local: 'primary', isConfirmed: true } as const;
const lost = { primary: 'lost' } as const;
const move = { id: 'a', from: 'pg01', timeline: 3, to: 'pg02', handover: 700 };
const record: Entitlement = {
  ...{ system: '7', counter: 9, primary: 'pg01', timeline: 3, claim: undefined, highest: 4 },
  entitled: new Map(['pg01', 'pg02'].map((name) => [name, 0x100n])),
};

const overlaps: string[] = [];
afterEach(() => assert.deepEqual(overlaps.splice(0), []));

/** The member pg02. Each step on its PostgreSQL takes time, and no other step or look may begin meanwhile. */
function member(options: object = {}) {
  const [store, postgres, news, log] = [new FakeEntitlements(), new FakePrimary(), new News(), new FakeLog()];
  const [did, calls, notes] = [[] as string[], [] as string[], [] as unknown[][]];
  const reports: { local: LocalView; doing: string; problem: string | undefined }[] = [];
  const world = {
    view: standby,
    local: {} as Partial<LocalView>,
    takes: 10,
    failures: {} as Record<string, Error>,
    ...{ isDiskFull: false, hasReaders: false, hasOldData: false, hasDelta: false },
    death: undefined as string | undefined,
  };
  let busy: string | undefined;
  const call = (name: string) => (): void => void calls.push(name);
  const step = async (name: string): Promise<void> => {
    if (busy !== undefined) overlaps.push(`${name} during ${busy}`);
    busy = name;
    did.push(name);
    await setTimeout(world.takes);
    busy = undefined;
    const failure = world.failures[name];
    if (failure !== undefined) throw failure;
    world.view = standby;
  };
  let tell: (found: Coordination) => void;
  const shared = new SharedState({
    member: 'pg02',
    // The watch lags, so the member learns of its own writes only from itself.
    record: { follow: () => Promise.resolve() },
    coordination: { follow: (listener) => Promise.resolve(void (tell = listener)) },
    memory: {
      read: () => Promise.resolve(undefined),
      write: () => (world.isDiskFull ? Promise.reject(new Error('no space left')) : Promise.resolve()),
    },
    heardAt: () => performance.now(),
    onChange: () => undefined,
  });
  const etcd = (parts: object = {}, change: Partial<Entitlement> = {}): void => {
    tell({
      members: [{ name: 'pg01' }],
      reports: [],
      moves: [],
      maintenance: false,
      ...parts,
    } as unknown as Coordination);
    store.put({ ...record, ...change });
    shared.see(store.reading);
  };
  void shared.run(never);
  etcd();
  store.onWrite = ({ entitled }) => entitled.has('pg02') || did.push('leave');
  postgres.names = 'barrier';
  postgres.keepReady = call('session ready');
  news.reported.add(([local, doing, problem]) => reports.push({ local, doing, problem: quotedIn(problem) }));
  const server = {
    start: (from?: Upstream) => step(`start ${from?.name ?? 'alone'}`),
    stop: (mode: string) => step(`stop ${mode}`),
    checkpoint: () => step('checkpoint'),
    stoppedPrimary: {
      note: { read: () => Promise.resolve(undefined), write: () => Promise.resolve() },
      lastCheckpoint: () => Promise.resolve(undefined),
    },
    follow: ({ name }: Upstream) => step(`follow ${name}`),
    rewind: ({ name }: Upstream) => step(`rewind ${name}`),
    copy: ({ name }: Upstream, ...[, , , discards]: unknown[]) =>
      step(`copy ${name}${discards === true ? ' in place' : ''}`),
    promote: (timeline: number, _signal: AbortSignal, wait?: number, lowers?: boolean) =>
      step(`promote ${timeline}${wait ? ` within ${wait}` : ''}${lowers ? ' with lower limits' : ''}`).then(
        () => ({ position: 0x200n }),
      ),
    // The archive hangs, and ignores the abort.
    fetchWal: (_primary: Upstream, signal: AbortSignal) => {
      calls.push('fetch');
      signal.addEventListener('abort', call('fetch aborted'));
      return new Promise(() => undefined);
    },
    replacing: (work: () => unknown) => work(),
    work: () => Promise.resolve({ mark: 0 }),
    whyDied: () => Promise.resolve(world.death),
    keepReady: call('server ready'),
    keepSlots: (_others: unknown, _primary: unknown, signal: AbortSignal) =>
      sleep(60_000, signal).then(call('slots ended')),
  };
  const data = {
    fill: (...[, , , , old]: unknown[]) =>
      step(old === 'keep' ? 'restore' : `delta ${String(old)}`).then(() => old !== 9n),
    hasDelta: () => Promise.resolve(world.hasDelta),
    keepIfOlder: () => step('keep old data').then(() => world.hasOldData),
  };
  const acting = {
    handover: {
      due: undefined as object | undefined,
      shutDown: (): Promise<void> => step('hand over').then(() => (acting.handover.due = undefined)),
    },
    readers: { delaysStop: (isPlanned: boolean) => isPlanned && world.hasReaders },
    settings: { keep: call('settings'), end: () => setTimeout(1).then(call('settings ended')) },
    upgrading: { keep: call('upgrade'), settle: () => step('settle') },
    orders: {
      ...{ lowersLimits: false, keep: call('orders'), end: call('orders ended'), refuse: call('refuse') },
      answerWithoutData: call('answer'),
      beforeStart: () => setTimeout(1).then(() => did.push('prepare')),
      obey: (work: (on: AbortSignal) => Promise<void>) => work(never).then(() => did.push('obeyed')),
    },
    chronicle: { note: (...note: unknown[]) => notes.push(note) },
  };
  const observing = {
    observer: {
      ...walParts(),
      stream: {
        follows: undefined as Upstream | undefined,
        needsCopy: false,
        lacksWalAfter: undefined as bigint | undefined,
        archive: new ArchiveWait(),
      },
      acceptsQueries: true,
      hasOwnChanges: false,
      loss: { why: 'its host is silent', since: performance.now() - 400 },
      look: () => {
        if (busy !== undefined) overlaps.push(`a look during ${busy}`);
        calls.push('look');
        return Promise.resolve({
          view: world.view,
          local: { state: world.view.local, streams: true, ...world.local },
        });
      },
    },
    peers: {
      lastSeen: [] as object[],
      allSeen: (_signal: AbortSignal, skipped = 'nobody'): Promise<object[]> => {
        calls.push(`ask all but ${skipped}`);
        return Promise.resolve(observing.peers.lastSeen);
      },
    },
    host: { state: 'answers' },
    opinion: { isAnswered: false },
    promotion: { note: (timeline: number) => calls.push(`promoted ${timeline}`) },
  };
  const backups = { local: () => Promise.resolve({ data, configure: () => step('configure') }) };
  const all = {
    server,
    backups,
    replication: postgres,
    record: store,
    strict: false,
    onIteration: call('turn'),
    ...options,
  };
  const { loop, promotion } = decidingParts(
    { options: all, member: 'pg02', shared, news, log } as unknown as Common,
    acting as unknown as Acting,
    observing as unknown as Observing,
  );
  /** Runs the loop for some time, and returns its steps. The first step that succeeds leaves a healthy standby. */
  const run = async (view: Partial<View> = {}, ms = 90): Promise<string[]> => {
    world.view = { ...standby, ...view };
    await loop.run(AbortSignal.timeout(ms));
    return did.splice(0);
  };
  const count = (name: string): number => calls.filter((one) => one === name).length;
  return {
    ...acting,
    ...observing,
    ...{ run, count, etcd, world, calls, notes, reports, promotion },
    ...{ shared, store, server, postgres, news, log },
  };
}

const textsOf = (notes: readonly unknown[][]) =>
  notes.map((note) => note.map((one) => (one instanceof ForeignText ? one.text : one)).join()).join('\n');

describe('the actions of a member', () => {
  const actions: Record<string, [Partial<View>, ...string[]]> = {
    'a start': [{ local: 'stopped' }, 'prepare', 'start pg01'],
    'a stop': [{ local: 'primary' }, 'stop immediate'],
    'a handover': [{ ...primary, isHandingOver: true }, 'hand over'],
    'a restart for better settings': [{ needsRestart: true, order: 'rebuild' }, 'stop fast'],
    'an ordered restart': [{ order: 'restart' }, 'stop fast', 'obeyed'],
    'a restart of the primary': [
      { ...primary, order: 'restart-primary' },
      'checkpoint',
      'stop fast',
      'obeyed',
    ],
    'a copy': [{ local: 'empty' }, 'leave', 'copy pg01'],
    'a repair': [{ stream: 'differs' }, 'leave', 'stop fast', 'rewind pg01'],
    'a rebuild': [{ order: 'rebuild' }, 'leave', 'stop fast', 'copy pg01', 'obeyed'],
    'the end of an upgrade': [{ upgrade: 'ended' }, 'settle'],
    'a change of the source': [{ stream: 'elsewhere' }, 'follow pg01'],
    'a promotion': [lost, 'promote 5'],
  };
  for (const [name, [view, ...steps]] of Object.entries(actions)) {
    it(`${name} takes its steps one after the other`, async () => {
      const { run, log, count } = member();
      assert.deepEqual(await run(view), steps);
      assert.deepEqual([log.of(events.nativeError), count('look')], [[], 2]);
    });

    const isStop = ['a stop', 'a handover'].includes(name);
    it(`${name} ${isStop ? 'does not wait' : 'waits'} until the newest record is on disk`, async () => {
      const { run, world, etcd } = member();
      world.isDiskFull = true;
      etcd({}, { counter: 10 });
      assert.deepEqual(await run(view), isStop ? steps : []);
    });

    if (!steps.includes('leave')) continue;
    it(`${name} touches no data if etcd has meanwhile named this member as the primary`, async () => {
      const { run, store } = member();
      store.put({ ...record, primary: 'pg02' });
      assert.deepEqual(await run(view), []);
    });
  }

  it('the observer learns from whom PostgreSQL streams', async () => {
    for (const view of [{ local: 'stopped' }, { stream: 'elsewhere' }] as const) {
      const { run, observer } = member();
      await run(view);
      assert.equal(observer.stream.follows?.name, 'pg01');
    }
  });

  it('PostgreSQL starts without a source if the record is not trusted', async () => {
    const { run, etcd } = member();
    etcd({}, { counter: 1 });
    assert.deepEqual(await run({ local: 'stopped', record: 'untrusted' }), ['prepare', 'start alone']);
  });

  it('a failed checkpoint does not prevent a restart', async () => {
    const { run, world } = member();
    world.failures['checkpoint'] = new Error('cancelled');
    assert.ok((await run({ ...primary, order: 'restart-primary' })).includes('obeyed'));
  });

  it('a late sign of progress does not show the old server as running once its restart is answered', async () => {
    const { run, world, server, orders, reports } = member();
    const afterAnswer: unknown[] = [];
    let mark = 0;
    // The second look at the shutdown begins after 7 s, and ends 1 s after the answer.
    world.takes = 3_750;
    server.work = () => setTimeout(mark === 0 ? 1 : 1_500, { mark: (mark += 1) });
    orders.obey = async (work) => {
      await work(never);
      const answeredAt = reports.length;
      await setTimeout(2_000);
      return afterAnswer.push(...reports.slice(answeredAt).map(({ local }) => local.state));
    };
    await run({ ...primary, order: 'restart-primary' }, 10_000);
    assert.deepEqual(afterAnswer, ['stopped']);
  });

  it('an order that is withdrawn during the checkpoint leaves the primary running', async () => {
    const { run, world, orders } = member();
    world.failures['checkpoint'] = new Error('cancelled');
    orders.obey = (work) => work(AbortSignal.timeout(5)).then(() => 0);
    assert.deepEqual(await run({ ...primary, order: 'restart-primary' }), ['checkpoint']);
  });

  it('a failed rebuild is logged once and tried again, unless it was refused', async () => {
    const { run, world, log, count } = member();
    world.failures['copy pg01'] = new PgcmError('unavailable', 'no answer');
    await run({ order: 'rebuild' });
    await run({ order: 'rebuild' });
    assert.deepEqual([log.of(events.nativeCopy).length, count('refuse')], [1, 0]);
    world.failures['copy pg01'] = new PgcmError('refused', 'no room');
    await run({ order: 'rebuild' });
    assert.equal(count('refuse'), 1);
  });

  it('a member restores a backup by itself only if it has no commit of its own, and copies the primary if that fails', async () => {
    const { run, world, etcd, observer } = member();
    etcd({ spec: { ...EMPTY_SPEC, backup: { isOn: true } }, backups: { state: { backups: [{}] } } });
    assert.deepEqual(await run({ local: 'empty' }), ['leave', 'configure', 'restore']);
    assert.equal((await run({ local: 'unfinished' })).at(-1), 'delta unusable');
    [observer.hasOwnChanges, observer.stream.needsCopy] = [true, true];
    for (const view of [{ local: 'unfinished' }, { order: 'rebuild' }, { stream: 'differs' }] as const)
      assert.ok((await run(view)).includes('copy pg01'));
    observer.stream.lacksWalAfter = 7n;
    assert.equal((await run({ stream: 'differs' })).at(-1), 'delta 7');
    observer.stream.lacksWalAfter = 9n;
    assert.deepEqual((await run({ stream: 'differs' })).slice(-2), ['delta 9', 'copy pg01']);
    world.failures['restore'] = new Error('a file is missing');
    assert.deepEqual((await run({ local: 'empty' })).slice(2), ['restore', 'copy pg01']);
  });

  it('readers delay only the planned stop of a standby whose primary works', async () => {
    const { run, world } = member();
    world.hasReaders = true;
    for (const view of [{ order: 'restart' }, { order: 'rebuild' }, { stream: 'differs' }] as const)
      assert.deepEqual(await run(view), []);
    for (const view of [
      { isHalted: true },
      { isFrozen: true },
      { ...lost, needsRestart: true },
      { local: 'starting', order: 'restart' },
    ] as const)
      assert.match((await run(view)).join(), /^stop/);
  });

  it('background work runs between actions, and has ended before an action and with the loop', async () => {
    const { run, world, calls, server, count } = member();
    const ended = () => ['slots', 'settings', 'orders'].map((name) => count(`${name} ended`));
    const { stop } = server;
    let atStop: number[] = [];
    server.stop = (mode) => {
      atStop = [...ended(), count('settings')];
      return stop(mode);
    };
    void setTimeout(100).then(() => (world.view = { ...standby, isFrozen: true }));
    await run({}, 600);
    assert.deepEqual(
      [atStop, ended()],
      [
        [1, 1, 1, 1],
        [1, 2, 2],
      ],
    );
    for (const duty of ['upgrade', 'orders', 'server ready', 'session ready'])
      assert.ok(calls.includes(duty), duty);
  });

  it('while PostgreSQL is starting, orders are answered, but no connections are opened', async () => {
    const { run, observer, count } = member();
    observer.acceptsQueries = false;
    await run({ local: 'starting' });
    assert.deepEqual(['slots ended', 'server ready', 'orders'].map(count), [0, 0, 1]);
  });
});

describe('a copy that fails', () => {
  const badPage = new FailedCopy('base/5/9 is bad');
  const copies = (steps: string[]): number => steps.filter((step) => step === 'copy pg01').length;
  const withBackups = {
    spec: { ...EMPTY_SPEC, backup: { isOn: true } },
    backups: { state: { backups: [{}] } },
  };

  for (const [name, view] of [
    ['join', { local: 'empty' }],
    ['repair', { stream: 'differs' }],
  ] as const)
    it(`twice stops a ${name}, until there is a new primary or a new order`, async () => {
      const { run, world, observer, reports, etcd, orders, count } = member();
      const thrice = async (): Promise<number> =>
        copies([...(await run(view)), ...(await run(view)), ...(await run(view))]);
      observer.stream.needsCopy = true;
      world.failures['copy pg01'] = new PgcmError('unavailable', 'the connection is lost');
      assert.equal(await thrice(), 3);
      world.failures['copy pg01'] = badPage;
      assert.equal(await thrice(), 2);
      assert.deepEqual(await run(view), []);
      const { stoppedCopy } = reports.at(-1)?.local ?? {};
      assert.deepEqual(
        [stoppedCopy?.code, stoppedCopy?.hosts, stoppedCopy?.values['isNative']],
        ['copy-failed-twice', ['pg02'], true],
      );
      assert.match(quotedIn(stoppedCopy) ?? '', /base\/5\/9/);
      assert.deepEqual(await run({ local: 'stopped' }), ['prepare', 'start pg01']);
      etcd({}, { counter: 99, timeline: 4 });
      assert.equal(await thrice(), 2);
      const { refuse } = orders;
      Object.assign(orders, { open: { id: 'a', kind: 'rebuild' } });
      orders.refuse = () => {
        Object.assign(orders, { open: undefined });
        refuse();
      };
      assert.deepEqual([copies(await run(view)), count('refuse')], [1, 0]);
      assert.deepEqual([await thrice(), count('refuse')], [1, 1]);
      observer.stream.needsCopy = false;
      assert.equal((await run({ stream: 'differs' })).at(-1), 'rewind pg01');
    });

  it('twice on a local file ends a rebuild, which outlasts the loss of the primary', async () => {
    const { run, world, count } = member();
    for (const [error, refusals] of [
      [new PgcmError('unavailable', 'the connection is lost'), [0, 0]],
      [new Error('EIO: i/o error, read'), [0, 1]],
    ] as const) {
      world.failures['copy pg01'] = error;
      for (const expected of refusals) {
        await run({ order: 'rebuild' });
        assert.equal(count('refuse'), expected);
      }
    }
  });

  it('twice, with a success in between, does not stop', async () => {
    const { run, world, count } = member();
    for (const fails of [true, false, true]) {
      world.failures = fails ? { 'copy pg01': badPage } : {};
      await run({ order: 'rebuild' });
    }
    assert.equal(count('refuse'), 0);
  });

  it('for lack of room beside intact data is not repeated at once', async () => {
    const { run, world, observer, reports } = member();
    [observer.hasOwnChanges, observer.stream.needsCopy] = [true, true];
    world.failures['copy pg01'] = new NoRoom('full');
    assert.equal(copies(await run({ local: 'unfinished' }, 20_000)), 1);
    assert.deepEqual(await run({ stream: 'differs' }), []);
    assert.match(reports.at(-1)?.doing ?? '', /pgcm rebuild pg02 --discard-data$/);
    await setTimeout(41_000);
    assert.equal(copies(await run({ local: 'unfinished' })), 1);
  });

  it('as a delta restore goes on, and gives way to a copy only after a minute', async () => {
    const { run, world, etcd } = member();
    etcd(withBackups);
    [world.hasDelta, world.failures['delta unusable']] = [true, new Error('no repository')];
    await setTimeout(20_000);
    for (const expected of [0, 0, 1]) {
      assert.equal(copies(await run({ local: 'unfinished' })), expected);
      await setTimeout(31_000);
    }
  });

  it('has cost the old data only in a rebuild with consent', async () => {
    const { run, etcd, orders, observer } = member();
    etcd(withBackups);
    for (const [discardsData, wantsBackup, step] of [
      [false, true, 'restore'],
      [true, true, 'delta discard'],
      [true, false, 'copy pg01 in place'],
    ] as const) {
      Object.assign(orders, { discardsData, wantsBackup });
      assert.equal((await run({ order: 'rebuild' })).at(-2), step);
    }
    observer.stream.needsCopy = true;
    assert.equal((await run({ stream: 'differs' })).at(-1), 'copy pg01');
  });
});

describe('the data of a diverged member', () => {
  const differs = { stream: 'differs' } as const;

  it('is not overwritten after a passing failure of pg_rewind, or if a director forbids a copy', async () => {
    const director = { decide, onReport: () => undefined, repairs: { rewind: true, copy: false } };
    for (const [code, options] of [
      ['unavailable', {}],
      ['refused', { director }],
    ] as const) {
      const { run, world, shared } = member(options);
      world.failures['rewind pg01'] = new PgcmError(code, 'pg_rewind has failed');
      assert.equal((await run(differs)).at(-1), 'rewind pg01');
      assert.equal(shared.trusted?.entitled.has('pg02'), false);
    }
  });

  it('stays if the member was entitled again before PostgreSQL had stopped', async () => {
    for (const view of [differs, { order: 'rebuild' }] as const) {
      const { run, server, etcd } = member();
      server.stop = () => Promise.resolve().then(() => etcd({}, { counter: 99 }));
      assert.deepEqual(await run(view, 20), ['leave']);
    }
  });

  it('goes with a reason in the history', async () => {
    for (const [view, reason] of [
      [differs, /because .* pg01 has every acknowledged commit/],
      [{ local: 'unfinished' }, /because it was not usable/],
      [{ order: 'rebuild' }, /because an administrator/],
    ] as const) {
      const { run, notes } = member();
      await run(view);
      assert.match(textsOf(notes), reason);
    }
  });

  it('is named to application hosts too, unless the entry may quote an error', async () => {
    for (const [view, isPrivate] of [
      [{ local: 'empty' }, false],
      [{ local: 'unfinished' }, false],
      [differs, true],
      [{ order: 'rebuild' }, true],
    ] as const) {
      const { run, notes } = member();
      await run(view);
      assert.deepEqual(
        notes.map(([, what]) => what instanceof ForeignText),
        [isPrivate],
      );
    }
  });

  it('is copied if pg_rewind refuses it, and the loop waits for the copy', async () => {
    const { run, world } = member();
    world.failures['rewind pg01'] = new PgcmError('refused', 'the WAL is gone');
    assert.deepEqual((await run(differs)).slice(2), ['rewind pg01', 'copy pg01']);
  });

  it('is not rewound if only a copy can help, or if a director forbids it', async () => {
    const director = { decide, onReport: () => undefined, repairs: { rewind: false, copy: true } };
    const hopeless = member();
    hopeless.observer.stream.needsCopy = true;
    for (const { run } of [hopeless, member({ director })])
      assert.deepEqual(await run(differs), ['leave', 'stop fast', 'copy pg01']);
  });

  it('is set aside first on the primary from before a restore', async () => {
    const steps = async (view: Partial<View>, keeper: string, before: number, hasOldData = true) => {
      const { run, etcd, world } = member();
      world.hasOldData = hasOldData;
      etcd({ spec: { ...EMPTY_SPEC, restored: { keeper, before } } });
      return (await run(view)).slice(2, 4);
    };
    assert.deepEqual(await steps(differs, 'pg02', 2), ['keep old data', 'copy pg01']);
    assert.deepEqual(await steps({ order: 'rebuild' }, 'pg02', 2), ['keep old data', 'copy pg01']);
    assert.deepEqual(await steps(differs, 'pg02', 2, false), ['keep old data', 'rewind pg01']);
    assert.deepEqual(await steps(differs, 'pg02', 3), ['rewind pg01']);
    assert.deepEqual(await steps(differs, 'pg03', 2), ['rewind pg01']);
  });
});

describe('the WAL that a standby lacks', () => {
  it('is fetched only from a working primary, not in maintenance, and for an entitled member only if it is gone', async () => {
    for (const [view, lacks, fetches] of [
      [{}, 1n, 1],
      [{}, undefined, 0],
      [{ primary: 'unknown' }, 1n, 0],
      [{ isClaimed: true }, 1n, 0],
      [{ maintenance: true }, 1n, 0],
      [{ isLeftAlone: true }, 1n, 0],
    ] as const) {
      const { run, world, observer, count } = member();
      [world.local, observer.stream.lacksWalAfter] = [{ streams: false }, lacks];
      await run(view, 2_000);
      assert.equal(count('fetch'), fetches, JSON.stringify(view));
    }
  });

  it('delays no promotion if the archive hangs', async () => {
    const { run, world, observer, count } = member();
    [world.local, observer.stream.lacksWalAfter] = [{ streams: false }, 1n];
    void setTimeout(2_000).then(() => (world.view = { ...world.view, isPromotable: true, primary: 'lost' }));
    assert.match((await run({}, 2_400)).join(), /promote/);
    assert.equal(count('fetch aborted'), 1);
  });
});

describe('the pace of the control loop', () => {
  it('is two looks a second if all is well, and four otherwise', async () => {
    for (const [view, streams, looks] of [
      [{}, true, 2],
      [primary, false, 2],
      [{}, false, 4],
      [{ primary: 'unknown' }, true, 4],
      [{ record: 'unreadable' }, true, 4],
    ] as const) {
      const { run, world, count } = member();
      world.local = { streams };
      // Between two beats, the first pause would be shorter.
      await setTimeout(1_000 - (performance.now() % 1_000));
      await run(view, 990);
      assert.deepEqual(['look', 'turn'].map(count), [looks, looks]);
    }
  });

  it('news ends the wait', async () => {
    const { run, news, count } = member();
    void setTimeout(10).then(() => news.changed.tell());
    void setTimeout(20).then(() => news.decisionDue.tell());
    await run();
    assert.equal(count('look'), 3);
  });

  it('the delay doubles with each failure, and begins anew after a success', async () => {
    const { run, world, log } = member();
    world.failures['stop immediate'] = new Error('no permission');
    for (const round of [1, 2]) {
      assert.equal((await run({ isFrozen: true }, 1_000)).length, 4);
      assert.equal(log.of(events.nativeError).length, round);
      await run();
    }
  });

  it('a handover begins without a new look, but only on a confirmed primary', async () => {
    for (const view of [primary, {}]) {
      const { run, etcd, handover } = member();
      await run(view);
      etcd({ moves: [{ ...move, from: 'pg02', to: 'pg01' }] }, { primary: 'pg02' });
      handover.due = move;
      assert.deepEqual(await run(view), view === primary ? ['hand over'] : []);
    }
  });

  it('a due handover uses no view twice, and none from before the confirmation', async () => {
    for (const view of [{ ...primary, maintenance: true }, standby]) {
      const { run, handover } = member();
      await run(view);
      handover.due = move;
      if (view.maintenance) assert.deepEqual(await run(view), []);
      assert.deepEqual(await run({ ...primary, isHandingOver: true }), ['hand over']);
    }
  });

  it('a stopped primary leaves an entitled standby 2 s to take over, on each timeline', async () => {
    const { run, etcd } = member();
    for (const timeline of [3, 4]) {
      etcd({ reports: [memberReport('pg01', { state: 'standby' })] }, { primary: 'pg02', timeline });
      assert.deepEqual(await run({ local: 'stopped' }, 1_900), []);
      assert.deepEqual(await run({ local: 'stopped' }, 700), ['prepare', 'start alone']);
    }
  });

  it('no other start or stop waits for a successor', async () => {
    const reports = [memberReport('pg01', { state: 'standby' }), memberReport('pg02', { state: 'standby' })];
    const noSuccessor = [
      memberReport('pg01', { state: 'stopped' }),
      reports[1],
      memberReport('pg03', { state: 'standby' }),
    ];
    for (const [known, name, local] of [
      [{ reports }, 'pg01', 'stopped'],
      [{ reports }, 'pg02', 'remains'],
      [{ reports: noSuccessor }, 'pg02', 'stopped'],
      [{ reports, operations: [{ kind: 'upgrade', phase: 'start' }] }, 'pg02', 'stopped'],
    ] as const) {
      const { run, etcd } = member();
      etcd(known, { primary: name });
      assert.notDeepEqual(await run({ local }), []);
    }
  });

  it('other work waits for a switchover, and goes on when that has ended', async () => {
    const { run, etcd } = member();
    etcd({ moves: [move] });
    assert.deepEqual(await run({ stream: 'elsewhere' }), []);
    etcd();
    assert.deepEqual(await run({ stream: 'elsewhere' }), ['follow pg01']);
  });
});

describe('a member that takes over', () => {
  for (const [syncMode, strict, names] of [
    ['strict', false, 'barrier'],
    ['async', true, ''],
    [undefined, true, 'barrier'],
    [undefined, false, ''],
  ] as const) {
    it(`${names ? 'keeps' : 'removes'} the barrier with sync-mode=${syncMode} in the spec, and strict=${strict} on the host`, async () => {
      const { run, etcd, postgres, store } = member({ strict });
      etcd({ spec: { ...EMPTY_SPEC, syncMode } });
      await run(lost);
      assert.deepEqual([store.record.primary, postgres.names], ['pg02', names]);
    });
  }

  it('keeps the barrier for the first commits after an upgrade', async () => {
    const { run, etcd, postgres, store } = member();
    etcd({ operations: [{ kind: 'upgrade', phase: 'start' }] });
    await run(lost);
    assert.deepEqual([store.record.primary, postgres.names], ['pg02', 'barrier']);
  });

  it('tells its other parts, the log and the journal', async () => {
    const { run, news, shared, count, notes, log } = member();
    const written: bigint[] = [];
    news.written.add(({ revision }) => written.push(revision));
    await run(lost);
    assert.deepEqual([shared.trusted?.primary, written, count('promoted 5')], ['pg02', [102n, 103n], 1]);
    assert.deepEqual(notes, [
      ['failover', 'pg02 has replaced pg01: its host is silent', 411, { from: 'pg01', to: 'pg02' }],
    ]);
    assert.equal(log.of(events.nativePromoted)[0]?.['timeline'], 5);
    await run(lost);
    assert.equal(notes[1]?.[0], 'promotion');
  });

  it('tells the journal if the cause of a failover may quote another program', async () => {
    const { run, notes, observer } = member();
    Object.assign(observer.loss, { isPrivate: true });
    await run(lost);
    assert.ok(notes[0]?.[1] instanceof ForeignText);
  });

  it('waits for the shutdown of the old primary in a switchover, but not for a read or the other members', async () => {
    const { run, etcd, store, count, notes, log } = member();
    etcd({ moves: [move] });
    store.failure = new Error('no read is needed');
    assert.deepEqual(await run({ isRequested: true }), ['promote 5 within 700']);
    assert.deepEqual([count('ask all but nobody'), notes, log.of(events.nativeError)], [0, [], []]);
  });

  it('does not depend on an expired request', async () => {
    const { run, etcd, store } = member();
    etcd({ moves: [move] });
    store.withdrawn.add('a');
    assert.deepEqual(await run(lost), ['promote 5']);
  });

  it('needs no connection to a PostgreSQL that is starting, and lowers its limits if ordered', async () => {
    const { run, postgres, orders, log } = member();
    [postgres.orphaned, orders.lowersLimits] = [true, true];
    assert.deepEqual(await run({ ...lost, local: 'starting' }), ['promote 5 with lower limits']);
    assert.deepEqual(log.of(events.nativeError), []);
  });

  it('gives up if another member has seen a newer record, and skips only a silent primary', async () => {
    const { run, etcd, peers, host, calls } = member();
    etcd({ moves: [move] });
    peers.lastSeen = [{ system: '7', timeline: 4, counter: 10 }];
    for (const view of [{ isRequested: true }, lost]) assert.deepEqual(await run(view), []);
    host.state = 'silent';
    assert.deepEqual(await run(lost), []);
    assert.deepEqual(
      calls.filter((one) => one.startsWith('ask')),
      ['ask all but nobody', 'ask all but pg01'],
    );
  });

  it('spares only another primary that answers and reports the timeline of the record', () => {
    const hasReturned = ({
      name = 'pg01',
      primaryOf = 3,
      state = 'answers',
      isAnswered = false,
      options = {},
      verdict = 'works',
    }) => {
      const { promotion, etcd, host, opinion, observer } = member(options);
      Object.assign(observer, { verdict: { state: verdict } });
      etcd({ reports: [memberReport(name, { primaryOf })] }, { primary: name });
      [host.state, opinion.isAnswered] = [state, isAnswered];
      return promotion.hasReturned?.();
    };
    for (const back of [{}, { state: 'silent', isAnswered: true }]) assert.equal(hasReturned(back), true);
    for (const gone of [
      { state: 'silent' },
      { primaryOf: 4 },
      { verdict: 'lost' },
      { name: 'pg02' },
      { options: { director: {} } },
    ])
      assert.equal(hasReturned(gone), false);
  });

  it('renews its claim only while its request exists', async () => {
    const { run, etcd, world, reports, store } = member();
    etcd({ moves: [move] });
    world.takes = 3_500;
    void setTimeout(1_500).then(() => etcd({ moves: [{ ...move, id: 'b' }] }, store.record));
    void setTimeout(2_500).then(() => etcd({}, store.record));
    await run({ isRequested: true });
    assert.deepEqual(
      reports.map(({ local }) => local.isPromoting),
      [true, false, false],
    );
  });

  it('does not report itself as a standby after the confirmation, because it would seem lost', async () => {
    const { run, postgres, reports, server } = member();
    const session = await postgres.connect();
    session.setNames = () => setTimeout(7_000);
    postgres.connect = () => Promise.resolve(session);
    server.work = () => Promise.resolve({ mark: performance.now() });
    await run();
    await run(lost);
    assert.equal(reports.length, 1);
  });
});

describe('what the control loop reports', () => {
  it('a decision is logged once, and as a warning if there is advice', async () => {
    const { run, world, log } = member();
    world.local = { unfit: uncoded('no barrier') };
    await run({ needsRestart: true }, 1_200);
    world.local = { advice: 'Check the disk' };
    await run();
    assert.deepEqual(
      log.lines.map(({ level, msg }) => `${level} ${msg}`),
      [
        'info restart: this standby cannot be promoted until pgcm has restarted it: no barrier',
        'info wait: this member is a standby',
        'warn wait: this member is a standby. Check the disk',
      ],
    );
  });

  it('a crash is a problem until PostgreSQL is back, and is still mentioned afterwards', async () => {
    const { run, world, reports } = member();
    world.death = 'out of memory';
    await run({ local: 'stopped' });
    assert.deepEqual(
      reports.map(({ problem }) => problem),
      ['out of memory', undefined],
    );
    assert.match(reports[1]?.doing ?? '', /standby.*out of memory/);
    assert.notEqual(reports[1]?.local.isIdle, true);
  });

  it('a replay and a long start show their progress, even if the timeline changes meanwhile', async () => {
    for (const local of ['starting', 'stopped'] as const) {
      const { run, world, server, reports, etcd } = member();
      [world.takes, world.local] = [7_000, local === 'starting' ? { recovery: 'replays' } : {}];
      server.work = () => Promise.resolve({ mark: performance.now() });
      void setTimeout(100).then(() => etcd({}, { timeline: 4 }));
      await run({ local }, 6_500);
      assert.match(reports.at(-1)?.local.progress ?? '', /still advancing/);
      assert.deepEqual([reports.at(-1)?.local.state, reports.at(-1)?.doing], [local, reports[0]?.doing]);
    }
  });

  it('a director decides, and hears of a failure only during the order that caused it', async () => {
    for (const code of ['timed-out', 'refused'] as const) {
      const heard: unknown[][] = [];
      const { run, world, reports } = member({
        director: {
          decide: () => decide({ ...standby, isFrozen: true }),
          onReport: (_local: LocalView, _doing: string, ...problem: unknown[]) => heard.push(problem),
        },
      });
      world.failures['stop immediate'] = new PgcmError(code, 'it hangs');
      assert.deepEqual(await run(lost), ['stop immediate']);
      assert.deepEqual(heard.splice(0), [
        [undefined, false],
        ['it hangs', code === 'timed-out'],
      ]);
      assert.deepEqual([reports[1]?.local.state, reports[1]?.problem], ['standby', undefined]);
      // This order is interrupted, which is no failure.
      await run(lost, 5);
      assert.deepEqual(
        heard.map(([problem]) => problem),
        [undefined],
      );
    }
  });

  it('a failover is called needless only if it has replaced a confirmed primary that could serve', async () => {
    const noted = async (views: readonly Partial<View>[], known = {}, change = {}) => {
      const { run, etcd, notes } = member();
      etcd(known, change);
      let last: string[] = [];
      for (const view of views) last = await run(view, 'moves' in known ? 2_600 : 90);
      assert.deepEqual(last, ['stop immediate']);
      return notes.map(([kind]) => kind);
    };
    const replaced = { local: 'primary' } as const;
    assert.deepEqual(await noted([primary, replaced]), ['needless-failover']);
    for (const views of [
      [replaced],
      [primary, {}, replaced],
      [{ ...primary, cannotServe: true }, replaced],
      [primary, { ...replaced, isFrozen: true }],
      [{ ...primary, record: 'unreadable', isCutOff: true }],
    ] as const)
      assert.deepEqual(await noted(views), []);
    assert.deepEqual(await noted([primary, replaced], { moves: [move] }), []);
    for (const change of [{ primary: 'pg02' }, { counter: 1 }])
      assert.deepEqual(await noted([primary, replaced], {}, change), []);
  });
});

describe('a member with commits that the primary may have lost', () => {
  function doubted(missing: ReturnType<typeof commits> | Error = commits(3), options: object = {}) {
    const found = member(options);
    found.etcd({}, { unproven: [{ first: 1, last: 2 }] });
    found.observer.wal.missing = missing;
    return { ...found, wal: found.observer.wal };
  }

  it('is not rewound, and notes them on disk and in the history', async () => {
    const { run, wal, notes, log } = doubted();
    for (let round = 0; round < 2; round += 1)
      assert.deepEqual(await run({ stream: 'differs' }), ['leave', 'stop fast']);
    assert.deepEqual([wal.note, wal.counted], [{ ...commits(3), isGivenUp: false }, [1]]);
    assert.match(textsOf(notes), /^repair,pgcm keeps data: pg02 has 3 commits [^\n]*$/);
    assert.deepEqual(log.of(events.nativeError), []);
  });

  it('is not rewound without evidence', async () => {
    const { run, wal } = doubted(new Error('the primary does not answer'));
    assert.deepEqual(await run({ stream: 'differs' }), ['leave', 'stop fast']);
    wal.newest = new Error('no control file');
    assert.deepEqual(await run({ stream: 'differs' }), ['leave', 'stop fast']);
    assert.equal(wal.note, undefined);
  });

  it('is not rebuilt on order while its files only answer slowly', async () => {
    const { run, wal } = doubted();
    wal.newest = new PgcmError('timed-out', 'pg_controldata');
    assert.deepEqual(await run({ order: 'rebuild' }), ['leave', 'stop fast']);
  });

  it('is rebuilt on order if its files are unreadable, and its data is known to be beyond the doubt', async () => {
    const { run, wal } = doubted();
    wal.newest = new Error('no control file');
    wal.known = { system: '7', timeline: 3, adoptions: [] };
    assert.ok((await run({ order: 'rebuild' })).includes('obeyed'));
  });

  for (const [what, timeline, beyond, isEarlierData] of [
    ['on a timeline in doubt', 2, undefined, false],
    ['promoted by hand', 3, 'promoted', false],
    ['from before the join', 3, undefined, true],
  ] as const)
    it(`needs --discard-data for unreadable data that was ${what}`, async () => {
      const { run, wal, orders, count } = doubted();
      wal.known = { system: '7', timeline, adoptions: [], beyond };
      Object.assign(wal, { newest: new Error('no control file'), isEarlierData });
      assert.deepEqual([await run({ order: 'rebuild' }), count('refuse')], [['leave', 'stop fast'], 1]);
      assert.equal(wal.isEarlierData, isEarlierData);
      Object.assign(orders, { discardsData: true });
      assert.ok((await run({ order: 'rebuild' })).includes('obeyed'));
    });

  it("is started and rebuilt as usual on the primary's timeline", async () => {
    const { run, wal } = doubted();
    wal.newest = 3;
    assert.deepEqual(await run({ local: 'stopped' }), ['prepare', 'start pg01']);
    assert.ok((await run({ order: 'rebuild' })).includes('obeyed'));
  });

  it('is rewound if the count finds none', async () => {
    assert.deepEqual(await doubted(commits(0)).run({ stream: 'differs' }), [
      'leave',
      'stop fast',
      'rewind pg01',
    ]);
  });

  it("is in doubt on the primary's own timeline, unless it is only behind", async () => {
    for (const lacks of [7n, undefined]) {
      const { run, wal, observer } = doubted();
      [wal.newest, observer.stream.needsCopy, observer.stream.lacksWalAfter] = [3, true, lacks];
      assert.equal((await run({ stream: 'differs' })).includes('copy pg01'), lacks !== undefined);
    }
  });

  it('gets no copy over the data that pg_rewind has refused', async () => {
    const { run, observer, world, wal } = doubted();
    observer.hasOwnChanges = true;
    wal.kept.write = () => Promise.resolve(void (world.view = standby));
    assert.deepEqual(await run({ local: 'unfinished' }), ['leave']);
  });

  it('starts without a source and without the archive', async () => {
    const { run, server } = doubted();
    const start = mock.method(server, 'start');
    await run({ local: 'stopped', primary: 'lost' });
    await run({ local: 'stopped' });
    await run({ local: 'stopped', primary: 'lost', keepsCommits: true });
    const how = start.mock.calls.map(({ arguments: given }) => [given[0]?.name, (given as unknown[])[2]]);
    assert.deepEqual(how, [['pg01', false], [undefined, true], [undefined, true]]); // oxfmt-ignore
  });

  it('is not rewound if it has joined with its data, although the record has no doubt', async () => {
    for (const count of [3, 0]) {
      const {
        run,
        etcd,
        observer: { wal },
      } = member();
      etcd({});
      wal.isEarlierData = true;
      wal.missing = commits(count);
      assert.equal((await run({ stream: 'differs' })).includes('rewind pg01'), count === 0);
      assert.equal(wal.isEarlierData, count > 0);
    }
  });

  it('does not start with the data that it has joined with, until that is counted', async () => {
    const { run, etcd, wal, server } = doubted(new Error('too many clients'));
    etcd({}, { entitled: new Map([['pg01', 0n]]) });
    wal.isEarlierData = true;
    wal.newest = 3;
    const start = mock.method(server, 'start');
    await run({ local: 'stopped', primary: 'lost' });
    await run({ local: 'stopped' });
    assert.equal(start.mock.callCount(), 0);
    wal.missing = commits(1);
    await run({ local: 'stopped' });
    assert.deepEqual(
      start.mock.calls.map((call) => call.arguments[0]),
      [undefined],
    );
  });

  it('is restarted for a comparison after an adoption, and follows nobody before it', async () => {
    const { run, etcd, wal, server } = doubted();
    etcd({}, { entitled: new Map([['pg01', 0n]]), adoptions: [{ id: 'a', since: 3 }] });
    [wal.newest, wal.comparison] = [3, new Error('too many clients')];
    assert.deepEqual(await run({ isUncompared: true, stream: 'elsewhere' }), ['stop fast']);
    const start = mock.method(server, 'start');
    await run({ local: 'stopped', primary: 'lost' });
    await run({ local: 'stopped' });
    wal.comparison = { twin: 3, missing: commits(0) };
    await run({ local: 'stopped' });
    const how = start.mock.calls.map(({ arguments: given }) => [given[0], (given as unknown[])[2]]);
    assert.deepEqual(how, [[undefined, true], [undefined, true]]); // oxfmt-ignore
    assert.deepEqual(await run({ stream: 'differs' }), ['leave', 'stop fast', 'copy pg01']);
  });

  it('does not start with a restore_command while it cannot count the commits, or cannot note them', async () => {
    const { run, wal } = doubted(new Error('too many clients'));
    assert.deepEqual(await run({ local: 'stopped' }), ['prepare', 'start pg01']);
    wal.restoreCommand = true;
    assert.deepEqual(await run({ local: 'stopped' }), ['prepare']);
    wal.missing = commits(3);
    wal.kept.write = () => Promise.reject(new Error('no space left'));
    assert.deepEqual(await run({ local: 'stopped' }), ['prepare']);
    wal.missing = commits(0);
    assert.deepEqual(await run({ local: 'stopped' }), ['prepare', 'start pg01']);
  });

  it('has not failed for a director while the primary refuses the comparison, but has if its own start fails', async () => {
    for (const code of ['unavailable', 'timed-out'] as const) {
      const heard = new Set<unknown>();
      const director = { decide, onReport: (...[, , problem]: unknown[]) => heard.add(problem) };
      const { run, wal, world, reports } = doubted(new PgcmError(code, 'no login'), { director });
      wal.restoreCommand = true;
      assert.deepEqual(new Set(await run({ local: 'stopped' }, 30_000)), new Set(['prepare']));
      assert.deepEqual([[...heard], reports.at(-1)?.problem], [[undefined], 'no login']);
      wal.missing = commits(0);
      world.failures['start pg01'] = new PgcmError(code, 'a bad setting');
      assert.deepEqual(await run({ local: 'stopped' }), ['prepare', 'start pg01']);
      assert.deepEqual([...heard], [undefined, 'a bad setting']);
    }
  });

  it('refuses a rebuild, unless that discards the data', async () => {
    const { run, orders, wal, count } = doubted();
    assert.deepEqual(await run({ order: 'rebuild' }), ['leave', 'stop fast']);
    assert.equal(count('refuse'), 1);
    Object.assign(orders, { discardsData: true });
    assert.deepEqual(await run({ order: 'rebuild', keepsCommits: true }), [
      'leave',
      'stop fast',
      'copy pg01 in place',
      'obeyed',
    ]);
    assert.equal(wal.note, undefined);
  });

  it('uses the consent of pgcm rejoin for one repair, even if that takes two attempts', async () => {
    const { run, wal, world, notes } = doubted();
    wal.note = { ...commits(3), isGivenUp: true };
    world.failures['rewind pg01'] = new PgcmError('unavailable', 'no checkpoint yet');
    await run({ stream: 'differs' });
    world.failures = {};
    assert.deepEqual(await run({ stream: 'differs' }), ['leave', 'stop fast', 'rewind pg01']);
    assert.equal(wal.note, undefined);
    assert.match(textsOf(notes), /administrator has accepted this loss: pg02 has 3 commits/);
  });

  it('expects a stop only from actions that leave the data as it is', async () => {
    const { run, observer } = member();
    for (const view of [{ local: 'stopped' }, { stream: 'elsewhere' }, { stream: 'differs' }] as const)
      await run(view);
    assert.equal(observer.proof.expectedStops, 0);
    await run({ order: 'restart' });
    assert.equal(observer.proof.expectedStops, 1);
  });

  it('a promotion in doubt says so in the record', async () => {
    for (const isProven of [true, false]) {
      const { run, observer, store } = member();
      observer.proof.isProven = isProven;
      await run(lost);
      assert.deepEqual(store.record.unproven, isProven ? undefined : [{ first: 3, last: 4 }]);
    }
  });
});
