import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Range, Txn } from '../../src/adapters/etcd/client/kv.js';
import { EtcdCoordinationStore } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { recoveryNotice, signedNotice } from '../../src/adapters/etcd/stores/cluster/recovery-records.js';
import { EtcdCertificateStore } from '../../src/adapters/etcd/stores/hosts/certificate-store.js';
import { EtcdTurnStore } from '../../src/adapters/etcd/stores/hosts/turn-store.js';
import { operationKeys, recoveryKeys } from '../../src/adapters/etcd/stores/keys.js';
import { EtcdOperationStore } from '../../src/adapters/etcd/stores/operations/operation-store.js';
import { putRecord } from '../../src/adapters/etcd/stores/put-record.js';
import type { Coordination, MemberReport } from '../../src/domain/cluster/coordination.js';
import { PgcmError } from '../../src/domain/errors.js';
import { silentLog as log } from '../../src/domain/log.js';
import {
  isBrief,
  operationJob,
  jobInWay,
  jobKinds,
  jobsIn,
  switchoverJob,
} from '../../src/domain/operations/jobs.js';
import { attemptOf, idInAttempt, type Operation } from '../../src/domain/operations/operation.js';
import { OperationRunner } from '../../src/operations/runner.js';
import { completePhase, type ProcessesAtStage } from '../../src/operations/upkeep/ca-phase.js';
import { lostHostsAtRisk } from '../../src/operations/upkeep/lost-hosts.js';
import { cancelReplacement, replaceAuthority } from '../../src/operations/upkeep/replace-ca.js';
import type { ThisHost } from '../../src/operations/upkeep/this-host.js';
import { takeTurnToReboot } from '../../src/operations/upkeep/turns.js';
import { places } from '../../src/setup/places.js';
import { reading } from '../../src/setup/programs/etcd.js';
import type { System } from '../../src/setup/system.js';
import { sleep } from '../../src/util/time/deadline.js';
import { memoryEtcd } from '../fakes/memory-etcd.js';
import { assertRefused, leftovers, never as signal, nothing, run } from '../fakes/switchover-run.js';
import { check } from '../../src/operations/switchover/steps/check.js';
import { FakeCluster } from '../fakes/switchover.js';
import { EtcdKeys } from '../simulation/fakes/etcd-keys.js';
import { begins, caChange, masterKey, moveIn, takerPairs } from '../support/job-takers.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { awaitJobs, leaveInTurn } from '../../src/setup/await-jobs.js';
import { memberReport } from '../fakes/checkup.js';
import { operationOf, storedOperation } from '../support/operations.js';
import { decodeOperation } from '../../src/adapters/etcd/stores/operations/operation-format.js';
import { monotonic } from '../../src/util/time/clock.js';

useVirtualTime({ limit: 120_000 });

const during = (kind: string, phase = 'begin', ...flags: string[]): { operations: [Operation] } => ({
  operations: [operationOf(kind, { phase, flags })],
});

