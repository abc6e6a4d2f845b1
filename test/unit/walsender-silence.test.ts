import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { ReplicationSnapshot, Walsender } from '../../src/domain/replication/replication.js';
import { WalsenderSilence } from '../../src/member/replication/walsender-silence.js';

const walsender: Walsender = {
  ...{
    pid: 1,
    started: 'then',
    name: 'pg02',
    address: '10.0.0.2',
    slot: 'pg02',
    state: 'streaming',
    place: 1,
  },
  ...{ sent: 200n, flushed: 100n, reply: 'a' },
};

const look = (
  parts: Partial<Walsender> = {},
  statusInterval = 1_000,
  flushed = 200n,
): ReplicationSnapshot => ({
  ...{ names: '', flushed, statusInterval },
  walsenders: [{ ...walsender, ...parts }],
});

/** Polls the walsender every 100 ms of simulated time. Returns the time at which it is first reported as silent. */
function silentAfter(
  lookAt: (ms: number) => ReplicationSnapshot,
  until = 10_000,
  patience = 0,
): number | undefined {
  const silence = new WalsenderSilence();
  for (let ms = 0; ms <= until; ms += 100)
    if (silence.update(lookAt(ms), 5_000 + ms, () => patience).size > 0) return ms;
  return undefined;
}

/** A walsender is "silent" if its standby is still connected but has stopped replying. */
describe('a silent walsender', () => {
  it('is reported if its standby has not acknowledged WAL for two seconds', () => {
    assert.equal(
      silentAfter(() => look()),
      2_000,
    );
  });

  it('is not blamed on its standby while it waits for a processor', () => {
    assert.equal(
      silentAfter((ms) => look({ isStarved: () => ms <= 6_000 })),
      8_000,
    );
  });

  it('gets more time if the disk of the primary is slow too, but never less', () => {
    assert.equal(
      silentAfter(() => look(), 10_000, 4_500),
      4_500,
    );
    assert.equal(
      silentAfter(() => look(), 10_000, 8),
      2_000,
    );
    assert.equal(
      silentAfter((ms) => look({ reply: String(Math.floor(ms / 4_200)) }), 20_000, 4_500),
      undefined,
    );
  });

  it('is not reported while its standby replies, even if the standby lags far behind', () => {
    assert.equal(
      silentAfter((ms) => look({ reply: String(Math.floor(ms / 1_000)) })),
      undefined,
    );
  });

  it('is reported on an idle primary after (2 s + 2 * wal_receiver_status_interval)', () => {
    const idle = { flushed: 200n };
    assert.equal(
      silentAfter(() => look(idle)),
      4_000,
    );
    assert.equal(
      silentAfter(() => look(idle, 10_000), 20_000),
      undefined,
    );
    assert.equal(
      silentAfter(() => look(idle, 0), 60_000),
      undefined,
    );
  });

  // Here wal_receiver_status_interval is 0, so the standby sends no periodic replies. The primary is idle for 5 s, and
  // then writes new WAL.
  it('is reported after an idle period only if its standby does not acknowledge new WAL within 1.5 s', () => {
    const after = (ms: number): ReplicationSnapshot => look({ flushed: 200n }, 0, ms < 5_000 ? 200n : 300n);
    assert.equal(silentAfter(after), 6_500);
  });

  it('is not reported if pgcm itself was frozen between two checks', () => {
    const silence = new WalsenderSilence();
    assert.equal(silence.update(look(), 1_000).size, 0);
    assert.equal(silence.update(look(), 60_000).size, 0);
  });

  it('gets a fresh timeout after its standby reconnects', () => {
    assert.equal(
      silentAfter((ms) => look({ started: ms < 1_500 ? 'then' : 'later' })),
      3_500,
    );
  });

  it('is reported only once, even if later checks still find the same walsender', () => {
    const silence = new WalsenderSilence();
    let told = 0;
    for (let ms = 0; ms <= 5_000; ms += 100) told += silence.update(look(), ms).size;
    assert.equal(told, 1);
  });

  it('is ignored if it belongs to a base backup', () => {
    assert.equal(
      silentAfter(() => look({ state: 'backup' })),
      undefined,
    );
  });

  it('is reported while it catches up, and before the first reply of its standby', () => {
    for (const parts of [{ state: 'catchup' }, { flushed: undefined }])
      assert.equal(
        silentAfter(() => look(parts)),
        2_000,
      );
  });

  it('gets the time for a slow flush from the moment at which its standby has something to flush', () => {
    assert.equal(
      silentAfter(() => look({ flushed: 200n }), 10_000, 4_500),
      4_000,
    );
    assert.equal(
      silentAfter((ms) => look({ flushed: 200n }, 1_000, ms < 3_500 ? 200n : 300n), 10_000, 4_500),
      8_000,
    );
  });

  it('is reported with the length of its silence, and again after another reply', () => {
    const silence = new WalsenderSilence();
    const told: number[] = [];
    for (let ms = 500; ms <= 6_000; ms += 500)
      told.push(...silence.update(look({ reply: String(ms > 3_000) }), ms).values());
    assert.deepEqual(told, [2_000, 2_000]);
  });
});
