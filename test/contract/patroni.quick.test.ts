import assert from 'node:assert/strict';
import { after, before, describe, it } from 'node:test';
import { Patroni } from '../../src/managers/patroni/patroni.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { firstAttempts } from '../support/first-attempts.js';
import { clusterManagerContract, type ManagerOnHost } from './cluster-manager-contract.js';
import { PatroniServers } from './patroni-servers.js';

const never = new AbortController().signal;

describe('a real Patroni', () => {
  let servers: PatroniServers;
  let manager: Patroni;
  before(async () => {
    servers = await PatroniServers.start();
    manager = Patroni.create(servers.config(), new FakeLog());
  });
  after(() => servers.stop());

  const primary = async (): Promise<string> => {
    const found = (await manager.look(never)).topology.primary;
    return found.kind === 'one' ? found.name : assert.fail(JSON.stringify(found));
  };
  const others = async (): Promise<readonly string[]> => {
    const leader = await primary();
    return servers.members.map(({ name }) => name).filter((name) => name !== leader);
  };

  clusterManagerContract(async () => {
    const on = (member: string): ManagerOnHost => {
      const there = manager.remote.on(member);
      return Object.assign(there, { attempts: (count: number) => firstAttempts(there, count) });
    };
    return { primary: await primary(), others: await others(), on };
  }, 'short-lived');

  it('accepts requests from pgcm only if they include a user name and password', async () => {
    assert.deepEqual((await manager.inspect(never)).obstacles, []);
    const stranger = Patroni.create({ ...servers.config(), 'patroni-user': '' }, new FakeLog());
    const [found] = (await stranger.inspect(never)).obstacles;
    assert.deepEqual([found?.kind, found?.code], ['no-access', 'patroni-wrong-login']);
  });

  it('reports what a switchover needs to know about each PostgreSQL', async () => {
    const leader = await primary();
    const [standby = ''] = await others();
    const [own, its] = await Promise.all([
      manager.remote.inspect(leader, never),
      manager.remote.inspect(standby, never),
    ]);
    assert.deepEqual([own.inRecovery, its.inRecovery, its.receiving], [false, true, true]);
    assert.equal(own.systemIdentifier, its.systemIdentifier);
    assert.equal(own.timeline, its.timeline);
    assert.deepEqual(own.senders.map(({ name, state }) => `${name} ${state}`).toSorted(), [
      ...(await others()).map((name) => `${name} streaming`),
    ]);
    assert.ok(own.senders.every(({ lag }) => lag !== undefined && lag < 1_000_000));
    assert.deepEqual(await manager.remote.probe(leader, never), {
      ...{ inRecovery: false, timeline: own.timeline, takesWrites: true },
    });
  });

  it('moves the primary to an asynchronous standby', async () => {
    const [target = ''] = await others();
    await manager.switchover(target, 'a', never);
    await eventually(async () => (await manager.remote.probe(target, never)).takesWrites, { limit: 60_000 });
    await manager.cancelSwitchover('a', never);
    await eventually(() => servers.isComplete(), { limit: 60_000, every: 100 });
    assert.equal(await primary(), target);
  });

  it('shows whether Patroni is in maintenance mode (patronictl pause), and which standby is synchronous', async () => {
    await servers.configure({ pause: true });
    await eventually(async () =>
      (await manager.inspect(never)).obstacles.some(({ kind }) => kind === 'maintenance'),
    );
    await servers.configure({ pause: null, synchronous_mode: true });
    await eventually(
      async () => {
        const { asyncTargets, members } = (await manager.look(never)).topology;
        return asyncTargets !== true && members.filter(({ syncState }) => syncState === 'sync').length === 1;
      },
      { limit: 60_000, every: 100 },
    );
  });
});
