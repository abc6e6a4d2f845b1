import assert from 'node:assert/strict';
import { spawn } from 'node:child_process';
import fs from 'node:fs';
import { syncBuiltinESMExports } from 'node:module';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, describe, it, mock } from 'node:test';
import { ArchiveStatus } from '../../src/adapters/postgres/archive/archive-status.js';
import {
  forgetSourceStatus,
  prepareArchive,
  saveLeftWal,
  spoolReady,
} from '../../src/adapters/postgres/archive/left-wal.js';
import { SpoolArchiver } from '../../src/adapters/postgres/archive/spool-archiver.js';
import { discardAbandoned, sortSpool } from '../../src/adapters/postgres/archive/spool-histories.js';
import { WalSpool } from '../../src/adapters/postgres/archive/wal-spool.js';
import { parseControlData } from '../../src/adapters/postgres/data/control-file.js';
import type { ServerOptions } from '../../src/adapters/postgres/options.js';
import type { Session } from '../../src/adapters/postgres/client/connection.js';
import { readyWal } from '../../src/adapters/postgres/preparation/future-segments.js';
import { PLACEHOLDER } from '../../src/adapters/postgres/wal/histories.js';
import { historyName, walFileName } from '../../src/adapters/postgres/wal/timeline-history.js';
import { WalRoom } from '../../src/adapters/postgres/wal/wal-room.js';
import type { ArchiveStanding } from '../../src/domain/backup/archive.js';
import { ARCHIVE_COMMAND, NO_ARCHIVE } from '../../src/domain/backup/backup.js';
import { silentLog } from '../../src/domain/log.js';
import { mayTrimWal } from '../../src/domain/permits/trim-wal.js';
import { mayUnspoolAbandoned } from '../../src/domain/permits/unarchived-wal.js';
import { crc32c } from '../../src/adapters/postgres/wal/crc32c.js';
import {
  IN_PAGE,
  IN_RECORD,
  PAGE,
  PAGE_FLAG,
  RECORD_HEADER,
  SEGMENT_HEADER,
  viewOf,
} from '../../src/adapters/postgres/wal/wal-format.js';

const SIZE = 2n ** 24n;
const { signal } = new AbortController();
const nameOf = (number: number, timeline = 1): string => walFileName(timeline, BigInt(number) * SIZE, SIZE);
const standing = (more: Partial<ArchiveStanding> = {}): ArchiveStanding => ({
  ...{ timeline: 1, isPrimary: false, isEntitled: true, isClaiming: false, hasOtherPrimary: false },
  ...more,
});

const root = fs.mkdtempSync(join(tmpdir(), 'pgcm-wal-removal-'));
const ended = new AbortController();
after(() => {
  ended.abort();
  fs.rmSync(root, { recursive: true });
});

// These programs answer from files beside the data directory.
for (const [name, script] of Object.entries({
  postgres: 'for name; do :; done; read -r value < "$2/../$name" && echo "$value"',
  pg_controldata: 'exec cat "$2/../control"',
  pgbackrest: 'if [ $3 = archive-push ]; then cp $4 ../archive/; else cp ../archive/$4 $5; fi',
}))
  fs.writeFileSync(join(root, name), `#!/bin/sh\n${script}\n`, { mode: 0o700 });
process.env['PATH'] = `${root}:${process.env['PATH'] ?? ''}`;

/** In segments. The disk of the spool is empty. */
let walDisk = { blocks: 90, bavail: 0 };
mock.method(fs.promises, 'statfs', (path: string) =>
  Promise.resolve({
    bsize: Number(SIZE),
    ...(path.endsWith('pg_wal') ? walDisk : { blocks: 90, bavail: 90 }),
  }),
);
syncBuiltinESMExports();

