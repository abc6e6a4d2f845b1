import assert from 'node:assert/strict';
import { it } from 'node:test';
import { OverrideTable, type SettingsConsole } from '../../src/adapters/pgbouncer/override-table.js';
import { hasCode, PgcmError } from '../../src/domain/errors.js';
import type { OverrideOwner } from '../../src/domain/routing/overrides.js';
import { overrideChore } from '../../src/proxy/pools/override-chore.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { pick, Random } from '../torture/random.js';

const never = new AbortController().signal;

/** The strongest comes first. */
const OWNERS = [
  'outage',
  'pool-growth',
  'login-retry',
  'overdue-clients',
  'refused-logins',
  'pool-keeper',
] as const;
const NAMES = ['query_wait_timeout', 'default_pool_size', 'server_lifetime'];

/** A PgBouncer whose commands take a random time, and can fail before or after their effect. */
class ShakyBouncer {
  /** Usual values are 100 or more, and wishes are below. */
  readonly file = new Map(NAMES.map((name) => [name, '100']));
  present = new Map(this.file);
  /** What `present` would be without pgcm's SETs. */
  usual = new Map(this.file);
  failureRate = 0;

  constructor(private readonly random: Random) {}

  readFile(): void {
    this.present = new Map(this.file);
    this.usual = new Map(this.file);
  }

  async lag(): Promise<void> {
    for (let ticks = this.random.next() * 20; ticks > 0; ticks--) await Promise.resolve();
  }

  /** Nothing arrives from a process whose `life` has ended. */
  async command<T>(life: AbortSignal, effect: () => T): Promise<T> {
    const travel = async (): Promise<void> => {
      await this.lag();
      if (life.aborted || this.random.next() < this.failureRate)
        throw new PgcmError('timed-out', 'no answer');
    };
    await travel();
    const answer = effect();
    await travel();
    return answer;
  }
}

class ProxyProcess {
  readonly life = new AbortController();
  readonly wishes = new Map<OverrideOwner, Record<string, string>>();
  readonly table: OverrideTable;

  constructor(private readonly bouncer: ShakyBouncer) {
    const { signal } = this.life;
    const console: SettingsConsole = {
      name: 'shaky',
      settings: () => bouncer.command(signal, () => new Map(bouncer.present)),
      set: (name, value) => bouncer.command(signal, () => void bouncer.present.set(name, value)),
    };
    this.table = new OverrideTable(console);
  }

  reload(isPaused: boolean, signal: AbortSignal): Promise<void> {
    const { bouncer, life, table } = this;
    return table.reload(() => bouncer.command(life.signal, () => bouncer.readFile()), isPaused, signal);
  }

  get expected(): ReadonlyMap<string, string> {
    const wished = OWNERS.toReversed().flatMap((owner) => Object.entries(this.wishes.get(owner) ?? {}));
    return new Map([...this.bouncer.usual, ...wished]);
  }
}

async function play(seed: number): Promise<void> {
  const random = new Random(seed);
  const chance = (share: number): boolean => random.next() < share;
  const oneOf = <T>(items: readonly T[]): T => pick(random.next(), items) ?? assert.fail('no items');
  const valueFrom = (least: number): string => String(least + Math.floor(random.next() * 5));
  const bouncer = new ShakyBouncer(random);
  let proxy = new ProxyProcess(bouncer);
  const act = (signal: AbortSignal): Promise<void> => {
    if (chance(0.2)) bouncer.file.set(oneOf(NAMES), valueFrom(100));
    if (chance(0.15)) return proxy.reload(chance(0.5), signal);
    if (chance(0.1)) return proxy.table.reconcile(signal);
    const owner = oneOf(OWNERS);
    const wishes = Object.fromEntries(NAMES.filter(() => chance(0.25)).map((name) => [name, valueFrom(0)]));
    proxy.wishes.set(owner, wishes);
    return proxy.table.declare(owner, wishes, signal);
  };
  for (let round = 0; round < 12; round++) {
    const where = `seed ${seed}, round ${round}`;
    const isCalm = chance(0.4);
    bouncer.failureRate = isCalm ? 0 : 0.15;
    const calls: Promise<void>[] = [];
    for (let step = 0; step < 6; step++) {
      const caller = new AbortController();
      calls.push(
        act(caller.signal).catch((error: unknown) =>
          assert.ok(!isCalm && hasCode(error, 'timed-out', 'aborted'), where),
        ),
      );
      await bouncer.lag();
      if (!isCalm && chance(0.1)) caller.abort();
    }
    if (!isCalm && chance(0.3)) {
      proxy.life.abort();
      await Promise.all(calls);
      proxy = new ProxyProcess(bouncer);
      // The next round begins among the leftovers.
      continue;
    }
    await Promise.all(calls);
    bouncer.failureRate = 0;
    if (!proxy.table.hasReloaded) await proxy.reload(false, never);
    assert.deepEqual((await proxy.table.read(never)).usual, bouncer.usual, where);
    // A restart of PgBouncer, or somebody else's RELOAD.
    if (chance(0.2)) bouncer.readFile();
    // An administrator's SET.
    if (chance(0.2)) {
      const [name, value] = [oneOf(NAMES), valueFrom(200)];
      for (const values of [bouncer.present, bouncer.usual]) values.set(name, value);
    }
    await proxy.table.reconcile(never);
    assert.deepEqual(bouncer.present, proxy.expected, where);
  }
  bouncer.failureRate = 0;
  if (!proxy.table.hasReloaded) await proxy.reload(false, never);
  await Promise.all(OWNERS.map((owner) => proxy.table.withdraw(owner, never)));
  assert.deepEqual(bouncer.present, bouncer.usual, `seed ${seed}`);
}

