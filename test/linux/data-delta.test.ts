import assert from 'node:assert/strict';
import { afterEach, beforeEach, it } from 'node:test';
import { copy } from '../../src/adapters/postgres/data/copy.js';
import { markUnfinished } from '../../src/adapters/postgres/data/state-files.js';
import { placeFor } from '../../src/adapters/postgres/disk/places.js';
import type { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { MemberData, type OldData } from '../../src/operations/restore/member-data.js';
import { MemberDisk, pg01 } from '../fakes/member-disk.js';
import { mayReplace } from '../support/permits.js';

export const needsRealTime = 'scripts stand in for the programs of PostgreSQL';

const never = new AbortController().signal;
let disk: MemberDisk;
beforeEach(() => void (disk = new MemberDisk()));
afterEach(() => disk.remove());

const { PATH } = process.env;
/** For each restore: whether it was a delta, and which old tables it found. */
let restores: boolean[][];
let hasBadPages: boolean;
beforeEach(() => {
  [restores, hasBadPages] = [[], false];
  disk.program('bwrap', '');
  process.env['PATH'] = `${disk.at('bin')}:${PATH}`;
});

const DELTA = [true, true, true];
const BESIDE = [false, false, false];

/** Its backup ends at position 5, and each restore fails. */
const tool = {
  inventory: () => ({
    database: { system: '7' },
    backups: [{ timeline: 1, end: 5n, size: 1, hasBadPages }],
    archive: { last: '' },
    archives: [],
  }),
  list: () => new Map(),
  tablespaces: () => [{ part: 'pg_tblspc/9', location: disk.at('fast'), size: 1 }],
  restore(_label: string, { isDelta }: { isDelta: boolean }): never {
    restores.push([isDelta, disk.has('data.pgcm-new/base/table'), disk.has('fast/pgcm-1/PG_15_1/table')]);
    throw new Error('interrupted');
  },
} as unknown as PgBackRest;

const fill = (old?: OldData): Promise<boolean> =>
  new MemberData(disk.options, tool).fill(pg01, () => undefined, never, mayReplace, old);
const fails = (old?: OldData): Promise<void> => assert.rejects(fill(old), /interrupted/);

it('an interrupted delta restore goes on with its tables, and without what its replay has left', async () => {
  await fails(4n);
  const left = ['data.pgcm-new/postmaster.pid', 'fast/pgcm-2/segment'];
  await placeFor(disk.options, disk.at('data.pgcm-new'), 'pg_wal', disk.at('fast'));
  for (const path of left) disk.put(path);
  for (const old of ['unusable', 'discard', 'keep'] as const) await fails(old);
  assert.deepEqual(restores, [DELTA, DELTA, DELTA, DELTA]);
  assert.ok(!left.some((path) => disk.has(path)) && !disk.has('state/places/data.pgcm-new/pg_wal'));
  assert.ok(await new MemberData(disk.options, tool).hasDelta());
});

it('a copy of the primary does not mix with those tables', async () => {
  await fails('discard');
  await copy(disk.options, pg01, () => undefined, never, mayReplace);
  assert.deepEqual([restores, disk.has('data/base/table'), disk.has('fast/pgcm-1')], [[DELTA], false, false]);
});

it('data is overwritten only on evidence', async () => {
  assert.equal(await fill(5n), false);
  await fails();
  await fails('unusable');
  disk.program('read', 'echo "FEHLER:  XX001: Fehler" >&2');
  await fails('discard');
  assert.ok(disk.hasTables);
  await markUnfinished(disk.options, 'rewind');
  await fails('unusable');
  assert.deepEqual(restores, [BESIDE, BESIDE, BESIDE, DELTA]);
});

it('a backup with a bad page replaces no data', async () => {
  hasBadPages = true;
  for (const old of [4n, 'discard', 'keep'] as const) assert.equal(await fill(old), false);
  assert.ok(disk.hasTables);
});

it('the data of another cluster is not overwritten', async () => {
  disk.control(1, 'data', '8');
  await assert.rejects(fill(4n), /another cluster/);
  assert.ok(disk.hasTables);
});

it('half a copy is no delta restore', async () => {
  disk.remove('data');
  for (const name of ['PG_VERSION', 'base/table']) disk.put(`data.pgcm-new/${name}`);
  await markUnfinished(disk.options, 'copy');
  assert.equal(await fill('unusable'), false);
});
