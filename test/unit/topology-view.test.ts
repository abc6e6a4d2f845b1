import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { PublishedTopology } from '../../src/domain/cluster/published-topology.js';
import { viewOf } from '../../src/member/publish/topology-view.js';
import { healthyTopology } from '../fakes/manager.js';

const MB = 1_048_576;

function publishedLag(lag: number): number | undefined {
  const view = viewOf({
    systemIdentifier: '7',
    timeline: 1,
    topology: healthyTopology(),
    primary: 'pg01',
    addressOf: () => undefined,
    senders: [
      { name: 'pg02', address: undefined, state: 'streaming', syncState: 'sync', lag, stale: undefined },
    ],
    previous: undefined,
    now: '2026-01-01T00:00:00Z',
  });
  return view.members.find(({ name }) => name === 'pg02')?.lag;
}

describe('the published lag of a standby', () => {
  for (const [lag, published] of [
    [0, 0],
    [MB - 1, 0],
    [MB, MB],
    [MB + 1, 2 * MB],
    [16 * MB, 16 * MB],
    [16 * MB + 1, 32 * MB],
    [22 * MB, 32 * MB],
    [1_024 ** 4, 1_024 ** 4],
  ] as const) {
    it(`a lag of ${lag} bytes is published as ${published} bytes (0 below 1 MB, otherwise rounded up to a power of 2)`, () => {
      assert.equal(publishedLag(lag), published);
    });
  }
});

describe('the published address of a member', () => {
  const view = (
    addressOf: (member: string) => string | undefined,
    previous?: PublishedTopology,
  ): PublishedTopology =>
    viewOf({
      systemIdentifier: '7',
      timeline: 1,
      topology: healthyTopology(),
      primary: 'pg01',
      addressOf,
      senders: [],
      previous,
      now: '2026-01-01T00:00:00Z',
    });
  const addresses = ({ members }: PublishedTopology): readonly string[] =>
    members.map(({ address }) => address);

  it('stays in etcd even if pgcm supervise has just restarted and does not know the address yet', () => {
    const before = view((member) => `10.0.0.${member.slice(-1)}`);
    assert.deepEqual(addresses(view(() => undefined, before)), ['10.0.0.1', '10.0.0.2', '10.0.0.3']);
    assert.deepEqual(addresses(view(() => '10.0.0.9', before)), ['10.0.0.9', '10.0.0.9', '10.0.0.9']);
  });

  it('is empty if it was never known', () => {
    assert.deepEqual(addresses(view(() => undefined)), ['', '', '']);
  });
});