describe('which job waits for which', () => {
  it('only these pairs run together, whichever has begun first', () => {
    const light = ['settings', 'housekeeping'].flatMap((one) =>
      ['switchover', 'turn', 'replace-ca', 'move'].map((other) => `${one} ${other}`),
    );
    const withCa = ['restart', 'rebuild', 'restore', 'switchover', 'turn'].map((one) => `${one} replace-ca`);
    // There is only one replacement, one move and one import. A second command continues it.
    const pairs = [
      ...light,
      ...withCa,
      'rebuild switchover',
      'turn move',
      'replace-ca replace-ca',
      'move move',
      ...[
        'settings',
        'housekeeping',
        'restart',
        'rebuild',
        'switchover',
        'turn',
        'move',
        'import',
        'join',
      ].map((one) => `${one} join`),
      ...['settings', 'housekeeping', 'restart', 'rebuild', 'switchover', 'turn', 'import'].map(
        (one) => `${one} import`,
      ),
    ];
    for (const one of jobKinds)
      for (const kind of jobKinds)
        assert.equal(
          jobInWay({ kind: one, id: '1' }, [{ kind, id: '2', text: '', advice: '' }]) === undefined,
          pairs.includes(`${one} ${kind}`) || pairs.includes(`${kind} ${one}`),
          `${one} beside ${kind}`,
        );
  });

  it('no job waits for the job that runs it', () => {
    for (const kind of ['restart', 'maintain', 'switchover', 'upgrade']) {
      const known = kind === 'maintain' ? during(kind, 'begin', 'on') : during(kind);
      const own = kind === 'upgrade' ? 'any' : idInAttempt(attemptOf(known.operations[0]), 'x');
      assert.equal(jobInWay(switchoverJob(own, known, kind === 'upgrade'), jobsIn(known)), undefined);
      assert.equal(
        jobInWay(switchoverJob(idInAttempt('other.0', 'x'), known, false), jobsIn(known))?.id,
        kind,
      );
    }
    for (const known of [during('restart', 'hosts'), { caChange }])
      assert.equal(jobInWay({ kind: 'turn' }, jobsIn(known)), undefined);
  });

  it('a dry run, a scheduled operation and ANALYZE keep no reboot out, but an unknown operation does', () => {
    const all = [
      during('upgrade', 'begin', 'dry-run'),
      during('restart', ''),
      during('upgrade', 'analyse'),
      { operations: [decodeOperation(storedOperation('new', { phase: 'begin' }))] },
    ];
    assert.deepEqual(
      all.flatMap((known) => jobInWay({ kind: 'turn' }, jobsIn(known))?.id ?? []),
      ['new'],
    );
  });

  it('a restore waits for a join only while its copy advances, and not with --force', () => {
    const inWay = (report: Partial<MemberReport>, ...flags: string[]): boolean | undefined => {
      const jobs = jobsIn({ reports: [memberReport('b', { state: 'empty', progress: '1', ...report })] });
      const job = jobInWay(operationJob(operationOf('restore', { flags })), jobs);
      return job && isBrief(job);
    };
    assert.equal(inWay({}), true);
    assert.equal(
      inWay({}, 'force') ?? inWay({ progress: undefined }) ?? inWay({ state: 'standby' }),
      undefined,
    );
  });

  it('no job keeps out the removal or the repair of the host that it waits for', () => {
    const operations = [operationOf('restore', { phase: 'prepare', stuck: { step: 0, members: ['a'] } })];
    const turn = { host: 'a', what: 'reboots' };
    const waiting = (kind: 'leave' | 'etcd-change', known: Partial<Coordination>): string[] =>
      ['a', 'b'].filter((host) => jobInWay({ kind, host }, jobsIn(known)));
    assert.deepEqual([waiting('leave', { operations }), waiting('leave', { turn })], [['b'], ['b']]);
    assert.deepEqual([waiting('etcd-change', { operations }), waiting('etcd-change', { turn })], [[], ['b']]);
  });

  it('an operation is no longer stuck after a step of an earlier release, which keeps the mark', () => {
    const operations = [
      operationOf('restore', { phase: 'start', steps: [''], stuck: { step: 0, members: [] } }),
    ];
    assert.equal(jobInWay({ kind: 'backup' }, jobsIn({ operations }))?.id, 'restore');
  });

  it('the record of a job that has ended keeps nothing out', () => {
    const members = moveIn.members.map((one) => ({ ...one, steerer: 'pgcm', isSetUp: true }) as const);
    assert.deepEqual(
      jobsIn({ caChange: { ...caChange, phase: 'done' }, moveIn: { ...moveIn, members } }),
      [],
    );
  });
});

