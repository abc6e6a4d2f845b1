import assert from 'node:assert/strict';
import { test } from 'node:test';
import { viewOf } from '../../src/member/view/topology.js';
import { parseAddress } from '../../src/domain/address.js';
import { nextHealth, type ReplicaHealth } from '../../src/domain/replication/replica-health.js';

/** Decides whether the standby pg02 may serve read-only clients at the time `now`. The lag of pg02 is unknown. */
function healthAt(now: number, streams: boolean, before: ReplicaHealth): ReplicaHealth {
  const name = 'pg02';
  const address = parseAddress('10.0.0.2');
  const rest = { primaryOf: 0, record: 1, position: 0n, asks: 0, answers: 0, doing: '' };
  const coordination = {
    members: [{ name, host: name, address, port: 5432, api: `${address}:8080` }],
    reports: [{ name, state: 'standby', streams, ...rest }],
  };
  const { topology } = viewOf({ record: undefined, whyNone: undefined, coordination, hasQuorum: true });
  const members = topology.members.map((member) => ({ ...member, address, up: true, lag: undefined }));
  const primary = { state: 'up', name: 'pg01', since: '' } as const;
  return nextHealth({ systemIdentifier: '1', timeline: 1, members, primary }, before, 1_000, now);
}

test('a standby stops serving read-only clients 30 s after it has stopped streaming', () => {
  const streaming = healthAt(0, true, new Map());
  const disconnected = healthAt(1_000, false, streaming);
  assert.equal(disconnected.get('pg02')?.healthy, true);
  assert.equal(healthAt(31_000, false, disconnected).get('pg02')?.healthy, false);
  assert.equal(healthAt(31_000, true, disconnected).get('pg02')?.healthy, true);
});
