import assert from 'node:assert/strict';
import { beforeEach, describe, it } from 'node:test';
import { parseAddress } from '../../src/domain/address.js';
import { slotOf } from '../../src/domain/replication/entitlement.js';
import type { ReplicationSnapshot, Walsender } from '../../src/domain/replication/replication.js';
import { Standbys } from '../../src/member/replication/standbys.js';

const sender = (name: string, parts: Partial<Walsender> = {}): Walsender => ({
  ...{ pid: 1, started: 'then', name, address: `10.0.0.${name.slice(-1)}`, slot: slotOf(name) },
  ...{ state: 'streaming', place: 0, reply: '' },
  ...{ sent: 0x1000_0000n, flushed: 0x1000_0000n },
  ...parts,
});

const look = (...walsenders: readonly Walsender[]): ReplicationSnapshot => ({
  ...{ names: '', flushed: 0x1000_0000n, statusInterval: 1_000, walsenders },
});

/**
 * A standby becomes promotable when the primary makes it synchronous and adds it to the entitlement record in etcd.
 * These tests cover which standbys qualify.
 */
describe('the standbys', () => {
  let refused: string[];
  let standbys: Standbys;

  beforeEach(() => {
    refused = [];
    standbys = new Standbys(
      'pg01',
      (name) => (/^pg\d\d$/.test(name) ? parseAddress(`10.0.0.${name.slice(-1)}`) : undefined),
      (name, why) => refused.push(`${name}: ${why}`),
    );
  });

  it('can become synchronous if they stream with at most 16 MB of lag; the standby with the lowest lag is preferred', () => {
    const all = look(
      sender('pg02', { flushed: 0x0fff_0000n }),
      sender('pg03', { flushed: 0x0fff_ff00n }),
      sender('pg04', { flushed: 0n }),
      sender('pg05', { state: 'catchup' }),
      sender('pgcm_rebuild'),
      sender('pg01'),
    );
    assert.deepEqual(standbys.candidates(all, 0), ['pg03', 'pg02']);
  });

  it('are refused for a wrong address, a wrong slot or a duplicate name; each refusal is logged once', () => {
    const odd = look(
      sender('pg02', { address: '10.0.0.9' }),
      sender('pg03', { slot: 'pg02' }),
      sender('pg04', { slot: undefined }),
      sender('pg05'),
      sender('pg05', { pid: 2 }),
      sender('other'),
    );
    assert.deepEqual(standbys.candidates(odd, 0), []);
    assert.deepEqual(standbys.candidates(odd, 100), []);
    assert.deepEqual(refused, [
      'pg02: it connects from 10.0.0.9, and not from its address 10.0.0.2',
      'pg03: it must use the replication slot pg03, but uses the slot pg02',
      'pg04: it must use the replication slot pg04, but uses no slot',
      'pg05: several connections use this name',
      'other: the cluster manager knows no address for a member with this name',
    ]);
  });

  it('are refused if they report more WAL than the primary has sent; the refusal is logged once', () => {
    const diverged = sender('pg02', { sent: 0x0fff_0000n, flushed: 0x1000_0000n });
    const silent = sender('pg02', { pid: 2, flushed: undefined });
    for (const one of [diverged, silent, diverged]) {
      assert.deepEqual(standbys.candidates(look(one, sender('pg03')), 0), ['pg03']);
    }
    assert.equal(refused.length, 1);
    assert.match(
      refused[0] ?? '',
      /^pg02: it got further on an older timeline, so it has WAL that this primary never had/,
    );
    assert.deepEqual([...standbys.there(['pg02', 'pg03'], look(diverged, sender('pg03')), 0)], ['pg03']);
  });

  it('use their name as the slot name, in lower case and with underscores for special characters', () => {
    assert.equal(slotOf('PG-02.example'), 'pg_02_example');
  });

  it('stay while they catch up with slow flushes, unless they stop or are far behind', () => {
    const at = (now: number, flushed: bigint): readonly string[] => {
      const both = look(
        sender('pg02', { state: 'catchup', flushed: 0x0fff_0000n + flushed }),
        sender('pg03', { state: 'catchup', flushed }),
      );
      return [...standbys.there(['pg02', 'pg03'], both, now, () => 2_000)];
    };
    assert.deepEqual(at(0, 1n), ['pg02', 'pg03']);
    assert.deepEqual(at(1_900, 1n), ['pg02', 'pg03']);
    assert.deepEqual(at(2_000, 2n), ['pg02']);
    assert.deepEqual(at(3_900, 2n), ['pg02']);
    assert.deepEqual(at(4_000, 2n), []);
  });

  it('count as gone after one second in the "catchup" state, or as soon as they disconnect', () => {
    const away = look(sender('pg02', { state: 'catchup' }));
    assert.deepEqual([...standbys.there(['pg02', 'pg03'], away, 0)], ['pg02']);
    assert.deepEqual([...standbys.there(['pg02'], away, 900)], ['pg02']);
    assert.deepEqual([...standbys.there(['pg02'], away, 1_100)], []);
    assert.deepEqual([...standbys.there(['pg02'], look(sender('pg02')), 1_200)], ['pg02']);
    assert.deepEqual([...standbys.there(['pg02'], away, 1_300)], ['pg02']);
  });

  it('are retried with backoff if they fail to become promotable; a reconnect skips the delay', () => {
    const one = look(sender('pg02'));
    standbys.failed('pg02', one, 0);
    assert.deepEqual(standbys.candidates(one, 900), []);
    assert.deepEqual(standbys.candidates(one, 1_000), ['pg02']);
    standbys.failed('pg02', one, 1_000);
    assert.deepEqual(standbys.candidates(one, 2_900), []);
    assert.deepEqual(standbys.candidates(look(sender('pg02', { pid: 2 })), 2_900), ['pg02']);
  });

  it('start with the shortest delay again after a success or a reconnect', () => {
    const both = (pid: number) => look(sender('pg03', { state: 'startup' }), sender('pg02', { pid }));
    standbys.failed('pg02', both(2), 0);
    standbys.failed('pg02', both(3), 0);
    assert.deepEqual(standbys.candidates(both(3), 999), []);
    assert.deepEqual(standbys.candidates(both(3), 1_000), ['pg02']);
    standbys.succeeded('pg02');
    assert.deepEqual(standbys.candidates(both(3), 0), ['pg02']);
  });

  it('are sorted by what they have flushed, and then by name; exactly 16 MB of lag is allowed', () => {
    const all = look(
      sender('pg02', { flushed: 0x0f00_0000n }),
      ...['pg04', 'pg03', 'pg05'].map((name) => sender(name)),
      sender('pg06', { flushed: 0x0eff_ffffn }),
    );
    assert.deepEqual(standbys.candidates(all, 0), ['pg03', 'pg04', 'pg05', 'pg02']);
  });

  it('are logged again if a flaw returns', () => {
    for (const address of [undefined, '10.0.0.2', undefined])
      standbys.candidates(look(sender('pg02', { address })), 0);
    assert.equal(refused.filter((line) => line.includes('a unix socket')).length, 2);
  });

  it('count as gone if only another server uses their name, but not if their address is unknown', () => {
    const all = look(
      sender('pg02', { address: '10.0.0.9' }),
      sender('pg03', { slot: 'copy' }),
      sender('other'),
    );
    assert.deepEqual([...standbys.there(['pg02', 'pg03', 'other'], all, 0)], ['other']);
  });

  it('stay while the primary resends WAL that they already have', () => {
    const resent = look(sender('pg02', { state: 'catchup', sent: 0x0f00_0000n }));
    assert.equal(standbys.there(['pg02'], resent, 0).size, 1);
  });

  it('stay while one of their two connections streams', () => {
    const two = look(sender('pg02', { state: 'catchup' }), sender('pg02', { pid: 2 }));
    for (const now of [0, 5_000]) assert.equal(standbys.there(['pg02'], two, now).size, 1);
  });

  it('get new time to catch up when they are entitled again', () => {
    const away = look(sender('pg02', { state: 'catchup' }));
    standbys.there(['pg02'], away, 0);
    standbys.there([], away, 2_000);
    assert.equal(standbys.there(['pg02'], away, 3_000).size, 1);
  });
});
