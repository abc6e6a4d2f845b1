// Every step that writes data must sync it before the step that relies on it.
import assert from 'node:assert/strict';
import fs from 'node:fs/promises';
import { syncBuiltinESMExports } from 'node:module';
import os from 'node:os';
import { afterEach, beforeEach, describe, it, mock } from 'node:test';
import { ArchiveStatus } from '../../src/adapters/postgres/archive/archive-status.js';
import { WalSpool } from '../../src/adapters/postgres/archive/wal-spool.js';
import { copy } from '../../src/adapters/postgres/data/copy.js';
import { fetchWal } from '../../src/adapters/postgres/data/fetch-wal.js';
import { rewind } from '../../src/adapters/postgres/data/rewind.js';
import { unfinishedWork } from '../../src/adapters/postgres/data/state-files.js';
import { finishExchange } from '../../src/adapters/postgres/disk/exchange.js';
import { untilDropped } from '../../src/adapters/postgres/disk/places.js';
import * as files from '../../src/adapters/postgres/files.js';
import { keepingStandbySignal } from '../../src/adapters/postgres/promotion/standby-signal.js';
import { addSettings } from '../../src/adapters/postgres/settings/settings.js';
import { storeSeenRecord } from '../../src/adapters/postgres/replication/seen-record.js';
import type { PgBackRest } from '../../src/adapters/pgbackrest/pgbackrest.js';
import { keptCommitsFile } from '../../src/operations/recovery/own-wal.js';
import { MemberData } from '../../src/operations/restore/member-data.js';
import { commits } from '../fakes/own-wal.js';
import { DivergedDisk, segment } from '../fakes/diverged-disk.js';
import { pg01 } from '../fakes/member-disk.js';
import { mayReplace } from '../support/permits.js';
import { afterEachPowerCut } from '../support/write-cache.js';

export const needsRealTime = 'scripts stand in for the programs of PostgreSQL';

const never = new AbortController().signal;
const { PATH = '' } = process.env;
let disk: DivergedDisk;
beforeEach(() => {
  disk = new DivergedDisk();
  disk.program('sync', '');
  process.env['PATH'] = `${disk.at('bin')}:${PATH}`;
});
afterEach(() => {
  process.env['PATH'] = PATH;
  mock.restoreAll();
  syncBuiltinESMExports();
  disk.remove();
});

function cutting(work: () => Promise<unknown>, check: (hasEnded: boolean) => unknown): Promise<void> {
  const disks = ['state', 'fast', 'wal'].map((name) => disk.at(name));
  return afterEachPowerCut(disk.at(''), disks, work, check);
}

/** The kernel and the file system decide whether pgcm syncs the data, or leaves that to PostgreSQL's programs. */
function runOnExt4(kernel: string): void {
  const { statfs } = fs;
  mock.method(os, 'release', () => kernel);
  mock.method(fs, 'statfs', async (path: string) => Object.assign(await statfs(path), { type: 0xef53 }));
  syncBuiltinESMExports();
}

const ignore = (): void => undefined;
const copying = (discards: boolean) => (): Promise<void> =>
  copy(disk.options, pg01, ignore, never, mayReplace, discards).then(() => untilDropped(disk.options));

const repairs = [
  { name: 'a rewind', repair: () => rewind(disk.options, pg01, never, mayReplace), keepsData: false },
  { name: 'a copy', repair: copying(false), keepsData: true },
];
const discarding = { name: 'a copy with --discard-data', repair: copying(true), keepsData: false };

for (const [kernel, chosen] of Object.entries({ '6.1.0': [...repairs, discarding], '5.10.0': repairs }))
  describe(`on Linux ${kernel}`, () => {
    for (const { name, repair, keepsData } of chosen)
      it(`a power cut in ${name} leaves no half of the data in use, and loses no WAL or setting`, async () => {
        runOnExt4(kernel);
        const unarchived = segment(1, 1);
        disk.program('postgres', 'echo on');
        disk.put(`wal/${unarchived}`, 'unarchived');
        disk.put(`wal/archive_status/${unarchived}.ready`);
        disk.put('data/log/server.log', 'the fault');
        const spool = (await WalSpool.of(disk.options)) ?? assert.fail();
        await cutting(repair, async (hasEnded) => {
          await finishExchange(disk.options);
          const isUsable = (await unfinishedWork(disk.options)) === undefined;
          const found = isUsable ? disk.contentOf('data') : 'unusable';
          const allowed = hasEnded ? ['new'] : ['own', 'new', ...(keepsData ? [] : ['unusable'])];
          assert.ok(allowed.includes(found), `the data is ${found}`);
          if (found === 'new') assert.ok(disk.has('data/standby.signal'));

          assert.equal(
            disk.read(`${isUsable ? 'data' : 'state/configuration'}/postgresql.conf`),
            'work_mem = 5MB',
          );
          if (hasEnded) assert.equal(disk.read('data/log/server.log'), 'the fault');
          const waits = (await new ArchiveStatus(disk.at('data')).names('ready')).includes(unarchived);
          const wal = isUsable && waits ? disk.at(`data/pg_wal/${unarchived}`) : spool.path(unarchived);
          assert.equal(await fs.readFile(wal, 'utf8'), 'unarchived');
        });
      });
  });

