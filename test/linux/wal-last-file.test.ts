// The last files of a timeline have commits that may exist nowhere else.
import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { afterEach, beforeEach, it } from 'node:test';
import { saveLeftWal } from '../../src/adapters/postgres/archive/left-wal.js';
import { WalSpool } from '../../src/adapters/postgres/archive/wal-spool.js';
import { parseControlData } from '../../src/adapters/postgres/data/control-file.js';
import { trimCutFork } from '../../src/adapters/postgres/wal/cut-fork.js';
import {
  IN_PAGE,
  IN_RECORD,
  PAGE,
  PAGE_FLAG,
  SEGMENT_HEADER,
} from '../../src/adapters/postgres/wal/wal-format.js';
import { DivergedDisk, segment } from '../fakes/diverged-disk.js';
import { afterEachPowerCut } from '../support/write-cache.js';

export const needsRealTime = 'scripts stand in for the programs of PostgreSQL';

let disk: DivergedDisk;
beforeEach(() => {
  disk = new DivergedDisk();
  disk.remove(`wal/archive_status/${segment(1, 0)}.done`);
});
afterEach(() => disk.remove());

/** Writes a segment of one page, on which a record of this length begins. */
function putSegment(number: number, length = 0): Buffer {
  const page = Buffer.alloc(PAGE);
  page.writeUInt16LE(0xd110, IN_PAGE.magic);
  page.writeUInt16LE(PAGE_FLAG.beginsSegment, IN_PAGE.flags);
  page.writeUInt32LE(1, IN_PAGE.timeline);
  page.writeUInt32LE(number * PAGE, IN_PAGE.address);
  for (const field of [IN_PAGE.segmentSize, IN_PAGE.pageSize]) page.writeUInt32LE(PAGE, field);
  page.writeUInt32LE(length, SEGMENT_HEADER + IN_RECORD.length);
  page.writeUInt32LE(number * PAGE - 100, SEGMENT_HEADER + IN_RECORD.previous);
  disk.put(`wal/${segment(1, number)}`, page);
  return page;
}

function checkpointAt(position: string): void {
  disk.controlFile('data/global/pg_control', {
    'Bytes per WAL segment': String(PAGE),
    'Latest checkpoint location': position,
  });
}

it('the file with the last checkpoint is saved for the archive, even if a power cut has taken every status', async () => {
  disk.program('postgres', 'echo on');
  checkpointAt('0/4100');
  for (const number of [1, 2, 3]) putSegment(number);
  await saveLeftWal(disk.options, new AbortController().signal);
  assert.deepEqual(await (await WalSpool.of(disk.options))?.names(), [segment(1, 2)]);
});

for (const [name, checkpoint, isErased] of [
  ['is erased durably, and nothing before it', '0/1000', true],
  ['stays if the data has gone beyond the fork', '0/4100', false],
] as const)
  it(`half a record at a fork ${name}`, async () => {
    checkpointAt(checkpoint);
    const before = putSegment(1, 2 * PAGE);
    disk.put('wal/00000002.history', '1\t0/2028\tx\n');
    const control = parseControlData(disk.read('data/global/pg_control') ?? '', '');
    const expected = isErased ? before.fill(0, SEGMENT_HEADER) : before;
    await afterEachPowerCut(
      disk.at(''),
      [],
      () => trimCutFork(disk.at('data'), control),
      (hasEnded) => {
        assert.ok(disk.has(`wal/${segment(1, 0)}`));
        if (hasEnded) assert.ok(readFileSync(disk.at(`wal/${segment(1, 1)}`)).equals(expected));
      },
    );
  });
