import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { mayStayDown } from '../../src/member/decide/staying-down.js';
import type { SharedState } from '../../src/member/shared.js';
import { Latest } from '../../src/util/tasks/latest.js';
import { WaitingClients } from '../../src/util/tasks/waiting-clients.js';
import { monotonic } from '../../src/util/time/clock.js';
import { sleep } from '../../src/util/time/deadline.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 60_000 });

const never = new AbortController().signal;

async function timeOf(work: Promise<void>): Promise<number> {
  const began = monotonic();
  await work;
  return Math.round((monotonic() - began) / 10) * 10;
}

describe('work that gives way to waiting clients', () => {
  it('waits only from a pause until 300 ms after its end', async () => {
    const clients = new WaitingClients();
    clients.see(undefined);
    assert.equal(await timeOf(clients.giveWay(never)), 0);
    clients.see('a');
    setTimeout(() => clients.see(undefined), 900);
    assert.equal(await timeOf(clients.giveWay(never)), 1_200);
    assert.equal(clients.comeFirst, false);
  });

  it('goes on in a long pause, and waits again at its end', async () => {
    const clients = new WaitingClients();
    for (const [cause, time] of [
      ['a', 2_000],
      ['a', 0],
      [undefined, 300],
    ] as const) {
      clients.see(cause);
      assert.equal(await timeOf(clients.giveWay(never)), time);
    }
  });

  it('is not starved by a series of pauses', async () => {
    const clients = new WaitingClients();
    clients.see('a');
    const waited = timeOf(clients.giveWay(never));
    for (let step = 1; step < 50; step += 1) {
      await sleep(100, never);
      clients.see(step % 2 === 0 ? 'a' : undefined);
    }
    assert.equal(await waited, 2_300);
  });

  it('goes on at once when it becomes urgent, or when the daemon stops', async () => {
    const [clients, urgent, stop] = [new WaitingClients(), new Latest(false), new AbortController()];
    clients.see('a');
    setTimeout(() => urgent.set(true), 100);
    assert.equal(
      await timeOf(clients.giveWay(never, { inputs: [urgent], isUrgent: () => urgent.value })),
      100,
    );
    setTimeout(() => stop.abort(), 100);
    assert.equal(await timeOf(clients.giveWay(stop.signal)), 100);
  });
});

it('after the move, the old primary stays down only if nobody needs it', () => {
  const may = (primary: string, third: object, isStrict = false, streamed = ['pg02', 'pg03']): boolean => {
    const reports = [
      { name: 'pg02', state: 'standby' },
      { name: 'pg03', state: 'standby', ...third },
    ];
    const shared = { trusted: { primary }, coordination: { moves: [], reports } };
    return mayStayDown('pg01', shared as unknown as SharedState, isStrict, streamed);
  };
  assert.equal(may('pg02', {}), true);
  assert.equal(may('pg01', {}), false, 'the move has failed');
  assert.equal(may('pg02', {}, true), false, 'commits wait for standbys');
  assert.equal(may('pg02', {}, false, ['pg02']), false, 'the third member is cut off');
  assert.equal(may('pg02', { state: 'stopped' }), false);
  assert.equal(may('pg02', { unfit: 'its replay is paused' }), false);
});
