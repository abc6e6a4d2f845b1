import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { walFileName } from '../../src/adapters/postgres/wal/timeline-history.js';
import { mayReplaceFollowerData } from '../../src/domain/permits/follower-data.js';
import {
  announceSuccessor,
  requireNoSuccessor,
  succeedIfSilent,
} from '../../src/operations/backup/successor.js';
import { SourceArchive } from '../../src/operations/follower/source-archive.js';
import type { RestoreRoute } from '../../src/operations/restore/route.js';
import { backupToFollow } from '../../src/operations/follower/data.js';
import { type HeartbeatFiles, signsIn } from '../../src/adapters/pgbackrest/heartbeats.js';

const SIZE = 2 ** 24;
const never = new AbortController().signal;
const segment = (timeline: number, number: number) =>
  walFileName(timeline, BigInt(number * SIZE), BigInt(SIZE));

/** Timeline 1 ends within segment 256. The time of a segment is its place in the list. */
function archiveWith(timeline: number, ...stored: string[]) {
  const list = (path: string) => {
    const entries = stored.map(
      (name, at) =>
        [path === 'wal' ? name.slice(0, 16) : `${name}-${'0'.repeat(40)}.zst`, new Date(at)] as const,
    );
    return Promise.resolve(new Map(entries.filter(([name]) => `wal/${name}`.startsWith(path))));
  };
  const route = { timeline, archives: ['wal'], switches: [{ timeline: 1, position: BigInt(256.5 * SIZE) }] };
  return new SourceArchive({ list }, route as unknown as RestoreRoute, SIZE);
}

describe('the WAL that a follower may replay', () => {
  const from = segment(1, 254);

  it('needs no earlier repository only if all from its position on is there', async () => {
    const isComplete = (at: number, ...stored: number[]) =>
      archiveWith(2, ...stored.map((one) => segment(2, one))).isCompleteFrom(BigInt(at * SIZE), never);
    for (const at of [258, 258.5, 260]) assert.equal(await isComplete(at, 258, 259), true);
    assert.equal(await isComplete(257.5, 258, 259), false);
    assert.equal(await isComplete(258, 258, 260), false);
    assert.equal(await isComplete(258), false);
  });

  it("changes to the new timeline at a failover, and never has the old primary's later segments", async () => {
    const old = [segment(1, 255), segment(1, 256), segment(1, 257)];
    assert.equal(await archiveWith(2, ...old).endOfRun(from, Infinity, never), segment(1, 255));
    assert.equal(
      await archiveWith(2, ...old, segment(2, 256)).endOfRun(from, Infinity, never),
      segment(2, 256),
    );
  });

  it('ends at the delay, and at a gap, which the end of the archive is not', async () => {
    const archive = archiveWith(2, segment(1, 255), segment(2, 256), segment(2, 258));
    assert.equal(await archive.endOfRun(from, 0, never), segment(1, 255));
    assert.equal(await archive.endOfRun(from, Infinity, never), segment(2, 256));
    assert.equal(await archive.isGap(segment(2, 257), never), true);
    assert.equal(await archive.isGap(segment(2, 259), never), false);
  });

  it('is given up without asking only after a failover, and only while the archive has it', () => {
    const mayReplace = (timeline: number, released: string, isArchived = true) => {
      const droppedBy = archiveWith(timeline).whatDropped(released);
      return droppedBy && mayReplaceFollowerData({ isComplete: true, droppedBy, isArchived }) !== undefined;
    };
    assert.equal(mayReplace(17, segment(1, 255)), undefined);
    assert.equal(mayReplace(2, segment(1, 256)), true);
    assert.equal(mayReplace(2, segment(1, 256), false), false);
    assert.equal(mayReplace(17, segment(1, 256)), false);
    assert.equal(mayReplace(17, segment(2, 300)), false);
  });
});

it('a takeover stops the backups of the old cluster, but not those of the new one, even after its upgrade', async () => {
  let text = 'damaged';
  const files = {
    readText: () => Promise.resolve(text),
    writeText: (_: string, now: string) => Promise.resolve(void (text = now)),
  };
  const old = { system: '1', timeline: 3 };
  await requireNoSuccessor(files, old, never);
  await announceSuccessor(files, { member: 'far1', system: '1', timeline: 18 }, never);
  await assert.rejects(requireNoSuccessor(files, old, never), /far1 replaced this cluster/);
  await requireNoSuccessor(files, { system: '1', timeline: 18 }, never);
  await requireNoSuccessor(files, { system: '2', timeline: 1 }, never);
});

it("a backup with bad pages is never restored over a follower's files", () => {
  const good = { endedAt: '2030-01-01' };
  const bad = { endedAt: '2030-01-02', hasBadPages: true };
  assert.equal(backupToFollow([good, bad], Infinity, true), good);
  assert.equal(backupToFollow([bad], Infinity, true), undefined);
  assert.equal(backupToFollow([good, bad], Infinity, false), bad);
});

it('a restore does not stop the backups of a cluster that has returned meanwhile', async () => {
  const stored = new Map([['pgcm-heartbeat-a', '1']]);
  const files = {
    inventory: () => Promise.resolve({}),
    list: () => Promise.resolve(stored),
    readText: (name: string) => Promise.resolve(stored.get(name)),
    writeText: (name: string, text: string) => Promise.resolve(void stored.set(name, text)),
  } as unknown as HeartbeatFiles;
  const successor = { member: 'new1', system: '1', timeline: 18 };
  const before = await signsIn(files, never);
  stored.set('pgcm-heartbeat-a', '2');
  const { hasReturned, note } = await succeedIfSilent(files, successor, before, never);
  assert.ok(hasReturned);
  assert.match(note ?? '', /^Backups are off.*has returned/);
  await requireNoSuccessor(files, { system: '1', timeline: 3 }, never);
  assert.deepEqual(await succeedIfSilent(files, successor, await signsIn(files, never), never), {
    hasReturned: false,
  });
  await assert.rejects(
    requireNoSuccessor(files, { system: '1', timeline: 3 }, never),
    /new1 replaced this cluster/,
  );
});
