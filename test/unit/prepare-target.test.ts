import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { Preference, prepareTarget, type TargetParts } from '../../src/member/api/prepare-target.js';
import { healthyTopology } from '../fakes/manager.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime();

function primary() {
  const state = { preferred: undefined as string | undefined, hasLock: true, obeys: true };
  const topology = { ...healthyTopology(), asyncTargets: true };
  // Without the preference, a standby with a better rank is the synchronous one.
  const senders = () => [{ name: state.obeys ? (state.preferred ?? 'pg02') : 'pg02', syncState: 'sync' }];
  const parts = {
    manager: {
      look: () => Promise.resolve({ topology }),
    },
    handover: { untilReplayed: () => Promise.resolve(true) },
    postgres: { senders: () => Promise.resolve(senders()) },
    preference: new Preference((member) => (state.preferred = member)),
  } as unknown as TargetParts;
  const stillWanted = () => (state.hasLock ? Promise.resolve() : Promise.reject(new Error('no lock')));
  const prepare = () =>
    prepareTarget(parts, { member: 'pg03', timeout: 500 }, stillWanted, new AbortController().signal);
  return { state, prepare };
}

describe('the target of a switchover', () => {
  it('stays synchronous as long as the switchover holds the lock, and no longer', async () => {
    const { state, prepare } = primary();
    assert.equal(await prepare(), 'ready');
    await sleep(10_000);
    assert.equal(state.preferred, 'pg03');
    state.hasLock = false;
    await sleep(1_100);
    assert.equal(state.preferred, undefined);
  });

  it('is no longer preferred if it does not become synchronous in time', async () => {
    const { state, prepare } = primary();
    state.obeys = false;
    assert.equal(await prepare(), 'not-synchronous');
    assert.equal(state.preferred, undefined);
  });
});