it('a power cut in the swap of a restore leaves the old data whole, in use or kept', async () => {
  const restored = disk.at('data.pgcm-restore');
  disk.put('data.pgcm-restore/base/table', 'restored');
  disk.control(9, 'data.pgcm-restore');
  // The model is stricter than ext4, XFS and Btrfs, where the sync of a new folder also stores its name.
  await files.makeFolder(disk.at('state/places'));
  const restore = { id: 'a', record: { system: '7', timeline: 1, highest: 1 } };
  await cutting(
    () =>
      new MemberData(disk.options, {} as PgBackRest).swap(restore, restored, () => Promise.resolve(), never),
    async (hasEnded) => {
      await finishExchange(disk.options);
      const isSwapped = disk.read('data/base/table') === 'restored';
      assert.ok(isSwapped || !hasEnded);
      assert.equal(disk.contentOf(isSwapped ? 'data.pgcm-kept-a' : 'data'), 'own');
      assert.deepEqual(
        [await unfinishedWork(disk.options), disk.has('data/standby.signal')],
        [undefined, isSwapped],
      );
    },
  );
});

it('a power cut leaves only whole files of fetched WAL, without a gap', async () => {
  const names = [segment(1, 1), segment(1, 2)];
  disk.controlFile('data/global/pg_control', {
    'Bytes per WAL segment': '4096',
    'Latest checkpoint location': '0/1100',
    "Latest checkpoint's REDO location": '0/1100',
  });
  disk.successor({ primary: { timeline: 1, flushed: '0/3100', history: null }, parts: ['AA==', 'AA=='] });
  // The value of a binary COPY follows a header of 25 bytes.
  disk.program('psql', `case "$*" in *COPY*) printf %4121s ;; *) cat ${disk.at('answer')} ;; esac`);
  await cutting(
    () => fetchWal(disk.options, pg01, never),
    (hasEnded) => {
      const sizes = names.map((name) => disk.read(`wal/${name}`)?.length ?? 'none').join();
      assert.ok(['4096,4096', ...(hasEnded ? [] : ['4096,none', 'none,none'])].includes(sizes), sizes);
    },
  );
});

describe('a power cut leaves the old or the new content of a file, and after the call the new one', () => {
  const changes: Record<string, [name: string, after: RegExp, change: (path: string) => Promise<void>]> = {
    replaceDurably: ['file', /^longer$/, (path) => files.replaceDurably(path, 'longer')],
    overwriteDurably: ['file', /^new$/, (path) => files.overwriteDurably(path, 'new')],
    removeDurably: ['file', /^gone$/, (path) => files.removeDurably(path)],
    'a repetition after a kill': [
      'file',
      /^new$/,
      async (path) => {
        await files.replaceDurably(`${path}.next`, 'new');
        await fs.rename(`${path}.next`, path);
        await files.replaceDurably(path, 'new');
      },
    ],
    storeSeenRecord: [
      'highest',
      /^7 2 9/,
      () => storeSeenRecord(disk.at('data'), { system: '7', timeline: 2, counter: 9 }),
    ],
    'the note of kept commits': [
      'kept-commits.json',
      /"count":3/,
      () =>
        keptCommitsFile({ member: 'pg02', stateDirectory: disk.at('data') }).write({
          ...commits(3),
          isGivenUp: false,
        }),
    ],
    addSettings: ['postgresql.auto.conf', /^old.*a = 'b'/s, () => addSettings(disk.at('data'), { a: 'b' })],
    keepingStandbySignal: [
      'standby.signal',
      /^$/,
      (path) => fs.rm(path).then(() => keepingStandbySignal(disk.at('data'), () => Promise.resolve())),
    ],
  };
  for (const [title, [name, after, change]] of Object.entries(changes))
    it(title, async () => {
      disk.put(`data/${name}`, 'old');
      await cutting(
        () => change(disk.at(`data/${name}`)),
        (hasEnded) => {
          const found = disk.read(`data/${name}`) ?? 'gone';
          if (hasEnded || found !== 'old') assert.match(found, after);
        },
      );
    });
});
