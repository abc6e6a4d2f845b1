import assert from 'node:assert/strict';
import { createHash } from 'node:crypto';
import { copyFile } from 'node:fs/promises';
import { join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { inspect } from 'node:util';
import { LocalWal } from '../../src/adapters/postgres/wal/local-wal.js';
import { isSound, mayHideCommits, readWal } from '../../src/adapters/postgres/wal/wal-reader.js';
import { isComplete } from '../../src/adapters/postgres/wal/wal-segment.js';
import { hasEndedEarly } from '../../src/operations/restore/last-segment.js';
import { seededShare } from '../support/share.js';
import {
  dump,
  EARLIER,
  floor,
  makeSample,
  nameAt,
  overwrite,
  PAGE,
  SECTOR,
  SEGMENT,
  walOf,
  type WalSample,
} from './wal-sample.js';

const never = new AbortController().signal;

const noise = (at: number, outputLength: number): Buffer =>
  createHash('shake256', { outputLength }).update(String(at)).digest();

function flip(bytes: Buffer, bit: number): Buffer {
  bytes.writeUInt8(bytes.readUInt8(bit >> 3) ^ (1 << (bit % 8)), bit >> 3);
  return bytes;
}

/** Spoils and cuts real WAL, and asks the reader and its users. @param parts odd, so that a share has every part of a page */
export function sweepSectors(parts: number): void {
  describe('real WAL with one bad sector, or cut off', () => {
    let sample: WalSample;
    before(async () => (sample = await makeSample()));
    after(() => sample.remove());

    const zeros = (from: number, to: number): Buffer => Buffer.alloc(to - from);
    const oldWal = (from: number, to: number): Buffer => sample.bytes(from - EARLIER, to - EARLIER);
    const read = (from: number, written = 0) =>
      readWal(walOf(sample.data), BigInt(from), { written: BigInt(written) });
    const allowsPromotion = (fork: number, received: number): Promise<boolean> =>
      new LocalWal(sample.data, SEGMENT).isCutAt(
        { timeline: 1, position: BigInt(fork) },
        BigInt(received),
        never,
      );

    /** The multiples of `unit` after the first page, without the padding that follows the switch. */
    function places(unit: number): readonly number[] {
      const { start, end } = sample.records.find(({ isSwitch }) => isSwitch) ?? assert.fail();
      const first = floor(sample.from, PAGE) + PAGE;
      const all = Array.from({ length: Math.ceil((sample.to - first) / unit) }, (_, i) => first + i * unit);
      return all.filter((at) => at <= start || at >= end);
    }

    async function whileReplaced(at: number, bytes: Buffer, check: () => Promise<unknown>): Promise<void> {
      overwrite(sample.data, at, bytes);
      await check().finally(() => overwrite(sample.data, at, sample.bytes(at, at + bytes.length)));
    }

    const whileCut = (at: number, rest: typeof zeros, check: () => Promise<unknown>): Promise<void> =>
      whileReplaced(at, rest(at, floor(sample.to, PAGE) + 2 * PAGE), check);

    /** A switch is complete without its padding. */
    const recordsBefore = (at: number) =>
      sample.records.filter(({ start, end, isSwitch }) => (isSwitch ? start + 24 : end) <= at);

    /** The WAL was flushed up to `written`, and the sector at `at` has changed since. */
    async function checkDamage(at: number, written: number): Promise<number> {
      const [blind, knowing] = [await read(sample.from), await read(sample.from, written)];
      const end = Number(blind.end);
      const facts = inspect({ at, written, blind, knowing });
      assert.equal(knowing.end, blind.end, facts);
      assert.equal(end, sample.records.find(({ start }) => start === Number(blind.lastRecord))?.end, facts);
      assert.ok(end >= (recordsBefore(at).at(-1)?.end ?? 0), facts);
      const lost = recordsBefore(written).filter(({ start }) => start >= end);
      if (lost.length === 0) return end;
      assert.equal(knowing.why, 'damage', facts);
      assert.equal(await allowsPromotion(end, written), false, facts);
      if (lost.some(({ start, isCommit }) => isCommit && start >= at + SECTOR))
        assert.ok(mayHideCommits(blind) && mayHideCommits(await read(end)), facts);
      return end;
    }

    /** As if the segment with this sector were the last of an archive, and a replay had ended at `end`. */
    async function checkArchive(at: number, end: number): Promise<void> {
      const { data } = sample;
      const [segment, begin] = [nameAt(at), floor(at, SEGMENT)];
      const path = join(data, 'pg_wal', segment);
      const last = recordsBefore(begin + SEGMENT).at(-1)?.end ?? 0;
      // Damage to the record that leaves the segment costs this restore nothing.
      if (begin + SEGMENT > sample.to || end === last) return;
      const tool = { fetch: (_name: string, to: string) => copyFile(path, to) };
      const replay = { segment, segmentSize: SEGMENT, reached: BigInt(Math.min(end, last)) };
      assert.equal(await hasEndedEarly(tool, { folder: data, data }, replay, never), end < last, `at ${at}`);
      if (end >= begin)
        assert.equal(await isComplete({ path, name: segment, segmentSize: SEGMENT }), end > last, `at ${at}`);
    }

    it('is clean while it is sound', async () => {
      for (const from of seededShare(
        sample.records.flatMap(({ start, end }) => (start % PAGE < 1_000 ? [start, end] : [])),
        parts,
      )) {
        const { end, why } = await read(from);
        assert.deepEqual([Number(end), why], [sample.to, 'clean'], `from ${from}`);
      }
      for (const at of [sample.from, sample.from + SEGMENT]) await checkArchive(at, sample.to);
    });

    it('can be read record by record', async () => {
      for (const { start, end } of seededShare(sample.records, parts))
        assert.equal(
          (await readWal(walOf(sample.data), BigInt(start), { until: BigInt(start + 1) })).end,
          BigInt(end),
        );
    });

    const spoilers: Record<string, typeof zeros> = {
      zeros,
      garbage: (from, to) => noise(from, to - from),
      'old WAL': oldWal,
      'a flipped bit': (from, to) =>
        flip(sample.bytes(from, to), noise(from, 2).readUInt16LE() % (8 * SECTOR)),
    };
    for (const [name, spoil] of Object.entries(spoilers))
      it(`is never sound if a sector with ${name} loses a commit`, async () => {
        // A sector that begins with the length of a record is the hardest, so every share has some.
        const starts = new Set(sample.records.map(({ start }) => start));
        const hardest = places(SECTOR)
          .filter((at) => starts.has(at))
          .slice(0, 2);
        for (const at of new Set([...hardest, ...seededShare(places(SECTOR), parts)]))
          await whileReplaced(at, spoil(at, at + SECTOR), async () => {
            const end = await checkDamage(at, sample.to);
            assert.equal(
              end,
              sample.records[dump(sample.data, sample.from).length - 1]?.end,
              `pg_waldump, at ${at}`,
            );
            await checkArchive(at, end);
            // On the last page, no later header can expose a wrong length.
            const cut = floor(at, PAGE) + PAGE;
            if (cut < sample.to) await whileCut(cut, oldWal, () => checkDamage(at, cut));
          });
      });

    it('is never sound with a flipped bit in the length of the last complete record', async () => {
      const bits = places(PAGE).flatMap((cut) => Array.from({ length: 32 }, (_, bit) => ({ cut, bit })));
      for (const { cut, bit } of seededShare(bits, parts)) {
        const { start } = recordsBefore(cut).at(-1) ?? assert.fail();
        await whileCut(cut, zeros, () =>
          whileReplaced(start, flip(sample.bytes(start, start + 4), bit), async () =>
            assert.ok((await checkDamage(start, cut)) <= start),
          ),
        );
      }
    });

    for (const [name, rest] of Object.entries({ zeros, 'old WAL': oldWal })) {
      it(`is sound if it ends with a page or a record, followed by ${name}`, async () => {
        for (const cut of [
          ...seededShare(places(PAGE), Math.ceil(parts / 20)),
          ...seededShare(
            sample.records.map(({ end }) => end),
            parts,
          ),
        ])
          await whileCut(cut, rest, async () => {
            const end = recordsBefore(cut).at(-1)?.end ?? 0;
            for (const from of [sample.from, end]) {
              const [blind, knowing] = [await read(from), await read(from, cut)];
              const facts = inspect({ from, cut, blind, knowing });
              assert.deepEqual([Number(blind.end), isSound(blind)], [end, true], facts);
              assert.deepEqual([Number(knowing.end), knowing.why], [end, end < cut ? 'cut' : 'clean'], facts);
            }
            if (end < cut) assert.ok(await allowsPromotion(end, cut), `at ${cut}`);
          });
      });

      it(`hides no commit if a power cut tears a write at a sector, followed by ${name}`, async () => {
        for (const cut of seededShare(places(SECTOR), parts))
          await whileCut(cut, rest, async () => {
            const ending = await read(sample.from);
            assert.ok(!mayHideCommits(ending), inspect({ cut, ending }));
          });
      });
    }
  });
}