describe('two jobs that begin at once, in every order of their calls to etcd', () => {
  /** The request of an operation, its reads of itself, and the planner's lease take no place. */
  const isPrivate = (call: Range | Txn): boolean =>
    'compare' in call
      ? call.compare.length === 1 && call.compare.every((one) => 'createRevision' in one)
      : 'key' in call && (call.key === operationKeys.runner || call.key.startsWith(operationKeys.operations));

  for (const [one, other, expected] of takerPairs)
    it(`${one} and ${other}: ${expected} of them`, async () => {
      const orders: (readonly number[])[] = [[]];
      for (const order of orders) {
        const [keys, held, taken] = [new EtcdKeys(), new Map<number, () => void>(), [] as number[]];
        let active = 2;
        const goOn = (): void => {
          if (held.size < active) return;
          const next = order[taken.length] ?? Math.min(...held.keys());
          if (taken.length >= order.length && held.size === 2) orders.push([...taken, 1]);
          taken.push(next);
          held.get(next)?.();
          held.delete(next);
        };
        const results = [one, other].map((name, at) => {
          const etcd = memoryEtcd(keys, async (call) => {
            if (!isPrivate(call))
              await new Promise<void>((resolve) => {
                held.set(at, resolve);
                goOn();
              });
          });
          return begins(name, etcd).finally(() => {
            active -= 1;
            goOn();
          });
        });
        assert.equal((await Promise.all(results)).filter(Boolean).length, expected, taken.join(''));
      }
      assert.ok(orders.length > 5);
    });
});

describe('a switchover', () => {
  const idle: Coordination = { members: [], reports: [], moves: [], maintenance: false };
  const busy = { ...idle, turn: { host: 'pg01', what: 'reboots' } };
  const beside = (cluster: FakeCluster, known: () => Coordination, force = false): ReturnType<typeof run> =>
    run(
      cluster,
      Object.assign(cluster.context({ force }), { coordination: { read: () => Promise.resolve(known()) } }),
    );

  it('gives its lock back at once to a job that has begun since its first check', async () => {
    const cluster = new FakeCluster();
    const report = await beside(cluster, () => (cluster.locked ? busy : idle));
    assert.deepEqual([report.status, leftovers(cluster)], [3, nothing]);
    assertRefused(report, { code: 'job-before-switchover', id: 'turn-pg01' });
    assert.ok(report.elapsed < 1_000);
  });

  it('waits for a job that is about to end', async () => {
    let looks = 0;
    assert.equal((await beside(new FakeCluster(), () => (++looks < 4 ? busy : idle))).status, 0);
  });

  const restart = operationOf('restart', { phase: 'standby' });
  for (const [title, known, status] of [
    ['waits for a long reboot', busy, 0],
    ['waits for a long restart', { ...idle, operations: [restart] }, 0],
    [
      'does not wait for a stuck restart',
      { ...idle, operations: [{ ...restart, stuck: { step: 0, members: [] } }] },
      3,
    ],
    [
      'does not wait for an import',
      { ...idle, operations: [operationOf('import', { phase: 'work', flags: ['copy'] })] },
      3,
    ],
  ] as const)
    it(title, async () => {
      const end = monotonic() + 90_000;
      assert.equal(
        (await beside(new FakeCluster(), () => (monotonic() < end ? known : idle))).status,
        status,
      );
    });

  it('that pauses for a restart in place is refused by a lasting problem, and does not wait for that restart', async () => {
    const cluster = new FakeCluster();
    cluster.inspections.set('pg01', (found) => ({ ...found, postgres: undefined }));
    const known = { ...idle, operations: [operationOf('restart', { phase: 'pause' })] };
    const context = {
      ...cluster.context({ isOutage: true }),
      coordination: { read: () => Promise.resolve(known) },
    };
    await assert.rejects(check.run(context, signal), { code: 'refused' });
  });

  it('of a host that reboots does not wait for that reboot', async () => {
    assert.equal((await beside(new FakeCluster(), () => busy, true)).status, 0);
  });

  it('stops when it is cancelled before the move', async () => {
    const [cluster, cancel] = [new FakeCluster(), new AbortController()];
    const context = cluster.context();
    const acquire = context.lock.acquire.bind(context.lock);
    context.lock.acquire = async (...args) =>
      Object.assign(await acquire(...args), { cancelled: cancel.signal });
    context.lockView.owner = () => {
      if (cluster.locked) cancel.abort(new PgcmError('aborted', 'cancelled'));
      return Promise.resolve(undefined);
    };
    assert.deepEqual([(await run(cluster, context)).status, leftovers(cluster)], [4, nothing]);
  });
});

