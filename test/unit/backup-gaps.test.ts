import assert from 'node:assert/strict';
import { describe, it } from 'node:test';
import { GapWatch, type Coverage } from '../../src/operations/backup/gaps.js';
import type { Contents } from '../../src/adapters/pgbackrest/contents.js';
import { formatPosition } from '../../src/domain/replication/wal-position.js';
import { historyName, walFileName } from '../../src/adapters/postgres/wal/timeline-history.js';

const SIZE = 2 ** 24;
const inside = (segment: number): bigint => BigInt(segment * SIZE + 100);
const nameOf = (timeline: number, segment: number): string =>
  walFileName(timeline, inside(segment), BigInt(SIZE));
const fork = (timeline: number, segment: number, why = 'no recovery target specified'): string =>
  `${timeline}\t${formatPosition(inside(segment))}\t${why}\n`;
const timesOf = ({ ranges }: Coverage) => ranges?.map(({ from, to }) => [Date.parse(from), Date.parse(to)]);

/** A repository in memory. Unless a test says otherwise, the segment N is written and stored at the time N. */
class Archive {
  readonly folders = new Map<string, Map<string, Date>>();
  readonly histories = new Map<string, string>();
  readonly commits = new Map<string, number>();
  readonly backups: Contents['backups'][number][] = [];
  readonly archives = ['15-1'];
  /** The files that the primary has. */
  readonly local = new Set<string>();
  isFull = false;
  listings = 0;
  now = 0;

  store(name: string, time: number, ending = `-${'a'.repeat(40)}.zst`): void {
    const add = (folder: string, entry: string) =>
      this.folders.set(
        folder,
        (this.folders.get(folder) ?? new Map<string, Date>()).set(entry, new Date(time)),
      );
    const root = this.archives.at(-1) ?? '';
    add(root, name.slice(0, 16));
    if (name.length === 24) add(`${root}/${name.slice(0, 16)}`, name + ending);
  }

  wal(timeline: number, first: number, last: number, later = 0): this {
    for (let one = first; one <= last; one += 1) {
      this.store(nameOf(timeline, one), one + later);
      this.commits.set(nameOf(timeline, one), one + later + 1);
    }
    return this;
  }

  lose(timeline: number, segment: number): void {
    const name = nameOf(timeline, segment);
    assert.ok(this.folders.get(`15-1/${name.slice(0, 16)}`)?.delete(`${name}-${'a'.repeat(40)}.zst`));
  }

  history(timeline: number, text: string, time: number): this {
    this.histories.set(historyName(timeline), text);
    this.store(historyName(timeline), time);
    return this;
  }

  backup(timeline: number, segment: number): this {
    const [time, begin] = [new Date(segment).toISOString(), inside(segment)];
    const backup = {
      label: `B${segment}`,
      isFull: true,
      startedAt: time,
      endedAt: time,
      size: 1,
      storedSize: 1,
    };
    this.backups.push({ ...backup, timeline, begin, end: begin + 1n });
    return this;
  }

  watch(timeline: number) {
    const tool = {
      list: (folder: string) => {
        this.listings += 1;
        return Promise.resolve(this.folders.get(folder) ?? new Map<string, Date>());
      },
      history: (_: string, name: string) => Promise.resolve(this.histories.get(name)),
    };
    const push = (name: string) => {
      if (this.isFull) return Promise.reject(new Error('no space'));
      if (this.local.has(name)) this.store(name, 9_999);
      return Promise.resolve(this.local.has(name));
    };
    const lastCommit = (name: string) => Promise.resolve(this.commits.get(name));
    const history = this.histories.get(historyName(timeline)) ?? '';
    const watch = new GapWatch(
      tool,
      { timeline, history, segmentSize: SIZE, push, lastCommit },
      () => this.now,
    );
    return {
      look: (waiting: number, isBehind = false) =>
        watch.look(this, inside(waiting), new AbortController().signal, isBehind),
      distrust: () => watch.distrust(),
    };
  }
}