/** The files of a crashed primary, whose last checkpoint has begun with segment 4, and ended with segment 5. */
class Host {
  readonly folder = fs.mkdtempSync(join(root, 'host-'));
  readonly options = {
    ...{ member: 'pg01', binDir: root, configFile: '', stateDirectory: this.folder },
    ...{
      dataDirectory: join(this.folder, 'data'),
      local: { timeout: 60_000, socketDir: root, port: 1, user: 'postgres' },
    },
  } as ServerOptions;
  readonly spool = new WalSpool(this.options, '0');
  readonly status = new ArchiveStatus(this.options.dataDirectory);

  constructor() {
    walDisk = { blocks: 90, bavail: 0 };
    for (const one of ['archive', 'data/pg_replslot'])
      fs.mkdirSync(join(this.folder, one), { recursive: true });
    this.write('data/global/pg_control', Buffer.alloc(8))
      .write('data/postgresql.auto.conf')
      .control('in production');
    this.set({ archive_mode: 'on', archive_library: '', restore_command: 'cp ../archive/%f %p' });
    this.set({ archive_command: 'test ! -f ../archive/%f && cp %p ../archive/' });
  }

  write(path: string, content: string | Buffer = ''): this {
    fs.mkdirSync(dirname(join(this.folder, path)), { recursive: true });
    fs.writeFileSync(join(this.folder, path), content);
    return this;
  }

  read(path: string): string {
    return fs.readFileSync(join(this.folder, path), 'utf8');
  }

  set(settings: Record<string, string>): this {
    for (const [name, value] of Object.entries(settings)) this.write(name, `${value}\n`);
    return this;
  }

  withBackups(): this {
    return this.set({ archive_command: ARCHIVE_COMMAND.replace('STATE', this.folder) });
  }

  control(state: string, backupStart = '0/0'): this {
    const limits = 'connections worker_processes wal_senders prepared_xacts locks_per_xact'.split(' ');
    const text = `Database system identifier: 0
Database cluster state: ${state}
Latest checkpoint's TimeLineID: 1
Latest checkpoint's REDO location: 0/4000000
Latest checkpoint location: 0/5000000
Min recovery ending loc's timeline: 0
Minimum recovery ending location: 0/0
Backup start location: ${backupStart}
Bytes per WAL segment: ${SIZE}`;
    return this.write('control', [text, ...limits.map((one) => `max_${one} setting: 1`)].join('\n'));
  }

  running(): this {
    const how = { cwd: this.options.dataDirectory, signal: ended.signal };
    const { pid } = spawn('cat', how).on('error', () => undefined);
    return this.write('data/postmaster.pid', String(pid));
  }

  wal(
    status: 'ready' | 'done' | '',
    numbers: readonly number[],
    content: 'whole' | 'begun' | 'blank' = 'whole',
  ): this {
    for (const number of numbers) {
      const page = content === 'blank' ? Buffer.alloc(8_192) : firstPage(number, content === 'whole');
      this.write(`data/pg_wal/${nameOf(number)}`, page);
      if (status !== '') this.write(`data/pg_wal/archive_status/${nameOf(number)}.${status}`);
    }
    return this;
  }

  slot(database: number, segment: number): this {
    const state = Buffer.alloc(104);
    state.writeUInt32LE(database, 80);
    state.writeBigUInt64LE(BigInt(segment) * SIZE, 96);
    return this.write(`data/pg_replslot/slot_${segment}/state`, state);
  }

  /** The numbers of the segments in a folder. */
  segments(folder = 'data/pg_wal'): string {
    const names = fs.readdirSync(join(this.folder, folder)).filter((name) => name.length === 24);
    return names.map((name) => name.at(-1)).join('');
  }

  async trim(more: Partial<ArchiveStanding> = {}): Promise<string> {
    await new WalRoom(this.options, () => undefined).make(this.spool, standing(more), signal);
    return this.segments();
  }
}

