import assert from 'node:assert/strict';
import fs, {
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { dirname, join } from 'node:path';
import { after, afterEach, beforeEach, describe, it, mock } from 'node:test';
import { exchangeData, finishExchange, wantedLayout } from '../../src/adapters/postgres/disk/exchange.js';
import { allLimits } from '../../src/adapters/postgres/disk/limits.js';
import { returnLogs, shelterLogs } from '../../src/adapters/postgres/disk/own-logs.js';
import { whyNoRewind } from '../../src/adapters/postgres/disk/rewind-guard.js';
import { disksOf } from '../../src/adapters/postgres/disk/sync.js';
import { startSync } from '../../src/adapters/postgres/process/start-sync.js';
import { dropData, dropRetired, placeFor } from '../../src/adapters/postgres/disk/places.js';
import { FOR_RUNNING_MEMBER, Room } from '../../src/adapters/postgres/disk/room.js';
import { sideFolder } from '../../src/adapters/postgres/disk/side-folders.js';
import { unfinishedWork } from '../../src/adapters/postgres/data/state-files.js';
import { untilAborted } from '../../src/util/time/deadline.js';
import { moveTree, removeOwnFolder, removeTree } from '../../src/util/files/folders.js';
import { RootShell } from './root-shell.js';
import { Member } from './server-member.js';
import { becomeServerUser } from './server-process.js';

const root = new RootShell();
becomeServerUser();
after(() => root.end());
const never = new AbortController().signal;

let member: Member;
const at = (...names: string[]): string => join(member.folder, ...names);
beforeEach(async () => void (member = await Member.make('pg01')));
afterEach(async () => {
  await root.unmountAll();
  await member.remove();
});

function write(path: string, text = ''): void {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  writeFileSync(path, text);
}

function link(target: string, path: string): void {
  mkdirSync(dirname(path), { recursive: true, mode: 0o700 });
  symlinkSync(target, path);
}

const FILES = ['global/pg_control', 'base/1/1', `pg_wal/${'0'.repeat(23)}1`, 'pg_tblspc/7/PG_15_1/1/2'];
const contentOf = (data: string) => [...new Set(FILES.map((name) => readFileSync(join(data, name), 'utf8')))];

function fill(data: string, text: string): void {
  write(join(data, 'PG_VERSION'), '15\n');
  for (const name of FILES) write(join(data, name), text);
}

describe('a member with several disks', () => {
  for (const disk of ['data', 'data/log'])
    it(`keeps its logs during a rewind if ${disk} is a mount point`, async () => {
      fill(at('data'), 'old');
      write(at('data/log/mon.log'), 'own');
      await root.mount(at(disk));
      await shelterLogs(member.options, 'rewind');
      assert.ok(!existsSync(at('data/log/mon.log')));
      assert.ok(!readdirSync(at('data')).some((name) => name.includes('pgcm')));
      for (const name of ['mon', 'tue']) write(at(`data/log/${name}.log`), 'source');
      await returnLogs(member.options);
      assert.equal(readFileSync(at('data/log/mon.log'), 'utf8'), 'own');
      for (const path of ['data/log/tue.log', 'state/logs', 'data.pgcm-logs'])
        assert.ok(!existsSync(at(path)), path);
    });

  it('is copied instead of rewound if a dump cannot leave its mount point, and keeps that dump', async () => {
    fill(at('data'), 'old');
    write(at('data/export.csv'), 'own');
    await root.mount(at('data'));
    assert.equal(
      await whyNoRewind(member.options, member.upstream, never),
      `it would delete ${at('data/export.csv')}`,
    );
    const [next, aside] = [await sideFolder(member.options, 'new'), await sideFolder(member.options, 'old')];
    fill(next, 'new');
    await exchangeData(member.options, { next, aside });
    assert.deepEqual([contentOf(at('data')), readFileSync(at('data/export.csv'), 'utf8')], [['new'], 'own']);
  });

  it('keeps the newest logs if the state directory has no room for all', async () => {
    fill(at('data'), 'old');
    for (const [time, name] of ['b', 'c', 'a'].entries()) {
      write(at('data/log', name), 'x'.repeat(400_000));
      fs.utimesSync(at('data/log', name), time, time);
    }
    await root.mount(at('data'));
    await root.mount(at('state'), '1M');
    await shelterLogs(member.options, 'rewind');
    await returnLogs(member.options);
    assert.deepEqual(readdirSync(at('data/log')).sort(), ['a', 'c']);
  });

  it('syncs a mount on pg_wal, which the syncfs of PostgreSQL would miss', async () => {
    fill(at('data'), 'old');
    await root.mount(at('data/pg_wal'));
    assert.deepEqual(await disksOf(at('data')), [at('data'), at('data/pg_wal')]);
    assert.deepEqual(await startSync(member.options), {});
  });
});

describe('deleting and renaming folders', () => {
  it('follows no link, and enters no other mount, even of the same device', async () => {
    for (const path of ['live/file', 'old/deep er/other']) write(at(path));
    link(at('live'), at('old/link'));
    await root.run('mkdir "$2"; mount --bind "$1" "$2"', at('live'), at('old/deep er/disk'));
    await assert.rejects(moveTree(at('old'), at('older')), /deep er\/disk is a mount point/);
    assert.deepEqual(await removeTree(at('old')), [at('old/deep er/disk')]);
    await root.run('umount "$1"', at('old/deep er/disk'));
    assert.deepEqual(
      [readdirSync(at('live')), readdirSync(at('old'), { recursive: true })],
      [['file'], ['deep er', 'deep er/disk']],
    );
  });

  it("empties a folder of pgcm that is a disk, but not the site's data in it", async () => {
    for (const path of ['own/file', 'own/db/data/file']) write(at(path));
    await root.mount(at('own'));
    await removeOwnFolder(at('own'), [at('own/db/data')]);
    assert.deepEqual(
      [readdirSync(at('own')), readdirSync(at('own/db/data'))],
      [['db', 'lost+found'], ['file']],
    );
  });

  it('deletes restored data without the folders that its WAL has linked it to', async () => {
    write(at('fast/pgcm-1/PG_15_1/file'));
    const restored = await sideFolder(member.options, 'restore');
    link(await placeFor(member.options, restored, 'pg_tblspc/7', at('fast')), join(restored, 'pg_tblspc/7'));
    link(at('fast/pgcm-1'), join(restored, 'pg_tblspc/8'));
    fill(restored, 'new');
    await dropData(member.options, restored);
    assert.deepEqual(readdirSync(at('fast'), { recursive: true }), [
      'pgcm-1',
      'pgcm-1/PG_15_1',
      'pgcm-1/PG_15_1/file',
    ]);
  });

  it('deletes the data that an earlier release has kept, except for a tablespace that the live data shares', async () => {
    for (const path of ['own/notes', 'shared/notes']) write(at(path));
    link(at('shared'), at('data/pg_tblspc/7'));
    link(at('own'), at('data.pgcm-kept-a/pg_tblspc/7'));
    link(at('shared'), at('data.pgcm-kept-a/pg_tblspc/8'));
    fill(at('data'), 'live');
    fill(at('data.pgcm-kept-a'), 'old');
    await dropRetired(member.options, at('data.pgcm-kept-a'));
    assert.deepEqual(
      [contentOf(at('data')), readdirSync(at('own')), existsSync(at('data.pgcm-kept-a'))],
      [['live'], ['notes'], false],
    );
  });
});

describe('an exchange of the data', () => {
  const layouts: Record<string, () => Promise<void> | void> = {
    'one disk': () => undefined,
    'pg_wal as a relative link': () => {
      renameSync(at('data/pg_wal'), at('wal'));
      link('../wal', at('data/pg_wal'));
    },
    'a disk on pg_wal': () => root.mount(at('data/pg_wal')),
    'disks on the data directory and on pg_wal': async () => {
      for (const folder of ['data', 'data/pg_wal']) await root.mount(at(folder));
    },
  };

  /** Lets one rename fail, which leaves the files as a crash there would. @returns whether `work` got that far */
  async function crashAt(step: number, work: () => Promise<void>): Promise<boolean> {
    const { mock: renames } = mock.method(fs.promises, 'rename');
    renames.mockImplementationOnce(() => Promise.reject(new Error('crash')), step);
    syncBuiltinESMExports();
    await work().catch((error: unknown) => assert.match(String(error), /crash/));
    const hasCrashed = renames.callCount() > step;
    renames.restore();
    syncBuiltinESMExports();
    return hasCrashed;
  }

  for (const [name, arrange] of Object.entries(layouts)) {
    it(`with ${name} survives a crash at each rename, keeps the layout, and can be reversed`, async () => {
      let step = 0;
      for (let hasCrashed = true; hasCrashed; step += 1) {
        await root.unmountAll();
        await member.remove();
        member = await Member.make('pg01');
        const { options } = member;
        write(at('fast/PG_14_1/file'));
        link(at('fast'), at('data/pg_tblspc/7'));
        fill(at('data'), 'old');
        await arrange();
        const layout = await wantedLayout(options);
        const [next, aside] = [await sideFolder(options, 'restore'), await sideFolder(options, 'kept-a')];
        for (const [part, base] of layout) link(await placeFor(options, next, part, base), join(next, part));
        fill(next, 'new');

        hasCrashed = await crashAt(step, () => exchangeData(options, { aside, next }));
        if ((await unfinishedWork(options)) !== undefined) {
          await assert.rejects(dropData(options, next), /while it is replacing its data/);
          await finishExchange(options);
        } else if (hasCrashed) {
          assert.deepEqual(contentOf(at('data')), ['old']);
          continue;
        }
        assert.deepEqual([contentOf(at('data')), contentOf(aside)], [['new'], ['old']]);

        const second = await sideFolder(options, 'kept-b');
        await exchangeData(options, { aside: second, next: aside });
        await dropRetired(options, second);
        assert.deepEqual(
          [contentOf(at('data')), await wantedLayout(options), await unfinishedWork(options)],
          [['old'], layout, undefined],
        );
        assert.deepEqual(
          [readdirSync(at('fast')), readdirSync(at('state/places'))],
          [['PG_14_1', 'pgcm-2'], []],
        );
      }
      assert.ok(step > 10);
    });
  }

  it('remembers the disk for the WAL while the member has no data', async () => {
    mkdirSync(at('wal'));
    link(at('wal'), at('data/pg_wal'));
    fill(at('data'), 'old');
    await exchangeData(member.options, { aside: at('data.pgcm-old') });
    assert.deepEqual(
      [readdirSync(at('data')), [...(await wantedLayout(member.options))]],
      [[], [['pg_wal', at('wal')]]],
    );
  });

  it('is refused with another disk in the data directory, as the limits have said', async () => {
    fill(at('data'), 'old');
    assert.deepEqual(await allLimits(member.options, never), []);
    await root.mount(at('data/base'));
    const [limit] = await allLimits(member.options, never);
    assert.deepEqual(limit?.prevents, ['rebuild', 'restore', 'upgrade']);
    await assert.rejects(
      exchangeData(member.options, { aside: at('data.pgcm-old') }),
      /data\/base is a mount point/,
    );
    assert.deepEqual([contentOf(at('data')), await unfinishedWork(member.options)], [['old'], undefined]);
  });
});

describe('the room for a job', () => {
  const MB = 2 ** 20;
  it('is added up for each file system, and watched until the job ends', async () => {
    for (const name of ['a', 'b']) await root.mount(at(name), '10M');
    const room = new Room('the restore', 'pg01', FOR_RUNNING_MEMBER);
    await room.require([
      [at('a/one'), 6 * MB],
      [at('b/two'), 6 * MB],
    ]);
    await assert.rejects(
      room.require([
        [at('a/one'), 6 * MB],
        [at('a/two'), 6 * MB],
      ]),
      /\/a on pg01 has only 10 MB free, but the restore needs 12 MB/,
    );
    const job = room.watching(AbortSignal.timeout(30_000), async (signal) => {
      writeFileSync(at('b/filler'), Buffer.alloc(9.5 * MB));
      await untilAborted(signal);
      signal.throwIfAborted();
    });
    await assert.rejects(job, /\/b on pg01 has only 512 kB free/);
  });
});
