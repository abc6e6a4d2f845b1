import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout as delay } from 'node:timers/promises';
import { inspect } from 'node:util';
import { StreamCheck } from '../../src/member/observe/stream-check.js';
import { parseAddress } from '../../src/domain/address.js';
import type { Comparison } from '../../src/domain/server.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

const compareReplay = (): Promise<Comparison> => Promise.resolve({ kind: 'fits' });

useVirtualTime();

const upstream = { name: 'pg01', address: parseAddress('10.0.0.1'), port: 5432 };
const record = {
  ...{ system: '1', timeline: 2, highest: 2, counter: 1, primary: 'pg01', claim: undefined },
  entitled: new Map([['pg01', 0n]]),
};
const standby = { state: 'standby', timeline: 1, streams: false, position: 0n, isKnown: true } as const;

it('a repaired standby is not repaired again just because it is slow to start streaming', async () => {
  let comparison: Comparison = { kind: 'differs', why: 'it has diverged' };
  const check = new StreamCheck({
    shared: { upstream: () => upstream },
    server: { compareReplay, compare: () => Promise.resolve(comparison) },
    onCompared: () => undefined,
  });
  check.follows = upstream;
  const look = (): string => check.look(standby, record, 'works', new AbortController().signal);
  await eventually(() => look() === 'differs');

  // Simulate the repair. A real repair stops PostgreSQL, and pgcm calls forget() whenever PostgreSQL is down. After
  // forget(), the standby gets a new grace period to start streaming.
  check.forget();
  comparison = { kind: 'fits' };
  await stays(() => look() === 'fits', 1_500);
});

it('a standby that keeps streaming an older timeline is compared with the primary', async () => {
  const check = new StreamCheck({
    shared: { upstream: () => upstream },
    server: { compareReplay, compare: () => Promise.resolve({ kind: 'differs', why: 'it has diverged' }) },
    onCompared: () => undefined,
  });
  check.follows = upstream;
  const look = (received: number): string =>
    check.look({ ...standby, streams: true, received }, record, 'works', new AbortController().signal);
  await eventually(() => look(1) === 'differs');
  await stays(() => look(2) === 'fits', 100);
});

describe('the verdict that leads to a rewind or a new copy', () => {
  const never = new AbortController().signal;
  const differs = { kind: 'differs', why: 'it has diverged' } as const;

  async function compared(result: Comparison | Error): Promise<StreamCheck> {
    const check = new StreamCheck({
      shared: { upstream: (name) => (name === 'pg01' ? upstream : undefined) },
      server: {
        compareReplay,
        compare: () => (result instanceof Error ? Promise.reject(result) : Promise.resolve({ ...result })),
      },
      onCompared: () => undefined,
    });
    check.follows = upstream;
    for (const ms of [1_000, 1]) {
      assert.equal(check.look(standby, record, 'works', never), 'fits');
      await delay(ms);
    }
    return check;
  }

  it('holds only for a standby that is stuck, and only against the working primary of the same timeline', async () => {
    for (const [verdict, local, known, primary] of [
      ['differs', standby, record, 'works'],
      ['differs', { ...standby, state: 'starting', recovery: 'waits' }, record, 'works'],
      ['fits', { ...standby, state: 'starting', recovery: 'replays' }, record, 'works'],
      ['fits', { ...standby, state: 'primary' }, record, 'works'],
      ['fits', { ...standby, streams: true }, { ...record, highest: 3 }, 'works'],
      ['fits', { ...standby, streams: true, received: 2 }, { ...record, highest: 3 }, 'works'],
      ['fits', standby, record, 'lost'],
      ['fits', standby, undefined, 'works'],
      ['fits', standby, { ...record, timeline: 3 }, 'works'],
      ['fits', standby, { ...record, primary: 'pg09' }, 'works'],
    ] as const) {
      const check = await compared(differs);
      assert.equal(check.look(local, known, primary, never), verdict, inspect([local, known, primary]));
    }
  });

  it('is not given for a standby that only follows another server', async () => {
    const check = await compared(differs);
    for (const other of [{ name: 'pg03' }, { address: parseAddress('10.0.0.3') }, { port: 5433 }]) {
      check.follows = { ...upstream, ...other };
      assert.equal(check.look(standby, record, 'works', never), 'elsewhere');
    }
  });

  it('is not given if the comparison fails', async () => {
    const check = await compared(new Error('no answer'));
    assert.deepEqual([check.look(standby, record, 'works', never), check.whyUnknown], ['fits', 'no answer']);
  });

  it('asks for a copy only if a rewind cannot help', async () => {
    assert.equal((await compared(differs)).needsCopy, false);
    assert.equal((await compared({ ...differs, needsCopy: true })).needsCopy, true);
  });

  it('is withdrawn if a later comparison finds no difference', async () => {
    const result = { ...differs };
    const check = await compared(result);
    Object.assign(result, { kind: 'fits' });
    await delay(3_100);
    assert.equal(check.look(standby, record, 'works', never), 'differs');
    await delay(1);
    assert.equal(check.look(standby, record, 'works', never), 'fits');
  });
});