describe('a full disk', () => {
  const full = (): Host => new Host().wal('done', [1, 2, 3, 4]);

  it('loses only archived WAL from before the checkpoint, and unused files after it', async () => {
    const host = new Host()
      .wal('', [0, 6])
      .wal('done', [1], 'begun')
      .wal('done', [2])
      .wal('ready', [3, 4])
      .wal('', [5, 7], 'blank');
    const recorded: number[] = [];
    const room = new WalRoom(host.options, ({ scope }) => recorded.push(scope.length));
    await room.make(host.spool, standing(), signal);
    assert.deepEqual([host.segments(), host.segments('archive')], ['01456', '34']);
    assert.deepEqual(await host.status.names('done'), [nameOf(1), nameOf(4)]);
    await room.make(host.wal('done', [2]).spool, standing(), signal);
    assert.deepEqual(recorded, [3]);
  });

  it('keeps the WAL of logical slots, and that of the standbys unless they have another primary', async () => {
    const host = full().slot(0, 0).slot(0, 2).slot(5, 3);
    assert.deepEqual([await host.trim(), await host.trim({ hasOtherPrimary: true })], ['234', '34']);
  });

  it('loses no more than it must', async () => {
    const host = full();
    walDisk = { blocks: 90, bavail: 4 };
    assert.equal(await host.trim(), '1234');
    walDisk = { blocks: 9, bavail: 1 };
    assert.equal(await host.trim(), '34');
  });

  it('keeps everything without an archive, a known start of the replay, or an empty spool', async () => {
    const hosts = [
      full().set({ archive_mode: 'off' }),
      full().set({ archive_command: '' }),
      full().set({ archive_command: NO_ARCHIVE }),
      full().set({ archive_library: 'other' }),
      full().set({ archive_mode: 'always' }).control('in archive recovery').running(),
      full().running(),
      full().write('data/backup_label'),
      full().write('exchange.json'),
      full().write('earlier-data'),
      full().control('in archive recovery', '0/1000000'),
      full().write(`wal-spool/0/${nameOf(1)}`),
    ];
    for (const [at, host] of hosts.entries()) assert.equal(await host.trim(), '1234', String(at));
  });

  it('keeps what the archive refuses, even if a standby calls it done', async () => {
    for (const host of [full().withBackups(), new Host().wal('ready', [1, 2, 3, 4])]) {
      fs.rmdirSync(join(host.folder, 'archive'));
      for (const _ of [1, 2]) await assert.rejects(host.trim(), /archive_command/);
      assert.equal(host.segments(), '1234');
    }
  });

  it('gets no permit for WAL that is needed, or that a running server may write', () => {
    const needs = {
      segmentSize: 1,
      redo: 1n,
      checkpoint: 1n,
      slots: [],
      hasOtherPrimary: true,
      isRunning: true,
      hasSpooled: false,
    };
    assert.equal(mayTrimWal(needs, [{ name: 'a', begin: 1n }], [{ name: 'b', begin: 2n }]), undefined);
  });
});

it('a standby loses its surplus of future segments only while the stream is far from them', async () => {
  const session = {
    query: () => Promise.resolve([{ position: '1', size: Number(SIZE), unsaved: 0 }]),
  } as unknown as Session;
  for (const [written, left] of [
    [0, '0123456789A'],
    [6, '0123456789AB'],
    [12, '0123456789ABC'],
  ] as const) {
    const host = new Host().wal('', [...Array(13).keys()], 'blank').wal('', [written]);
    await readyWal(host.options.dataDirectory, session, signal);
    assert.equal(host.segments(), left);
  }
});

