import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { PgcmError } from '../../src/domain/errors.js';
import { events } from '../../src/domain/events.js';
import type { Probe } from '../../src/domain/cluster/node-api.js';
import type { PostgresInspection } from '../../src/domain/checks/inspection.js';
import type { Postgres, PostgresState, Replication } from '../../src/domain/postgres.js';
import { PostgresMonitor } from '../../src/member/observe/postgres-monitor.js';
import { monotonic } from '../../src/util/time/clock.js';
import { FakeLog } from '../fakes/log.js';
import { inspection } from '../fakes/node.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';
import { Latest } from '../../src/util/tasks/latest.js';
import type { PostgresSnapshot } from '../../src/domain/replication/local-role.js';

useVirtualTime();

class FakePostgres implements Pick<
  Postgres,
  'state' | 'probe' | 'replication' | 'inspect' | 'dataDirectory'
> {
  now: Probe | 'down' = 'down';
  asked = 0;
  probed = 0;

  async state(): Promise<PostgresState> {
    this.asked += 1;
    return { inRecovery: (await this.#answer()).inRecovery };
  }

  probe(): Promise<Probe> {
    this.probed += 1;
    return this.#answer();
  }

  async replication(): Promise<Replication> {
    await this.#answer();
    return { receiving: true, lag: 7 };
  }

  async inspect(): Promise<PostgresInspection> {
    await this.#answer();
    const { postgres } = inspection();
    assert.ok(postgres);
    return postgres;
  }

  async dataDirectory(): Promise<string> {
    await this.#answer();
    return '/data';
  }

  #answer(): Promise<Probe> {
    return this.now === 'down'
      ? Promise.reject(new PgcmError('unavailable', 'PostgreSQL is down'))
      : Promise.resolve(this.now);
  }
}

const standby = (timeline: number): Probe => ({ inRecovery: true, timeline, takesWrites: false });
const primary = (timeline: number): Probe => ({ inRecovery: false, timeline, takesWrites: true });

describe('the PostgreSQL monitor', () => {
  let postgres: FakePostgres;
  let log: FakeLog;
  let watch: PostgresMonitor;
  let changes: number;
  let losses: number;
  let stop: AbortController;
  let running: Promise<void>;

  beforeEach(() => {
    postgres = new FakePostgres();
    log = new FakeLog();
    changes = 0;
    losses = 0;
    watch = new PostgresMonitor({
      postgres,
      manager: { dataDirectory: () => Promise.resolve(undefined) },
      dataDirectory: '',
      log,
      onChange: () => (changes += 1),
      onLost: () => (losses += 1),
    });
    // The monitor checks PostgreSQL more often while it expects a promotion. This speeds up the tests.
    watch.expectPromotion();
    stop = new AbortController();
    running = watch.run(stop.signal);
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  /** Changes the state of PostgreSQL, and waits until the monitor has checked the new state. */
  async function becomes(now: FakePostgres['now']): Promise<void> {
    postgres.now = now;
    const { asked } = postgres;
    watch.expectPromotion();
    await eventually(() => postgres.asked > asked + 1);
  }

  it('while PostgreSQL is down, remembers the system identifier and the data directory, but not the lag', async () => {
    const never = new AbortController().signal;
    await assert.rejects(watch.dataDirectory(never), /set postgres-data-dir/);
    await becomes(standby(1));
    await eventually(() => watch.systemIdentifier !== undefined);
    const { replication } = watch;
    assert.deepEqual(replication.kind === 'known' && replication.replication, { receiving: true, lag: 7 });
    await becomes('down');
    assert.equal(watch.systemIdentifier, '18446744073709551615');
    assert.equal(await watch.dataDirectory(never), '/data');
    assert.equal(watch.replication.kind, 'unknown');
  });

  it("uses the control loop's reading while it shows no change, and otherwise asks", async () => {
    const own = new FakePostgres();
    own.now = standby(1);
    let [inRecovery, turns] = [true, 0];
    const snapshot = new Latest<PostgresSnapshot | undefined>(undefined);
    const look = (): void => snapshot.set({ inRecovery, receives: true, lag: 9, at: monotonic() });
    look();
    const loop = setInterval(look, 500).unref();
    const sharing = new PostgresMonitor({
      ...{
        postgres: own,
        manager: { dataDirectory: () => Promise.resolve(undefined) },
        dataDirectory: '',
        log,
      },
      ...{ onChange: () => undefined, onIteration: () => (turns += 1) },
      snapshot,
    });
    running = Promise.all([running, sharing.run(stop.signal)]).then(() => undefined);
    await eventually(() => turns > 2);
    assert.equal(own.asked, 1);
    assert.deepEqual(sharing.replication, {
      kind: 'known',
      replication: { receiving: true, lag: 9 },
      at: snapshot.value?.at,
    });
    sharing.now();
    await eventually(() => own.asked === 2);
    [own.now, inRecovery] = [primary(2), false];
    await eventually(() => sharing.timeline === 2);
    clearInterval(loop);
    own.now = 'down';
    await eventually(() => sharing.role.kind === 'silent');
  });

  it('notices and logs a promotion', async () => {
    await becomes(standby(1));
    assert.equal(watch.promotedSince !== undefined, false);
    await becomes(primary(2));
    assert.equal(watch.promotedSince !== undefined, true);
    assert.equal(changes, 2);
    assert.deepEqual(
      log.of(events.roleChange).map((line) => [line['role'], line['timeline']]),
      [
        ['standby', 1],
        ['primary', 2],
      ],
    );
  });

  it('reports no promotion for a primary that was already running or was merely restarted', async () => {
    await becomes(primary(2));
    assert.equal(watch.promotedSince !== undefined, false);
    await becomes('down');
    await becomes(primary(2));
    assert.equal(watch.promotedSince !== undefined, false);
  });

  it('does not report a promotion until PostgreSQL accepts writes', async () => {
    await becomes(standby(1));
    await becomes({ inRecovery: false, timeline: 2, takesWrites: false });
    assert.equal(watch.promotedSince !== undefined, false);
    await becomes(primary(2));
    assert.equal(watch.promotedSince !== undefined, true);
  });

  it('forgets a promotion when PostgreSQL stops or becomes a standby', async () => {
    await becomes(standby(1));
    await becomes(primary(2));
    await becomes('down');
    assert.equal(watch.promotedSince !== undefined, false);
    await becomes(standby(2));
    await becomes(primary(3));
    assert.equal(watch.promotedSince !== undefined, true);
    await becomes(standby(3));
    assert.equal(watch.promotedSince !== undefined, false);
  });

  // settle() tells the monitor that the cluster manager now shows the promotion.
  it('forgets a promotion once the cluster manager shows it, and notices the next promotion', async () => {
    await becomes(standby(1));
    await becomes(primary(2));
    watch.settle();
    await becomes(primary(2));
    assert.equal(watch.promotedSince !== undefined, false);
    await becomes('down');
    await becomes(primary(2));
    assert.equal(watch.promotedSince !== undefined, false);
    await becomes(standby(2));
    await becomes(primary(3));
    assert.equal(watch.promotedSince !== undefined, true);
  });

  it('still notices a promotion that happens after settle() was called', async () => {
    await becomes(standby(1));
    watch.settle();
    await becomes(primary(2));
    assert.equal(watch.promotedSince !== undefined, true);
  });

  it('reports the loss of a primary once, and does not report the loss of a standby', async () => {
    await becomes(standby(1));
    await becomes('down');
    assert.equal(losses, 0);
    await becomes(primary(2));
    await becomes('down');
    await becomes('down');
    assert.equal(losses, 1);
    await becomes(primary(2));
    await becomes('down');
    assert.equal(losses, 2);
  });

  it('checks PostgreSQL immediately when now() is called', async () => {
    await becomes(primary(2));
    const { asked } = postgres;
    postgres.now = 'down';
    watch.now();
    await eventually(() => losses === 1, { limit: 10_000 });
    assert.ok(postgres.asked > asked);
  });

  it('promoted() returns on a new promotion, a timeout or an abort', async () => {
    await becomes(primary(1));
    assert.equal(await watch.promoted(20, stop.signal), 'timed-out');
    await becomes(standby(1));
    assert.equal(await watch.promoted(20, stop.signal), 'timed-out');
    const wait = watch.promoted(60_000, stop.signal);
    await becomes(primary(2));
    assert.deepEqual(await wait, primary(2));
    await becomes(standby(2));
    const interrupted = watch.promoted(60_000, stop.signal);
    stop.abort();
    assert.equal(await interrupted, 'aborted');
  });

  it('calls only state(), and not probe(), while PostgreSQL remains a standby', async () => {
    await becomes(standby(1));
    const { probed } = postgres;
    await becomes(standby(1));
    assert.equal(postgres.probed, probed);
  });

  it('sleeps twice as long as the last check took, even while a promotion is expected', async () => {
    const took = 30;
    const began: number[] = [];
    stop.abort();
    await running;
    const done = new AbortController();
    const slow = new FakePostgres();
    slow.now = standby(1);
    slow.state = async (): Promise<PostgresState> => {
      if (began.push(performance.now()) === 4) done.abort();
      await new Promise((resolve) => setTimeout(resolve, took));
      return { inRecovery: true };
    };
    const manager = { dataDirectory: () => Promise.resolve(undefined) };
    const options = { postgres: slow, manager, dataDirectory: '', log, onChange: () => undefined };
    const patient = new PostgresMonitor(options);
    patient.expectPromotion();
    await patient.run(done.signal);
    const turns = began.slice(1).map((at, index) => at - (began[index] ?? 0));
    assert.deepEqual(turns, [3 * took, 3 * took, 3 * took]);
  });
});
