import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { OverrideTable } from '../../src/adapters/pgbouncer/override-table.js';
import { PgcmError } from '../../src/domain/errors.js';
import {
  mostConnections,
  tuningFor,
  type PoolSettings,
  type PoolUse,
  whileLoginsWait,
} from '../../src/domain/routing/pool-limit.js';
import { PoolKeeper } from '../../src/proxy/pools/pool-keeper.js';
import { newTemplate } from '../../src/setup/programs/bouncer.js';
import { withConnectionSlots } from '../../src/setup/init/connection-slots.js';
import { sleep } from '../../src/util/time/deadline.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { poolRound } from '../../src/proxy/pools/pool-round.js';

useVirtualTime();

const usual: PoolSettings = {
  ...{ default_pool_size: 20, min_pool_size: 0, server_idle_timeout: 600, server_lifetime: 60 },
  server_connect_timeout: 15,
  ...{ max_db_connections: 40, max_user_connections: 40 },
};
const pool = (use: Partial<PoolUse>): PoolUse => ({
  ownSize: undefined,
  active: 0,
  idle: 0,
  waiting: 0,
  ...use,
});
const many = (count: number, use: Partial<PoolUse>): PoolUse[] =>
  Array.from({ length: count }, () => pool(use));
const busy = { active: 20, waiting: 50 };
const starving = [...many(2, busy), pool({ waiting: 50 })];

describe('the limit for all pools', () => {
  it('changes nothing while the pools fit, or if the two limits differ', () => {
    assert.deepEqual(tuningFor(usual, many(2, busy)), {});
    assert.deepEqual(tuningFor({ ...usual, max_user_connections: 0 }, many(9, busy)), {});
  });

  it('closes idle connections above it', () => {
    assert.deepEqual(tuningFor(usual, many(41, { idle: 1 })), { server_idle_timeout: 0.5, min_pool_size: 0 });
  });

  it('is shared among busy pools, except what a database with its own pool_size takes', () => {
    assert.deepEqual(tuningFor(usual, starving), { default_pool_size: 13, server_lifetime: 1 });
    const pools = [pool({ ownSize: 30, active: 30 }), ...many(2, { active: 5, waiting: 9 })];
    assert.deepEqual(tuningFor(usual, pools), { default_pool_size: 5 });
  });

  it('leaves each pool large enough to cancel its statements', () => {
    assert.equal(tuningFor(usual, many(10, busy)).default_pool_size, 11);
  });

  it('bounds what a host reports as its need', () => {
    const unlimited = { ...usual, max_db_connections: 0 };
    const needs = [0, 1, 110].map((count) => mostConnections(usual, many(count, {})));
    assert.deepEqual([...needs, mostConnections(unlimited, many(110, {}))], [20, 20, 40, 2_200]);
  });
});