it('each setting ends with its strongest wish or its usual value, whatever interleaves, fails or restarts', async () => {
  for (let seed = 1; seed <= 40; seed++) await play(seed);
});

it('sends nothing for an empty table, and no SET for a wish that the file fulfils', async () => {
  const { overrides, commands } = new FakeBouncer();
  await overrides.declare('login-retry', { server_login_retry: '15.0' }, never);
  await overrides.withdraw('login-retry', never);
  await overrides.reconcile(never);
  assert.deepEqual(commands, ['SHOW CONFIG']);
});

it('applies a wish again after a RELOAD, unless that would delay a RESUME', async () => {
  const bouncer = new FakeBouncer();
  await bouncer.overrides.declare('login-retry', { server_login_retry: '0.1' }, never);
  await bouncer.reload(never);
  assert.equal(await bouncer.setting('server_login_retry', never), '0.1');
  bouncer.paused = true;
  await bouncer.reload(never);
  assert.equal(bouncer.commands.at(-1), 'RELOAD');
});

it('closes sessions without a read, and never repeats that', async () => {
  const bouncer = new FakeBouncer();
  const { overrides, commands } = bouncer;
  await overrides.declare('outdated-sessions', { server_fast_close: '1' }, never);
  await overrides.declare('closing-sessions', { pool_mode: 'transaction' }, never);
  await bouncer.reload(never);
  await overrides.reconcile(never);
  await overrides.withdraw('closing-sessions', never);
  assert.deepEqual(commands, [
    "SET server_fast_close='1'",
    "SET pool_mode='transaction'",
    'RELOAD',
    "SET pool_mode='session'",
  ]);
});

it('restores the usual value after a RELOAD that could not read its file', async () => {
  const bouncer = new FakeBouncer();
  await bouncer.overrides.declare('overdue-clients', { query_wait_timeout: '0.5' }, never);
  await bouncer.overrides.reload(() => Promise.resolve(), false, never);
  await bouncer.overrides.withdraw('overdue-clients', never);
  assert.equal(await bouncer.setting('query_wait_timeout', never), '120');
});

it('ends no waits right after a RELOAD, which may have brought a new primary', async () => {
  const bouncer = new FakeBouncer();
  await bouncer.overrides.declare('overdue-clients', { query_wait_timeout: '0.5' }, never);
  await bouncer.reload(never);
  assert.equal(await bouncer.setting('query_wait_timeout', never), '120');
});

it('the round of the pools completes a failed withdrawal, but not in a pause', async () => {
  const bouncer = new FakeBouncer();
  await bouncer.overrides.declare('refused-logins', { query_wait_timeout: '2' }, never);
  bouncer.stop();
  await assert.rejects(bouncer.overrides.withdraw('refused-logins', never));
  bouncer.thaw();
  for (const isPaused of [true, false]) {
    await overrideChore(bouncer, () => isPaused).look(never, undefined);
    assert.equal(await bouncer.setting('query_wait_timeout', never), isPaused ? '2' : '120');
  }
});
