import assert from 'node:assert/strict';
import { describe, it, type TestContext } from 'node:test';
import { EtcdCoordinationStore } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { memberReport as reportRecord } from '../../src/adapters/etcd/stores/cluster/member-records.js';
import { memberKeys } from '../../src/adapters/etcd/stores/keys.js';
import { EtcdOperationStore } from '../../src/adapters/etcd/stores/operations/operation-store.js';
import { operationNotes } from '../../src/checks/operation-notes.js';
import { plannedIn } from '../../src/checks/planned-work.js';
import { parseAddress } from '../../src/domain/address.js';
import { mustYield } from '../../src/domain/backup/backup-schedule.js';
import { finding } from '../support/made-up-findings.js';
import type { MemberReport } from '../../src/domain/cluster/coordination.js';
import { silentLog as log } from '../../src/domain/log.js';
import { jobInWay, jobsIn } from '../../src/domain/operations/jobs.js';
import { running, type Operation, type OrderKind, orderFor } from '../../src/domain/operations/operation.js';
import { EMPTY_SPEC, withMember, type Spec } from '../../src/domain/operations/spec.js';
import { OperationRunner } from '../../src/operations/runner.js';
import { reading } from '../../src/setup/programs/etcd.js';
import { sleep } from '../../src/util/time/deadline.js';
import { memberReport } from '../fakes/checkup.js';
import { memoryEtcd } from '../fakes/memory-etcd.js';
import { EtcdKeys } from '../simulation/fakes/etcd-keys.js';
import { masterKey } from '../support/job-takers.js';
import { blockFor, useVirtualTime } from '../support/virtual-time.js';
import { operationOf } from '../support/operations.js';

const [MINUTE, HOUR] = [60_000, 3_600_000];
useVirtualTime({ limit: 48 * HOUR });

const ALL = ['pg01', 'pg02', 'pg03'];
const ordered = (kind: OrderKind, ...members: string[]): Pick<Operation, 'orders'> => ({
  orders: members.map((member) => ({ id: 'first', member, kind })),
});
const rebuild = operationOf('rebuild', { phase: 'copy', spared: 'pg03', ...ordered('rebuild', 'pg03') });
const restore = operationOf('restore', { phase: 'prepare', to: 'pg03', ...ordered('prepare', 'pg03') });
const restart = operationOf('restart', { phase: 'standby', spared: 'pg03', ...ordered('restart', 'pg03') });
const finish = operationOf('upgrade', { phase: 'rejoin', flags: ['finish'] });

/** The real runner and stores. pg01 is the primary. The members answer only the orders of a change of settings. */
async function during(t: TestContext, operation: Operation, pg03?: Partial<MemberReport>) {
  const [etcd, end] = [memoryEtcd(new EtcdKeys()), new AbortController()];
  const { signal } = end;
  const store = new EtcdOperationStore(etcd, masterKey);
  const coordination = new EtcdCoordinationStore(etcd, reading, log);
  const read = () => coordination.read(signal);
  const reports = new Map([['pg01', {}], ['pg02', {}], ['pg03', pg03]]); // oxfmt-ignore
  const find = async (id: string) => (await read()).operations?.find((one) => one.id === id);
  const report = async (): Promise<void> => {
    const { operations } = await read();
    for (const [name, parts] of reports) {
      const order = orderFor(name, operations)?.order.id ?? 'first';
      const answer = {
        order,
        problem: '',
        pending: ['shared_buffers'],
        lowered: [],
        isOldProgram: false,
        revision: 0,
      };
      const value = reportRecord.stored(
        memberReport(name, { obeys: true, ...(order !== 'first' && { answer }), ...parts }),
      );
      if (parts)
        await etcd.repeatableTxn({ compare: [], then: [{ put: memberKeys.reports + name, value }] }, signal);
    }
  };
  for (const name of ALL)
    await coordination.list(
      { name, host: name, address: parseAddress('10.0.0.1'), port: 1, api: 'a:1' },
      signal,
    );
  await report();
  await store.request(operation, signal);
  const trusted = { system: '1', counter: 1, primary: 'pg01', timeline: 1, highest: 1, claim: undefined };
  void new OperationRunner({
    ...{ member: 'pg01', store, coordination, log, strict: false },
    ...{ switchover: () => assert.fail(), pauser: () => assert.fail() },
    shared: { coordination: await read(), trusted: { ...trusted, entitled: new Map([['pg01', 1n]]) } },
    journal: { add: () => Promise.resolve(), addVersion: () => Promise.resolve() },
  }).run(signal);
  t.after(() => end.abort());
  return {
    ...{ read, find, reports },
    remove: (name: string) => coordination.unlist(name, signal),
    /** @returns whether status has the problem, and whether backups run */
    async after(ms: number): Promise<readonly boolean[]> {
      await report();
      await sleep(3_000, signal);
      blockFor(ms);
      await sleep(5_000, signal);
      const known = await read();
      return [operationNotes(known).some(({ weight }) => weight !== 'notice'), !mustYield(known)];
    },
    async set(flags: string[] = [], proposal: Spec = { ...EMPTY_SPEC, settings: { work_mem: '8MB' } }) {
      await store.request(operationOf('configure', { proposal, flags }), signal);
      for (let turn = 0; turn < 8; turn += 1) {
        await sleep(1_100, signal);
        await report();
        if ((await find(operation.id))?.outcome !== undefined) continue;
        // Members abort their work, or delete it, when they no longer see its order.
        const { operations } = await read();
        assert.equal(running(operations)?.kind, operation.kind);
        for (const order of operation.orders)
          assert.deepEqual(orderFor(order.member, operations)?.order, order);
      }
      return (await find('configure'))?.outcome;
    },
  };
}