describe('the keeper of the limit', () => {
  interface State {
    settings: PoolSettings;
    pools: readonly PoolUse[];
    losesAnswers: boolean;
    isPaused: boolean;
    areLoginsSlow?: boolean;
    onRead?: (overrides: OverrideTable, signal: AbortSignal) => Promise<void>;
  }

  async function keeping(work: (state: State) => Promise<unknown>): Promise<State> {
    const state: State = { settings: usual, pools: starving, losesAnswers: false, isPaused: false };
    const set = (name: string, value: string): Promise<void> => {
      state.settings = { ...state.settings, [name]: Number(value) };
      return state.losesAnswers ? Promise.reject(new PgcmError('timed-out', 'SET')) : Promise.resolve();
    };
    const overrides = new OverrideTable({
      name: 'fake',
      set,
      settings: () =>
        Promise.resolve(
          new Map(Object.entries(state.settings).map(([name, value]) => [name, String(value)])),
        ),
    });
    const keeper = new PoolKeeper({
      bouncer: {
        name: 'fake',
        overrides,
        pools: () =>
          Promise.resolve(
            state.pools.map(({ active, idle, waiting }) => ({
              ...{ database: 'app', user: 'app', longestWait: 0, poolMode: undefined },
              servers: active + idle,
              clientsWaiting: waiting,
            })),
          ),
      },
      reader: {
        async read(signal) {
          await state.onRead?.(overrides, signal);
          const values = [...(await overrides.read(signal)).usual].map(
            ([name, value]) => [name, Number(value)] as const,
          );
          return { usual: { ...usual, ...Object.fromEntries(values) }, pools: state.pools };
        },
      },
      isPaused: () => state.isPaused,
      areLoginsSlow: () => state.areLoginsSlow === true,
    });
    const stop = new AbortController();
    const running = poolRound([keeper], 100).run(stop.signal);
    await work(state).finally(() => stop.abort());
    await running;
    return state;
  }
  const hasSize = (state: State, size: number): Promise<unknown> =>
    eventually(() => state.settings.default_pool_size === size);

  it('extends no timeout for a PgBouncer without connections', () => {
    assert.deepEqual(whileLoginsWait(usual, [{ ownSize: undefined, active: 0, idle: 0, waiting: 3 }]), {});
  });

  it('lets no connection expire while logins wait', async () => {
    await keeping(async (state) => {
      Object.assign(state, {
        pools: [{ ownSize: undefined, active: 0, idle: 1, waiting: 0 }],
        areLoginsSlow: true,
      });
      await eventually(() => state.settings.server_lifetime === 86_400, { limit: 3_000 });
      state.areLoginsSlow = false;
      await eventually(() => state.settings.server_lifetime === 60, { limit: 3_000 });
    });
  });

  it('restores the settings when it stops', async () => {
    assert.deepEqual((await keeping((state) => hasSize(state, 13))).settings, usual);
  });

  it("does not take the pool size of a pause for the site's own", async () => {
    const { settings } = await keeping(async (state) => {
      await hasSize(state, 13);
      const overrides = await new Promise<OverrideTable>((resolve) => {
        state.onRead = async (table, signal) => {
          state.isPaused = true;
          await table.declare('pool-growth', { default_pool_size: '1' }, signal);
          resolve(table);
        };
      });
      const { signal } = new AbortController();
      await sleep(200, signal);
      assert.equal(state.settings.default_pool_size, 1);
      await overrides.withdraw('pool-growth', signal);
      assert.equal(state.settings.default_pool_size, 13);
    });
    assert.deepEqual(settings, usual);
  });

  it('restores them when the load ends, even if the answers to SET were lost', () =>
    keeping(async (state) => {
      state.losesAnswers = true;
      await eventually(() => state.settings.server_lifetime === 1);
      Object.assign(state, { pools: [], losesAnswers: false });
      await hasSize(state, 20);
      assert.deepEqual(state.settings, usual);
    }).then(() => undefined));

  it('lowers them again after a RELOAD, and returns to the new values of the file', () =>
    keeping(async (state) => {
      await hasSize(state, 13);
      state.settings = { ...usual, default_pool_size: 25 };
      await hasSize(state, 13);
      state.pools = [];
      await hasSize(state, 25);
    }).then(() => undefined));

  it('leaves a paused PgBouncer alone', () =>
    keeping(async (state) => {
      state.isPaused = true;
      await sleep(2_000, new AbortController().signal);
      assert.deepEqual(state.settings, usual);
    }).then(() => undefined));
});

describe('the limit in the setup', () => {
  it('fits five hosts into the max_connections of a new cluster', async () => {
    const config = withConnectionSlots('a = 1\nmax_connections = 100\t\t# (change requires restart)\n', 17);
    const number = (name: string, text = config): number =>
      Number(new RegExp(`^${name} = (\\d+)$`, 'm').exec(text)?.[1]);
    const perHost = number('max_db_connections', await newTemplate('app', 5432)) + 50 + 2;
    assert.ok(5 * perHost + 5 <= number('max_connections') - number('reserved_connections') - 3);
    assert.doesNotMatch(withConnectionSlots('max_connections = 100\n', 15), /reserved_connections/);
  });
});

describe('pools with a size of their own', () => {
  const own = (user: string, use: Partial<PoolUse> = {}): PoolUse =>
    pool({ user, ownSize: 40, active: 40, waiting: 60, ...use });
  const shrinking = { server_lifetime: 1, server_idle_timeout: 0.5, min_pool_size: 0 };
  const wider = { ...usual, max_db_connections: 60, max_user_connections: 60 };

  it('keep it while the host has room', () => {
    assert.deepEqual(tuningFor(wider, [own('shop'), pool({ user: 'blog', active: 20 })]), {});
  });

  it("share the host's limit when they exceed it together", () => {
    const twelve = Array.from({ length: 12 }, (_, at) => own(`service${at}`));
    assert.deepEqual(tuningFor(wider, twelve), { max_user_connections: 5, ...shrinking });
  });

  it('leave the other pools a quarter of it', () => {
    const tuning = tuningFor(wider, [own('a'), own('b'), pool({ user: 'c', active: 1, waiting: 50 })]);
    assert.deepEqual(tuning, { default_pool_size: 16, max_user_connections: 22, ...shrinking });
  });
});
