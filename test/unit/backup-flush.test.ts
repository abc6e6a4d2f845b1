import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { setTimeout } from 'node:timers/promises';
import { lacksWalFor } from '../../src/domain/backup/backup-standing.js';
import type { BackupNews, BackupPolicy, BackupState } from '../../src/domain/backup/backup.js';
import { backupState } from '../../src/adapters/etcd/stores/operations/backup-records.js';
import { shortfallIn } from '../../src/cli/backup/newest-wal.js';
import { silentLog } from '../../src/domain/log.js';
import { Term, type TermOptions } from '../../src/operations/backup/term.js';
import { monotonic } from '../../src/util/time/clock.js';
import { useVirtualTime } from '../support/virtual-time.js';

useVirtualTime({ limit: 3_600_000 });

const SEGMENT = 16 * 2 ** 20;
const { signal } = new AbortController();

/** Runs a primary's rounds until it has answered a request of the kind `archive`. */
async function flush(filesAt: (second: number) => number) {
  const began = monotonic();
  const seconds = () => (monotonic() - began) / 1_000;
  const states: BackupState[] = [];
  let switches = 0;
  const local = {
    switchWal: () => Promise.resolve(`segment ${(switches += 1)}`),
    unarchived: () => Promise.resolve(Math.max(0, Math.ceil(filesAt(seconds()))) * SEGMENT),
    archivedAt: () => Promise.resolve(undefined),
  };
  const putState = (state: BackupState) =>
    Promise.resolve(void states.push(backupState.parse(Buffer.from(backupState.stored(state)), '')));
  // An expiry runs, so the rounds leave the repository alone.
  const options = { local, store: { putState }, jobs: { running: { kind: 'expire' } }, log: silentLog };
  const term = new Term(options as unknown as TermOptions, 'abcd1234', undefined);
  const news: BackupNews = { requests: [{ kind: 'archive', id: 'one', by: '', isFull: false }] };
  while (!(await term.iterate({} as BackupPolicy, news, signal))) await setTimeout(5_000);
  assert.equal(states.at(-1)?.flushed, 'one');
  assert.equal(states.at(-1)?.flushing, undefined);
  return { seconds: seconds(), states, switches, why: shortfallIn({ ...news, state: states.at(-1) })?.why };
}

describe('a request to archive all WAL', () => {
  it('is answered in the same round if the archiver keeps up', async () => {
    const { seconds, states, why } = await flush((second) => 1 - second);
    assert.equal(why, undefined);
    assert.ok(seconds < 1.5 && states.length === 1, `${seconds} s`);
  });

  it('stays open while the backlog shrinks, and shows its progress', async () => {
    const { seconds, states, switches } = await flush((second) => 100 - second / 6);
    assert.ok(seconds >= 600 && seconds < 610, `${seconds} s`);
    assert.equal(switches, 1);
    assert.ok(states.slice(0, -1).every(({ flushed }) => flushed === ''));
    assert.match(states[states.length >> 1]?.flushing ?? '', /^archiving the WAL: [45]\d % .* min.* left$/);
  });

  it('outlasts the 60 s for which the archiver sleeps after three failures', async () => {
    const { seconds, why } = await flush((second) => (second < 65 ? 3 : 0));
    assert.equal(why, undefined);
    assert.ok(seconds >= 65, `${seconds} s`);
  });

  it('is answered with a shortfall once the archiver has stalled', async () => {
    const { seconds, why } = await flush((second) => Math.max(50, 100 - second));
    assert.match(why ?? '', /^archiving has stalled, and 800MB /);
    assert.ok(seconds >= 170 && seconds < 190, `${seconds} s`);
  });

  it('has a shortfall if it gets no answer', () =>
    assert.match(shortfallIn(undefined)?.why ?? '', /has not confirmed/));

  it('has a shortfall if PostgreSQL takes a missing file for archived', () => {
    const state = { backups: [], gap: '000000010000000000000007' } as unknown as BackupState;
    assert.match(shortfallIn({ requests: [], state })?.why ?? '', /lacks the WAL file 0+10+7$/);
  });
});

it('a restore waits for the backlog unless the archive is known to have its target', () => {
  const ranges = [{ from: '2027-01-01T00:00:00.000Z', to: '2027-01-02T00:00:00.000Z' }];
  const state = { backups: [], ranges } as unknown as BackupState;
  const at = (time: string) => lacksWalFor({ kind: 'time', time: new Date(time) }, state);
  assert.deepEqual([at('2027-01-01T23:59:59Z'), at('2027-01-02T00:00:01Z')], [false, true]);
  assert.equal(lacksWalFor({ kind: 'end' }, state), true);
  assert.equal(lacksWalFor({ kind: 'point', name: 'before' }, state), true);
});