const [STUCK, WORKS] = [[true, true], [false, false]]; // oxfmt-ignore

describe('an operation whose member is down', () => {
  for (const operation of [rebuild, restore, restart, finish])
    it(`${operation.kind}: lets backups and a setting pass, and ends with the member's removal`, async (t) => {
      const cluster = await during(t, operation);
      assert.deepEqual([await cluster.after(0), await cluster.after(30_000)], [WORKS, STUCK]);
      assert.equal((await cluster.set())?.result, 'done');
      const known = await cluster.read();
      assert.deepEqual(known.spec?.settings, { work_mem: '8MB' });
      assert.equal(plannedIn(known)(finding('member-down', 'pg03', '')), false);
      for (const kind of ['settings', 'restart', 'restore', 'turn'] as const)
        assert.equal(jobInWay({ kind }, jobsIn(known))?.id, operation.id);
      await cluster.remove('pg03');
      assert.equal((await cluster.after(0))[0], false);
      const { code, hosts } = (await cluster.find(operation.id))?.outcome?.problem ?? {};
      assert.deepEqual(
        [code, hosts],
        operation === finish ? [undefined, undefined] : ['awaited-member-removed', ['pg03']],
      );
    });

  it('goes on when the member is back', async (t) => {
    const cluster = await during(t, rebuild);
    assert.deepEqual(await cluster.after(HOUR), STUCK);
    const { code, hosts } = (await cluster.find('rebuild'))?.wait ?? {};
    assert.deepEqual([code, hosts], ['until-copied', ['pg03']]);
    cluster.reports.set('pg03', { progress: 'copying' });
    assert.deepEqual(await cluster.after(0), WORKS);
  });

  it('lets a setting restart no member', async (t) => {
    const cluster = await during(t, rebuild);
    await cluster.after(MINUTE);
    assert.equal((await cluster.set(['restart']))?.problem?.code, 'stored-without-restart');
  });

  it('lets no setting pass that nobody can validate', async (t) => {
    const cluster = await during(t, rebuild);
    await cluster.after(MINUTE);
    const proposal = withMember(EMPTY_SPEC, 'pg03', { settings: { work_mem: 'x' } });
    assert.equal((await cluster.set([], proposal))?.result, 'refused');
  });

  it('lets a setting pass beside another build', async (t) => {
    const cluster = await during(t, rebuild);
    cluster.reports.set('pg02', { build: 'earlier' });
    assert.deepEqual([await cluster.after(MINUTE), (await cluster.set())?.result], [STUCK, 'done']);
  });

  it('ends for a setting, if that would outdate its checks', async (t) => {
    const cluster = await during(
      t,
      operationOf('upgrade', { phase: 'stage', from: 'pg01', ...ordered('stage', 'pg03') }),
    );
    assert.deepEqual(await cluster.after(MINUTE), STUCK);
    assert.equal((await cluster.set(['force']))?.result, 'done');
    assert.equal((await cluster.find('upgrade'))?.outcome?.result, 'cancelled');
  });

  it('lets nothing pass while it replaces the data', async (t) => {
    const cluster = await during(t, { ...restore, phase: 'swap', ...ordered('swap', 'pg03') });
    assert.deepEqual([await cluster.after(MINUTE), await cluster.set()], [[true, false], undefined]);
  });
});

describe('an operation whose member runs', () => {
  it('is stuck only when its work no longer advances', async (t) => {
    const cluster = await during(t, rebuild, {});
    for (const progress of ['1', '2', '3']) {
      cluster.reports.set('pg03', { progress });
      assert.deepEqual(await cluster.after(9 * MINUTE), WORKS);
    }
    assert.deepEqual(await cluster.after(MINUTE), STUCK);
    assert.equal((await cluster.set())?.result, 'done');
  });

  it('has hours for work that seldom shows progress', async (t) => {
    const cluster = await during(t, restore, {});
    for (const percent of [5, 10]) {
      cluster.reports.set('pg03', { job: { kind: 'restore', step: 'copying', percent } });
      assert.deepEqual(await cluster.after(5 * HOUR), WORKS);
    }
    assert.deepEqual(await cluster.after(HOUR), STUCK);
  });

  it('has hours for the checkpoint before a restart', async (t) => {
    const cluster = await during(t, { ...restart, phase: 'spare', ...ordered('confirm', 'pg03') }, {});
    assert.deepEqual([await cluster.after(5 * HOUR), await cluster.after(HOUR)], [WORKS, STUCK]);
  });

  it('an import that waits for its source gets stuck too', async (t) => {
    const cluster = await during(t, operationOf('import', { phase: 'work', flags: ['copy'] }), {});
    const worksBesideBackups = [false, true];
    assert.deepEqual([await cluster.after(5 * HOUR), await cluster.after(HOUR)], [worksBesideBackups, STUCK]);
    assert.equal((await cluster.set())?.result, 'done');
  });
});
