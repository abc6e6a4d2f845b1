import assert from 'node:assert/strict';
import { afterEach, beforeEach, describe, it } from 'node:test';
import { events } from '../../src/domain/events.js';
import { Outage } from '../../src/proxy/holding/outage.js';
import { sleep } from '../../src/util/time/deadline.js';
import { FakeBouncer } from '../fakes/bouncer.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 300_000 });

it("PgBouncer's limits for a wait are lifted during an upgrade, also after a RELOAD, and then return", async () => {
  const [bouncer, stop, { signal }] = [new FakeBouncer(), new AbortController(), new AbortController()];
  bouncer.fileSettings.set('client_login_timeout', '60');
  bouncer.file = () => [];
  await bouncer.reloadByHand(signal);
  const limits = async (): Promise<string> =>
    `${await bouncer.setting('query_wait_timeout', signal)} ${await bouncer.setting('client_login_timeout', signal)}`;
  const outage = new Outage(() => [bouncer], new FakeLog());
  const running = outage.run(stop.signal);
  assert.equal(await limits(), '120 60');
  outage.isOn.set(true);
  await eventually(async () => (await limits()) === '0 0');
  bouncer.fileSettings.set('query_wait_timeout', '30');
  await bouncer.reloadByHand(signal);
  await eventually(async () => (await limits()) === '0 0');
  stop.abort();
  await running;
  assert.equal(await limits(), '30 60');
});

describe("PgBouncer's limit for a wait", () => {
  const never = new AbortController().signal;
  let bouncer: FakeBouncer;
  let other: FakeBouncer;
  let log: FakeLog;
  let outage: Outage;
  let stop: AbortController;
  let running: Promise<void>;

  beforeEach(async () => {
    [bouncer, other] = [new FakeBouncer(), new FakeBouncer([], 'other')];
    for (const one of [bouncer, other]) {
      one.fileSettings.set('client_login_timeout', '60');
      one.start();
    }
    log = new FakeLog();
    stop = new AbortController();
    outage = new Outage(() => [other, bouncer], log);
    running = outage.run(stop.signal);
    await sleep(900, never);
    outage.isOn.set(true);
  });
  afterEach(async () => {
    stop.abort();
    await running;
  });

  const limitAfter = (ms: number): Promise<string> =>
    sleep(ms, never).then(() => bouncer.setting('query_wait_timeout', never));

  it('is lifted only after the PAUSE has had its time', async () => {
    assert.deepEqual([await limitAfter(400), await limitAfter(200)], ['120', '0']);
  });

  it('returns only after the waiting clients have had its whole length', async () => {
    await sleep(5_000, never);
    outage.isOn.set(false);
    assert.deepEqual(
      [await limitAfter(59_900), await bouncer.setting('client_login_timeout', never)],
      ['0', '0'],
    );
    assert.deepEqual(
      [await limitAfter(2_200), await bouncer.setting('client_login_timeout', never)],
      ['0', '60'],
    );
    assert.deepEqual([await limitAfter(57_800), await limitAfter(2_200)], ['0', '120']);
    await bouncer.reload(never);
    assert.equal(await limitAfter(1), '120');
    assert.equal(bouncer.commands.filter((command) => command.startsWith('SET')).length, 4);
  });

  it('can be lowered for the loss of the new primary meanwhile', async () => {
    await sleep(600, never);
    outage.isOn.set(false);
    await sleep(6_000, never);
    await bouncer.overrides.declare('overdue-clients', { query_wait_timeout: '0.5' }, never);
    assert.equal(await limitAfter(3_000), '0.5');
  });

  it('returns although the first SET fails', async () => {
    assert.equal(await limitAfter(600), '0');
    bouncer.freeze();
    outage.isOn.set(false);
    await sleep(128_000, never);
    bouncer.thaw();
    assert.equal(await limitAfter(6_000), '120');
  });

  it('is lifted although the first attempt fails', async () => {
    bouncer.freeze();
    await sleep(3_000, never);
    bouncer.thaw();
    assert.equal(await limitAfter(2_000), '0');
  });

  it('stays lifted if the next outage follows soon', async () => {
    for (const isOn of [false, true]) {
      await sleep(1_000, never);
      outage.isOn.set(isOn);
    }
    assert.equal(await limitAfter(1), '0');
    await bouncer.reloadByHand(never);
    assert.equal(await limitAfter(600), '0');
  });

  it("is lifted again at once after the proxy's own RELOAD", async () => {
    await sleep(600, never);
    bouncer.paused = true;
    await bouncer.reload(never);
    assert.deepEqual(bouncer.commands.slice(-4), [
      'RELOAD',
      'SHOW CONFIG',
      "SET query_wait_timeout='0'",
      "SET client_login_timeout='0'",
    ]);
  });

  it('is lifted although another PgBouncer hangs, which is logged once', async () => {
    other.freeze();
    assert.equal(await limitAfter(600), '0');
    await sleep(10_000, never);
    assert.deepEqual(
      log.of(events.pgbouncerError).map((line) => line['bouncer']),
      ['other'],
    );
  });
});

it('waits for the RECONNECT, so that the RESUME cannot overtake it', async () => {
  let isDone = false;
  const reconnect = async (signal: AbortSignal): Promise<void> => {
    isDone = (await sleep(50, signal)) === 'elapsed';
  };
  const bouncer = Object.assign(new FakeBouncer(), { connections: { reconnect } });
  await new Outage(() => [bouncer], new FakeLog()).forgetServers();
  assert.equal(isDone, true);
});