describe('WAL that waits for the archiver', () => {
  it('is in the spool before a start or a rewind, even if a power cut has taken its status', async () => {
    const start = (host: Host) =>
      prepareArchive(host.options, parseControlData(host.read('control'), ''), silentLog, signal);
    for (const before of [start, (host: Host) => saveLeftWal(host.options, signal)]) {
      const host = new Host().wal('done', [2]).wal('ready', [4]).wal('', [1, 3, 5]).wal('', [6], 'begun');
      await before(host.write(`data/pg_wal/${historyName(2)}`, '1\t0/6000100\n'));
      // A start leaves some for later if the disk is slow.
      const left = before === start ? await host.status.names('ready') : [];
      assert.deepEqual([...left, ...(await host.spool.names())].sort(), [
        nameOf(3),
        nameOf(4),
        nameOf(5),
        historyName(2),
      ]);
    }
  });

  it('keeps waiting until the spool has it', async (test) => {
    const host = new Host().wal('ready', [1]).write(`data/pg_wal/archive_status/${nameOf(2)}.ready`);
    await host.status.mark([nameOf(1)], 'done');
    await spoolReady(host.options, host.spool, signal, -1);
    assert.deepEqual([await host.spool.names(), await host.status.unmarked()], [[], []]);
    test.mock.method(host.spool, 'add', () => fs.promises.access(join(root, 'gone')), { times: 1 });
    await assert.rejects(spoolReady(host.options, host.spool, signal), /They stay in pg_wal/);
    await spoolReady(host.options, host.spool, signal);
    assert.deepEqual([await host.spool.names(), await host.status.names('ready')], [[nameOf(1)], []]);
  });

  it('stays out of the spool if the host had it before it joined', async () => {
    const host = new Host().wal('ready', [4]).wal('', [5]).write('earlier-data');
    await prepareArchive(host.options, parseControlData(host.read('control'), ''), silentLog, signal);
    await saveLeftWal(host.options, signal);
    assert.deepEqual(await host.spool.names(), []);
    assert.deepEqual(await host.status.names('ready'), [nameOf(4), nameOf(5)]);
  });

  it('is not taken from a copy that was interrupted', async () => {
    const host = new Host().wal('ready', [1], 'begun').write('exchange.json');
    await saveLeftWal(host.options, signal);
    assert.deepEqual(await host.spool.names(), []);
  });

  it('is left to the source of a rewind, unless standbys archive too', async () => {
    for (const mode of ['on', 'always']) {
      const host = new Host().wal('ready', [1]).set({ archive_mode: mode });
      await forgetSourceStatus(host.options, signal);
      assert.deepEqual(await host.status.names(mode === 'on' ? 'done' : 'ready'), [nameOf(1)]);
    }
  });
});

describe('a file in the spool', () => {
  async function isKept(host: Host, name = nameOf(1), text = 'ours'): Promise<boolean> {
    host.write(`wal-spool/0/${name}`, text);
    await new SpoolArchiver(host.options)
      .archiveNext(standing(), signal)
      .catch((error: unknown) => assert.match(String(error), /could not archive/));
    return (await host.spool.names()).includes(name);
  }

  it("stays out of the archive until the record is read, and the member's timelines are known to be the cluster's", async () => {
    const host = new Host().write(`wal-spool/0/${nameOf(1)}`, 'ours');
    for (const now of [undefined, standing({ isUncompared: true })])
      assert.equal(await new SpoolArchiver(host.options).archiveNext(now, signal), false);
    assert.deepEqual(await host.spool.names(), [nameOf(1)]);
  });

  it('goes once the archive has it', async () => {
    const host = new Host();
    assert.deepEqual(
      [await isKept(host), host.read(`archive/${nameOf(1)}`), await isKept(host)],
      [false, 'ours', false],
    );
  });

  it('stays if the archive fails, is paused, or has other content', async () => {
    const hosts = [
      new Host().set({ archive_command: 'false' }),
      new Host().set({ archive_command: '' }),
      new Host()
        .set({ archive_command: '' })
        .write('data/postgresql.auto.conf', "pgcm.paused_archive_command = 'x'\n"),
      new Host().set({ archive_library: 'other', archive_command: NO_ARCHIVE }),
      new Host().write('exchange.json'),
      new Host().write(`archive/${nameOf(1)}`, 'our'),
      new Host().write(`archive/${nameOf(1)}`, 'ourz'),
    ];
    for (const [at, host] of hosts.entries()) assert.ok(await isKept(host), String(at));
  });

  it('gives way to any file of its name if no restore needs its content', async () => {
    const [partial, history] = [`${nameOf(1)}.partial`, historyName(2)];
    assert.ok(await isKept(new Host().set({ archive_command: 'false' }), partial));
    assert.ok(!(await isKept(new Host().write(`archive/${partial}`), partial)));
    const host = new Host().withBackups().write(`archive/${history}`, 'real');
    assert.deepEqual(
      [await isKept(host, history, PLACEHOLDER), host.read(`archive/${history}`)],
      [false, 'real'],
    );
  });
});

