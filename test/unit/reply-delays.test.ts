import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import type { Walsender } from '../../src/domain/replication/replication.js';
import { SlowStandbys } from '../../src/member/replication/slow-standbys.js';
import { memberReport } from '../fakes/checkup.js';

const names = ['pg02', 'pg03'];

/** The standbys that lose their rank within a minute of steady writing. Their disks are fine. */
function demoted(...delays: readonly ((now: number) => number)[]) {
  const [slow, found] = [new SlowStandbys(), new Set<string>()];
  const reports = names.map((name) => ({ ...memberReport(name), streams: true, disks: [] }));
  for (let now = 0; now < 60_000; now += 120) {
    const walsenders = delays.map(
      (lateBy, at) =>
        ({ name: names[at], state: 'streaming', flushed: BigInt(now - lateBy(now)) }) as Walsender,
    );
    slow.replies.see({ names: '', flushed: BigInt(now), statusInterval: 1_000, walsenders }, now);
    const { rank } = slow.applyTo({ strict: undefined, wanted: 1, rank: () => -1 }, reports, now);
    for (const name of names) if (rank(name) !== -1) found.add(name);
  }
  return [...found];
}

describe('a standby that confirms commits late', () => {
  it('loses its rank to a much faster one', () => {
    assert.deepEqual(
      demoted(
        () => 300,
        () => 2,
      ),
      ['pg02'],
    );
  });

  it('loses it if its link drops packets, so that TCP repeats them again and again', () => {
    assert.deepEqual(
      demoted(
        (now) => (now % 1_000 < 420 ? now % 1_000 : 1),
        () => 1,
      ),
      ['pg02'],
    );
  });

  it('keeps it if the other one is slow too, or if it is only a little late', () => {
    assert.deepEqual(
      demoted(
        () => 900,
        () => 400,
      ),
      [],
    );
    assert.deepEqual(
      demoted(
        () => 40,
        () => 1,
      ),
      [],
    );
  });

  it('keeps it after single stalls', () => {
    assert.deepEqual(
      demoted(
        (now) => Math.max(0, (now % 22_000) - 18_000),
        () => 1,
      ),
      [],
    );
  });
});
