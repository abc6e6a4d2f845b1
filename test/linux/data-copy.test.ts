import assert from 'node:assert/strict';
import { readdirSync, readFileSync } from 'node:fs';
import { afterEach, beforeEach, it } from 'node:test';
import { untilDropped } from '../../src/adapters/postgres/disk/places.js';
import { copy } from '../../src/adapters/postgres/data/copy.js';
import { create } from '../../src/adapters/postgres/data/create.js';
import { markUnfinished, unfinishedWork } from '../../src/adapters/postgres/data/state-files.js';
import { FailedCopy } from '../../src/domain/replication/failed-copy.js';
import { NoRoom } from '../../src/domain/server.js';
import { MemberDisk, pg01 } from '../fakes/member-disk.js';
import { mayReplace } from '../support/permits.js';

export const needsRealTime = 'scripts stand in for the programs of PostgreSQL';

const never = new AbortController().signal;
let disk: MemberDisk;
beforeEach(() => void (disk = new MemberDisk()));
afterEach(() => untilDropped(disk.options).then(() => disk.remove()));

const BAD_PAGE = `echo 'WARNING:  checksum verification failed in file "./base/5/9", block 3: calculated 1 but expected 2
pg_basebackup: error: checksum error occurred' >&2; exit 1`;
const FULL = 'echo "error: could not write: No space left on device" >&2; exit 1';
const TOO_LARGE = 'echo "0/1099511627776 kB (0%)" >&2; exec sleep 20';

const run = (discards?: boolean, reasons: string[] = []): Promise<void> =>
  copy(
    disk.options,
    pg01,
    () => undefined,
    never,
    mayReplace,
    discards,
    (why) => reasons.push(why),
  );

it('a complete copy replaces the tables and what a killed one has left, and keeps the files of the site', async () => {
  disk.put('data.pgcm-new/half');
  await run();
  await untilDropped(disk.options);
  assert.deepEqual([readdirSync(disk.at('data/base')), readdirSync(disk.at('fast'))], [['new'], ['dump']]);
  assert.match(readFileSync(disk.at('data/postgresql.conf'), 'utf8'), /work_mem/);
  assert.deepEqual(
    ['data/standby.signal', 'data/half', 'data.pgcm-old', 'state/unfinished'].filter((path) =>
      disk.has(path),
    ),
    ['data/standby.signal'],
  );
});

for (const discards of [undefined, true])
  it(`a bad page is named, and the old data stays${discards ? ' despite --discard-data' : ''}`, async () => {
    disk.program(discards ? 'read' : 'pg_basebackup', BAD_PAGE);
    await assert.rejects(run(discards), /base\/5\/9", block 3. See "A bad page"/);
    assert.deepEqual(
      [disk.hasTables, disk.has('data.pgcm-new'), await unfinishedWork(disk.options)],
      [true, false, undefined],
    );
  });

for (const mark of [undefined, 'refused rewind'] as const)
  it(`intact data is not deleted for room (${mark ?? 'no mark'})`, async () => {
    if (mark) await markUnfinished(disk.options, mark);
    for (const script of [FULL, TOO_LARGE]) {
      disk.program('pg_basebackup', script);
      await assert.rejects(run(), NoRoom);
      assert.ok(disk.hasTables);
    }
  });

for (const discards of [false, true])
  it(`${discards ? 'discarded' : 'spoilt'} data makes room once, with a reason`, async () => {
    const reasons: string[] = [];
    if (!discards) await markUnfinished(disk.options, 'rewind');
    disk.program('pg_basebackup', FULL);
    await assert.rejects(run(discards, reasons), { code: discards ? 'refused' : 'unavailable' });
    await assert.rejects(run(discards, reasons), NoRoom);
    assert.deepEqual(
      [disk.has('data/base'), readdirSync(disk.at('fast')), reasons.length],
      [false, ['dump'], 1],
    );
  });

it('the tablespaces of a lost data directory go only with --discard-data', async () => {
  disk.put(
    'state/disks.json',
    JSON.stringify({
      version: '15',
      isOwed: false,
      parts: [{ part: 'pg_tblspc/9', folder: disk.at('fast'), mount: '/' }],
    }),
  );
  disk.remove('data');
  disk.program('pg_basebackup', 'exit 1');
  for (const discards of [false, true]) {
    await assert.rejects(run(discards), FailedCopy);
    assert.deepEqual(readdirSync(disk.at('fast')), discards ? ['dump'] : ['PG_15_1', 'dump']);
  }
});

it('neither a copy nor a new cluster replaces the data of another cluster', async () => {
  disk.primary({ systemIdentifier: '8' });
  await assert.rejects(run(true), /another cluster/);
  await assert.rejects(create(disk.options, never), /is not empty/);
  assert.ok(disk.hasTables);
});

it('the configuration is saved from intact data, but not from half rewound data', async () => {
  disk.program('pg_basebackup', 'exit 1');
  for (const mark of ['rewind', 'refused rewind'] as const) {
    await markUnfinished(disk.options, mark);
    await assert.rejects(run());
    assert.equal(disk.has('state/configuration/postgresql.conf'), mark !== 'rewind');
  }
});

it('WAL that the archive lacks outlives the old data', async () => {
  const segment = '000000010000000000000001';
  disk.program('postgres', 'echo on');
  for (const name of [segment, `archive_status/${segment}.ready`]) disk.put(`data/pg_wal/${name}`, 'WAL');
  await run();
  assert.ok(readdirSync(disk.at('state/wal-spool'), { recursive: true }).join().includes(segment));
});
