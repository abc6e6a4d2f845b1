import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { sdNotify } from '../../src/util/sd-notify.js';
import { Vitals } from '../../src/util/tasks/vitals.js';
import { eventually } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

describe('the check for stuck loops in a daemon', () => {
  it('reports a stuck loop, and clears the report when the loop runs again', async () => {
    const vitals = new Vitals();
    const turn = vitals.watch('publishing', 400);
    vitals.watch('patient', 60_000);
    turn();
    assert.equal(vitals.stuck, undefined);
    await eventually(() => vitals.stuck !== undefined);
    assert.match(String(vitals.stuck), /^the loop "publishing" is stuck: it has not run for 405ms$/);
    turn();
    assert.equal(vitals.stuck, undefined);
    assert.deepEqual(
      vitals.silences.map(([name]) => name),
      ['publishing', 'patient'],
    );
  });

  it('asks systemd to wait longer, by the time for which the host may be paused', async () => {
    const errors: string[] = [];
    const life = new AbortController();
    const running = sdNotify(
      { NOTIFY_SOCKET: '/nonexistent', WATCHDOG_USEC: '30000' },
      (error) => errors.push(String(error)),
      { pause: () => 9_500 },
    )?.run(life.signal);
    await eventually(() => errors.some((text) => text.includes('WATCHDOG=1 WATCHDOG_USEC=9530000')));
    life.abort();
    await running;
  });

  it('stops notifying the systemd watchdog while a loop is stuck', async () => {
    const vitals = new Vitals();
    vitals.watch('publishing', 0);
    const errors: string[] = [];
    const life = new AbortController();
    const service = sdNotify(
      { NOTIFY_SOCKET: '/nonexistent', WATCHDOG_USEC: '30000' },
      (error) => errors.push(String(error)),
      { stuck: () => vitals.stuck },
    );
    const running = service?.run(life.signal);
    await eventually(
      () => errors.filter((text) => text.includes('the loop "publishing" is stuck')).length >= 2,
    );
    assert.deepEqual(
      errors.filter((text) => text.includes('WATCHDOG=1')),
      [],
    );
    life.abort();
    await running;
  });
});
