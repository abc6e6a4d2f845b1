import { it } from 'node:test';
import { StreamCheck } from '../../src/member/observe/stream-check.js';
import { parseAddress } from '../../src/domain/address.js';
import type { Comparison } from '../../src/domain/server.js';
import { eventually, stays } from '../support/eventually.js';
import { useVirtualTime } from '../support/virtual-time.js';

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
    server: { compare: () => Promise.resolve(comparison) },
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
    server: { compare: () => Promise.resolve({ kind: 'differs', why: 'it has diverged' }) },
    onCompared: () => undefined,
  });
  check.follows = upstream;
  const look = (received: number): string =>
    check.look({ ...standby, streams: true, received }, record, 'works', new AbortController().signal);
  await eventually(() => look(1) === 'differs');
  await stays(() => look(2) === 'fits', 100);
});
