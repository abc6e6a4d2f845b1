import assert from 'node:assert/strict';
import { randomUUID } from 'node:crypto';
import { after, before, describe, it } from 'node:test';
import type { Coordination } from '../../src/domain/cluster/coordination.js';
import type { Operation } from '../../src/domain/operations/operation.js';
import { EMPTY_SPEC } from '../../src/domain/operations/spec.js';
import { EtcdCoordinationStore } from '../../src/adapters/etcd/stores/cluster/coordination-store.js';
import { EtcdOperationStore } from '../../src/adapters/etcd/stores/operations/operation-store.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { seededShare } from '../support/share.js';
import { closeClients, connect, forever } from './etcd-support.js';
import type { NativeCluster } from './native-cluster.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';
import { Writer } from './native-writer.js';
import { becomeServerUser } from './server-process.js';
import {
  type StoredOperation,
  encodeOperation,
} from '../../src/adapters/etcd/stores/operations/operation-format.js';
import { operationOf } from '../support/operations.js';

becomeServerUser();

// The requests here have no command that watches them, which is the same as a command that was killed.
describe('an operation whose planner or member is killed', () => {
  let operated: OperatedCluster;
  let cluster: NativeCluster;
  let writer: Writer;
  let limit = 100;
  before(async () => {
    operated = await operatedCluster();
    ({ cluster } = operated);
    writer = await Writer.start(await cluster.primary(), () => cluster.members, 50);
  });
  after(async () => {
    await writer.stop();
    closeClients();
    await operated.remove();
  });

  type Strike = (operation: StoredOperation, known: Coordination) => Promise<void>;

  /** Runs an operation, and strikes when it first reaches the phase. */
  async function run(request: Partial<StoredOperation>, phase: string, strike: Strike): Promise<Operation> {
    await cluster.isComplete();
    const etcd = connect(cluster.etcd);
    const store = new EtcdCoordinationStore(etcd, { pollInterval: 60_000, getTimeout: 5_000 }, new FakeLog());
    const { spec = EMPTY_SPEC } = await store.read(forever);
    const [id, ended] = [randomUUID(), new AbortController()];
    let [last, striking] = [] as [Operation?, Promise<void>?];
    const following = store.follow((known) => {
      last = known.operations?.find((one) => one.id === id) ?? last;
      if (last?.phase === phase) striking ??= strike(encodeOperation(last), known);
    }, ended.signal);
    limit += 1;
    const proposal = { ...spec, settings: { max_connections: String(limit) } };
    const operation = operationOf('configure', { id, flags: ['restart'], proposal, ...request });
    await new EtcdOperationStore(etcd, '/master').request(operation, forever);
    await eventually(() => last?.outcome !== undefined, { limit: 180_000, every: 50 })
      .catch(() => assert.fail(`${JSON.stringify(last)}\n${cluster.story()}`))
      .finally(() => ended.abort());
    await Promise.all([following, striking ?? assert.fail(`there was no phase ${phase}`)]);
    await cluster.isComplete();
    return last ?? assert.fail();
  }

  const killPlanner: Strike = async (_, { runner = '' }) => {
    await cluster.member(runner).stop('SIGKILL');
    cluster.member(runner).start();
  };

  const crashMember: Strike = async ({ spared, from, orders }) => {
    const member = cluster.member(spared || from || (orders[0]?.member ?? ''));
    await member.crash();
    member.start();
  };

  for (const [what, strike, phases] of [
    // The simulation kills planners too, but has no real PostgreSQL that must recover from a crash.
    ['planner', killPlanner, seededShare(['check', 'try', 'apply', 'spare', 'standby', 'move', 'verify'], 2)],
    ['member', crashMember, ['spare', 'standby', 'move']],
  ] as const) {
    for (const phase of phases) {
      it(`a higher max_connections arrives although the ${what} dies in the phase ${phase}`, async () => {
        const { outcome } = await run({}, phase, strike);
        assert.equal(outcome?.result, 'done', `${outcome?.message ?? ''}\n${cluster.story()}`);
        for (const member of cluster.members)
          assert.equal(await member.ask('SHOW max_connections'), String(limit));
      });
    }

    it(`a rebuild ends although the ${what} dies during the copy`, async () => {
      const [member] = cluster.others(await cluster.primary());
      const { outcome } = await run(
        { kind: 'rebuild', flags: [], members: [member?.name ?? ''] },
        'copy',
        strike,
      );
      assert.equal(outcome?.result, 'done', outcome?.message);
    });
  }

  it('no acknowledged row is lost', async () => {
    await writer.writes();
    await writer.lostNothing(await cluster.primary());
  });
});