describe('the spooled files of a promotion from timeline 3 to 5', () => {
  const own = [historyName(4), `${nameOf(2, 3)}.partial`, nameOf(2, 5), historyName(5)];
  const others = [historyName(3), historyName(7), `${nameOf(1, 2)}.partial`, nameOf(1, 3), nameOf(3, 6)];
  const knowing = (timeline: number, ...parents: number[]): Host =>
    new Host().write(
      `data/pg_wal/${historyName(timeline)}`,
      parents.map((one) => `${one}\t0/2000100\n`).join(''),
    );

  async function removed(host: Host, timeline: number | undefined): Promise<readonly string[]> {
    for (const name of [...own, ...others])
      host.write(`wal-spool/0/${name}`, name === historyName(5) ? '3\t0/2000100\n' : PLACEHOLDER);
    const told: string[] = [];
    await discardAbandoned(host.options, host.spool, standing({ timeline }), ({ scope }) =>
      told.push(...scope),
    );
    assert.deepEqual([...told, ...(await host.spool.names())].sort(), [...own, ...others].sort());
    return told;
  }

  it('go when the cluster has gone on without it', async () => {
    assert.deepEqual([await removed(knowing(6, 3), 6), await removed(new Host().running(), 3)], [own, own]);
  });

  it('reach the archive only once it is confirmed, and its history file is no placeholder', async () => {
    const host = knowing(6, 3, 5);
    await removed(host, undefined);
    assert.deepEqual((await sortSpool(host.options, host.spool, undefined)).wanted, others.toSorted());
    for (const confirmed of [5, 6]) {
      const { wanted, placeholders } = await sortSpool(host.options, host.spool, confirmed);
      assert.deepEqual([wanted, placeholders], [[...own, ...others].sort(), [3, 4, 7].map(historyName)]);
    }
  });

  it('stay while it is or may become a part of the history', async () => {
    const cases = [
      [new Host().running(), undefined],
      [knowing(5, 3), 5],
      [new Host().running(), 6],
      [knowing(6, 3, 5), 6],
      [knowing(3, 2), 3],
      [knowing(5, 3).running(), 3],
      [knowing(6, 3).write('data/postgresql.auto.conf', "pgcm.paused_wal_keep_size = 'x'\n"), 6],
    ] as const;
    for (const [at, [host, timeline]] of cases.entries())
      assert.deepEqual(await removed(host, timeline), [], String(at));
    const confirmed = { timeline: 5, confirmed: 5, files: own, isAncestor: false, runsWithoutIt: true };
    assert.equal(mayUnspoolAbandoned(confirmed, false), undefined);
  });
});

function firstPage(segment: number, hasSwitch: boolean): Buffer {
  const page = Buffer.alloc(PAGE);
  page.writeUInt16LE(PAGE_FLAG.beginsSegment, IN_PAGE.flags);
  page.writeUInt32LE(1, IN_PAGE.timeline);
  page.writeBigUInt64LE(BigInt(segment) * SIZE, IN_PAGE.address);
  page.writeUInt32LE(Number(SIZE), IN_PAGE.segmentSize);
  page.writeUInt32LE(PAGE, IN_PAGE.pageSize);
  if (!hasSwitch) return page;
  const record = viewOf(page, SEGMENT_HEADER);
  record.setUint32(IN_RECORD.length, RECORD_HEADER, true);
  record.setUint8(IN_RECORD.type, 0x40);
  record.setInt32(IN_RECORD.checksum, crc32c(record, 0, IN_RECORD.checksum), true);
  return page;
}