describe('jobs in a cluster', () => {
  function hostIn(keys: EtcdKeys, name = 'a', system: Partial<System> = {}): ThisHost & { said: string[] } {
    const said: string[] = [];
    return {
      ...{ name, address: '', kind: 'witness', isExternalEtcd: true, masterKey, log, signal, said },
      ...{ etcd: memoryEtcd(keys), system: system as System, say: (text: string) => said.push(text) },
    };
  }

  it('an operation waits for a reboot, and lets a reload pass. One that would wait for days is refused', async () => {
    const [etcd, end] = [memoryEtcd(new EtcdKeys()), new AbortController()];
    const store = new EtcdOperationStore(etcd, masterKey);
    const coordination = new EtcdCoordinationStore(etcd, reading, log);
    const later = async (id: string): Promise<Operation | undefined> => {
      await sleep(2_500, signal);
      return (await coordination.read(signal)).operations?.find((one) => one.id === id);
    };
    assert.ok((await begins('reboot', etcd)) && (await begins('replaceCa', etcd)));
    await store.request(operationOf('upgrade', { requestedAt: new Date(0).toISOString() }), signal);
    await store.request(operationOf('restart'), signal);
    const running = new OperationRunner({
      ...{ member: 'a', store, coordination, log, strict: false },
      ...{ switchover: () => assert.fail(), pauser: () => assert.fail() },
      shared: { coordination: await coordination.read(signal), trusted: undefined },
      journal: { add: () => Promise.resolve(), addVersion: () => Promise.resolve() },
    }).run(end.signal);
    try {
      assert.equal((await later('upgrade'))?.outcome?.result, 'refused');
      const { code, values } = (await later('restart'))?.wait ?? {};
      assert.deepEqual([code, values], ['until-job-ends', { id: 'turn-a' }]);
      await store.request(operationOf('reload'), signal);
      assert.equal((await later('reload'))?.phase, 'begin');
      await store.cancel('reload', signal);
      assert.equal((await later('restart'))?.phase, '');
      await new EtcdTurnStore(etcd).release('a', signal);
      assert.equal((await later('restart'))?.phase, 'begin');
    } finally {
      end.abort();
      await running;
    }
  });

  it('a host leaves after a rolling restart, keeps other jobs out meanwhile, and no longer after a failure', async () => {
    const host = hostIn(new EtcdKeys(), 'b');
    await new EtcdOperationStore(host.etcd, masterKey).request(
      operationOf('restart', { phase: 'standby' }),
      signal,
    );
    const others: boolean[] = [];
    const leaving = leaveInTurn(host, { kind: 'leave', host: 'b' }, async () => {
      others.push(await begins('upgrade', host.etcd));
      throw new Error('b is the primary now');
    });
    await sleep(60_000, signal);
    assert.deepEqual([others, host.said.length], [[], 1]);
    await host.etcd.repeatableTxn(
      { compare: [], then: [{ delete: `${operationKeys.operations}restart` }] },
      signal,
    );
    await assert.rejects(leaving, /primary now/);
    assert.deepEqual([others, await begins('reboot', host.etcd)], [[false], true]);
  });

  it('a repair does not wait for an etcd that is broken', async () => {
    const etcd = memoryEtcd(new EtcdKeys(), () => Promise.reject(new PgcmError('unavailable', 'no leader')));
    await awaitJobs({ etcd, masterKey, signal, say: () => assert.fail() }, { kind: 'etcd-change' });
  });

  it('reboots wait for an upgrade, say so once, and still take turns when they cannot wait longer', async () => {
    const keys = new EtcdKeys();
    const [a, b] = [hostIn(keys), hostIn(keys, 'b')];
    await begins('upgrade', a.etcd);
    const results = Promise.allSettled([a, b].map((host) => takeTurnToReboot(host, 10_000)));
    await sleep(4_000, signal);
    assert.equal(await new EtcdTurnStore(a.etcd).read(signal), undefined);
    assert.deepEqual(a.said, ['waiting, because "upgrade" is running, for root@a']);
    assert.deepEqual((await results).map(({ status }) => status).sort(), ['fulfilled', 'rejected']);
  });

  it('a replacement of the CA restarts nothing while it waits, and afterwards no service twice', async () => {
    const [restarted, seen]: [string[], ProcessesAtStage] = [[], new Map()];
    let failing = 'pgcm-proxy.service';
    const host = hostIn(new EtcdKeys(), 'b', {
      read: (file) => Promise.resolve(file === places.ca ? 'old\nnew\n' : undefined),
      exists: () => Promise.resolve(false),
      isActive: () => Promise.resolve(true),
      run(_, [verb, unit = '', , ...units]) {
        if (verb === 'show')
          return Promise.resolve(units.map((one) => restarted.lastIndexOf(one) + 2).join('\n'));
        if (unit === failing) return Promise.reject(new PgcmError('unavailable', 'no restart'));
        restarted.push(unit.replace(/(\.service)?$/, '.service'));
        return Promise.resolve('');
      },
    });
    await begins('reboot', host.etcd);
    await assert.rejects(completePhase(host, caChange, seen), /a reboots/);
    assert.deepEqual([restarted, host.said], [[], []]);
    await new EtcdTurnStore(host.etcd).release('a', signal);
    assert.equal(await completePhase(host, caChange, seen), 'no restart');
    failing = '';
    assert.equal(await completePhase(host, caChange, seen), '');
    assert.deepEqual(
      restarted,
      ['etcd', 'supervise', 'join', 'proxy'].map((one) => `pgcm-${one}.service`),
    );
  });

  it('a replacement of the CA can be cancelled only in its first phase', async () => {
    const etcd = memoryEtcd(new EtcdKeys());
    const store = new EtcdCertificateStore(etcd);
    for (const [phase, ...expected] of [
      ['trust', 'cancelled', 'done'],
      ['issue', 'refused', 'issue'],
    ] as const) {
      await store.updateCaChange(() => ({ ...caChange, phase }), signal);
      const { result } = await cancelReplacement(etcd, { read: () => Promise.resolve('x') }, signal);
      assert.deepEqual([result, (await store.caChange(signal))?.phase], expected);
    }
  });

  it('a replacement of the CA names the lost hosts, until they are given up', async () => {
    const host = hostIn(new EtcdKeys());
    const notice = recoveryNotice.stored({
      ...{ count: 1, at: new Date(0).toISOString(), by: { name: 'a', host: 'ha' }, etcd: '', replaced: [] },
      lost: ['b', 'c'].map((name) => ({
        name,
        host: `h${name}`,
        api: `${name}:8080`,
        system: '1',
        kept: [],
      })),
    });
    await putRecord(host.etcd, recoveryKeys.notice, signedNotice, { notice, signature: '' }, signal);
    const replace = (isForced: boolean): Promise<void> =>
      replaceAuthority({
        ...{ ...host, authority: { cert: '', key: '' }, files: undefined, isDryRun: true, isForced },
        withEtcd: (work) => work(host.etcd),
      });
    await assert.rejects(replace(false), /recovered without b, c\..*--force/);
    await replace(true);
    const left = await lostHostsAtRisk(host, { ...caChange, givenUp: ['hb'] });
    assert.deepEqual(
      left.map(({ name }) => name),
      ['c'],
    );
  });
});