describe('a gap in the archive', () => {
  it('is open until a backup follows it, and stays in the ranges', async () => {
    const archive = new Archive().wal(1, 1, 300).backup(1, 2);
    const { look } = archive.watch(1);
    assert.equal((await look(301)).gap, undefined);
    archive.lose(1, 256);
    assert.equal((await look(301)).gap, nameOf(1, 256));
    archive.backup(1, 290);
    const found = await look(301);
    assert.deepEqual([found.gap, timesOf(found)?.join(' ')], [undefined, '2,255 290,300']);
  });

  it('is found at the very end, in a backup, and behind a partial or unfinished file', async () => {
    const archive = new Archive().wal(1, 1, 5).backup(1, 2);
    archive.store(nameOf(1, 6), 6, `.partial-${'a'.repeat(40)}.zst`);
    archive.store(nameOf(1, 6), 6, `-${'a'.repeat(40)}.zst.pgbackrest.tmp`);
    assert.equal((await archive.watch(1).look(7)).gap, nameOf(1, 6));
    archive.lose(1, 2);
    const { gap, ranges, newest } = await archive.watch(1).look(6);
    assert.deepEqual([gap, ranges, newest], [nameOf(1, 2), [], undefined]);
  });

  it('is not seen in segments that arrive out of order, or that have expired', async () => {
    const found = await new Archive().wal(1, 1, 1).wal(1, 4, 6).wal(1, 8, 9).backup(1, 4).watch(1).look(7);
    assert.deepEqual([found.gap, timesOf(found)], [undefined, [[4, 6]]]);
  });

  it('is not seen after promotions, nor after the way back from an upgrade', async () => {
    const archive = new Archive().wal(1, 1, 6).backup(1, 2).history(2, fork(1, 5), 5);
    archive.archives.push('15-3');
    archive.history(4, fork(1, 5) + fork(2, 5), 5);
    for (const last of [4, 9]) {
      const found = await archive
        .wal(4, 5, last)
        .watch(4)
        .look(last + 1);
      assert.deepEqual([found.gap, found.isSettled, found.ranges?.length], [undefined, true, 1]);
    }
  });

  it('is left to a former primary only while that makes progress', async () => {
    const archive = new Archive().wal(1, 1, 3).backup(1, 2).history(2, fork(1, 7), 7).wal(2, 7, 8);
    const { look } = archive.watch(2);
    for (const last of [3, 4, 5]) {
      archive.wal(1, last, last);
      const { gap, isSettled } = await look(9);
      assert.deepEqual([gap, isSettled], [undefined, false]);
      archive.now += 31_000;
    }
    assert.equal((await look(9)).gap, nameOf(1, 6));
  });

  it('is filled from the primary across timelines, once the repository has room', async () => {
    const archive = new Archive().wal(1, 1, 3).backup(1, 2).wal(2, 6, 6).wal(2, 8, 8);
    archive.histories.set(historyName(2), fork(1, 5));
    for (const name of [historyName(2), nameOf(1, 4), nameOf(2, 5), nameOf(2, 7)]) archive.local.add(name);
    const { look } = archive.watch(2);
    archive.isFull = true;
    const { gap, problem } = await look(9);
    assert.deepEqual([gap, problem], [historyName(2), 'no space']);
    archive.isFull = false;
    const found = await look(9);
    assert.deepEqual([found.gap, timesOf(found)], [undefined, [[2, 8]]]);
  });

  it('ends a range at the last commit, however late that was archived', async () => {
    const archive = new Archive().wal(1, 1, 4).backup(1, 2);
    archive.store(nameOf(1, 5), 9_999);
    assert.deepEqual(timesOf(await archive.watch(1).look(9)), [[2, 4]]);
    assert.deepEqual(timesOf(await archive.watch(1).look(6, true)), [[2, 4]]);
  });

  it('in a line that a restore has left shows in the ranges, and matters again after an undo', async () => {
    const archive = new Archive().wal(1, 1, 20).backup(1, 2);
    archive.history(5, fork(1, 4, 'before 2030-01-01'), 30).wal(5, 4, 9, 30);
    archive.history(6, fork(1, 21), 50).wal(6, 21, 25, 30);
    const undone = await archive.watch(6).look(26);
    assert.deepEqual([undone.isSettled, timesOf(undone)?.join(' ')], [true, '2,20 30,39 50,55']);
    archive.lose(1, 10);
    const restored = await archive.watch(5).look(10);
    assert.deepEqual([restored.isSettled, timesOf(restored)?.join(' ')], [true, '2,9 30,39']);
    assert.equal(timesOf(await archive.watch(6).look(26))?.join(' '), '2,9 30,39');
  });

  it('is found among 100,000 segments with a few listings for each look', async () => {
    const archive = new Archive().wal(1, 1, 100_000).backup(1, 2).backup(1, 90_000);
    const { look, distrust } = archive.watch(1);
    for (let i = 0; i < 7; i += 1) {
      const { gap, ranges } = await look(100_001);
      assert.deepEqual([gap, ranges?.length], [undefined, i < 6 ? undefined : 1]);
    }
    archive.lose(1, 500);
    archive.listings = 0;
    for (let i = 0; i < 49; i += 1) await look(100_001);
    assert.equal((await look(100_001)).ranges?.length, 2);
    assert.ok(archive.listings < 50 * 20, String(archive.listings));
    archive.lose(1, 95_000);
    distrust();
    assert.equal((await look(100_001)).gap, nameOf(1, 95_000));
  });
});
