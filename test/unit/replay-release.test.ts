import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Coordination } from '../../src/domain/cluster/coordination.js';
import { events } from '../../src/domain/events.js';
import { EMPTY_SPEC, memberIn } from '../../src/domain/operations/spec.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { barrierAround, listOf } from '../../src/domain/replication/synchronous-names.js';
import { ReplayRelease, type ReplayReleaseOptions } from '../../src/member/duties/replay-release.js';
import { sleep } from '../../src/util/time/deadline.js';
import { memberReport } from '../fakes/checkup.js';
import { FakeLog } from '../fakes/log.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

const never = new AbortController().signal;
const report = { pid: 4711, user: 'bi', database: 'shop', application: '', address: '', age: 90_000 };

interface Scene {
  /** The primary's synchronous_standby_names at a time. */
  readonly names?: (now: number) => string | undefined;
  readonly view?: Partial<Parameters<ReplayRelease['keep']>[0]>;
  readonly coordination?: Partial<Coordination>;
  readonly streams?: boolean;
}

/** Runs pg03 for 20 s. Its replay is blocked, and by default the primary waits for its first standby. */
async function run({ names = () => barrierAround([]), view, coordination, streams = false }: Scene) {
  const seen = { endedAt: Infinity, questions: 0, log: new FakeLog() };
  let now = 0;
  const shared: ReplayReleaseOptions['shared'] = {
    trusted: { primary: 'pg01' } as Entitlement,
    upstream: (name) => ({ name, address: '10.0.0.1', port: 5432 }) as ReturnType<typeof shared.upstream>,
    coordination: { members: [], reports: [], moves: [], maintenance: false, ...coordination },
  };
  const conflicts: ReplayReleaseOptions['server']['conflicts'] = {
    blockers() {
      seen.questions += 1;
      return Promise.resolve(seen.endedAt === Infinity ? [{ ...report, isCertain: true }] : []);
    },
    namesOn: () => Promise.resolve().then(() => names(now)),
    end() {
      seen.endedAt = now;
      return Promise.resolve([report]);
    },
  };
  const release = new ReplayRelease({ member: 'pg03', shared, server: { conflicts }, log: seen.log });
  for (; now < 20_000; now += 250) {
    release.keep(
      { local: 'standby', record: 'good', primary: 'works', maintenance: false, ...view },
      { streams },
    );
    await sleep(250, never);
  }
  return seen;
}

describe('a query that keeps a standby from streaming', () => {
  it('is ended and logged if the primary waits for its first standby', async () => {
    const { endedAt, log } = await run({});
    assert.ok(endedAt >= 2_000 && endedAt <= 3_000, String(endedAt));
    const [line, ...more] = log.of(events.blockersTerminated);
    assert.match(line?.msg ?? '', /pid 4711 \(user bi, database shop\).*commits on pg01 wait/);
    assert.deepEqual(more, []);
  });

  it('is ended if the primary cannot take this standby off its list, because etcd is down', async () => {
    const view = { record: 'unreadable', primary: 'unknown' } as const;
    assert.ok((await run({ names: () => listOf(['pg02', 'pg03']), view })).endedAt <= 3_000);
  });

  for (const [what, coordination] of [
    ['another standby streams', { reports: [memberReport('pg02')] }],
    ['the old primary starts', { reports: [memberReport('pg02', { state: 'starting', streams: false })] }],
    ['a switchover runs', { moves: [{}] as unknown as Coordination['moves'] }],
  ] as const) {
    it(`is ended later if ${what}, and commits still wait`, async () => {
      const { endedAt } = await run({ coordination });
      assert.ok(endedAt >= 6_000 && endedAt <= 7_000, String(endedAt));
    });
  }

  const unpromotable = { ...EMPTY_SPEC, members: [{ ...memberIn(undefined, 'pg03'), priority: 0 }] };
  const harmless: Readonly<Record<string, Scene>> = {
    'the primary commits alone': { names: () => '' },
    'another standby is synchronous': { names: () => listOf(['pg02']) },
    'another standby becomes synchronous': { names: () => barrierAround(['pg02']) },
    'commits wait only for moments': { names: (now) => (now % 1_000 < 300 ? barrierAround([]) : '') },
    'the primary has become a standby': { names: () => undefined },
    'the primary does not answer': { names: () => assert.fail('no route') },
    'the standby has priority 0': { coordination: { spec: unpromotable } },
    'the cluster is in maintenance': { view: { maintenance: true } },
    'the member is in maintenance': { view: { isLeftAlone: true } },
    'the record is not trusted': { view: { record: 'untrusted' } },
    'the member keeps commits, and would not follow': { view: { keepsCommits: true } },
  };
  for (const [what, scene] of Object.entries(harmless)) {
    it(`goes on if ${what}`, async () => {
      assert.equal((await run(scene)).endedAt, Infinity);
    });
  }

  it('is not looked for while the standby streams', async () => {
    assert.equal((await run({ streams: true })).questions, 0);
  });
});
