import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import {
  existsSync,
  readdirSync,
  readFileSync,
  realpathSync,
  renameSync,
  rmSync,
  statfsSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { open } from 'node:fs/promises';
import { dirname, join } from 'node:path';
import { after, before, describe, it } from 'node:test';
import { periodically } from '../../src/util/tasks/periodically.js';
import { cures } from '../support/advice.js';
import { eventually } from '../support/eventually.js';
import { copiesOf, follows, limitWal, outrunSlots } from './absence.js';
import { onCluster } from './advice-sites.js';
import { BINARIES } from './binaries.js';
import type { NativeMember } from './native-member.js';
import { operatedCluster, type OperatedCluster } from './native-operated.js';
import { RootShell } from './root-shell.js';
import { becomeServerUser } from './server-process.js';
import { fillSegment } from './wal-archive.js';

const root = new RootShell();
becomeServerUser();

describe('a rebuild in a cluster without backups', () => {
  let site: OperatedCluster;
  let primary: NativeMember;
  let member: NativeMember;
  let wal: string;
  before(async () => {
    site = await operatedCluster('', undefined, { members: 2 });
    [primary, member] = [site.cluster.member('pg01'), site.cluster.member('pg02')];
    wal = join(member.folder, 'wal');
    await primary.ask('CREATE TABLE t (n int)');
  });
  after(async () => {
    try {
      await member.crash();
      await root.unmountAll();
    } finally {
      root.end();
      await site.remove();
    }
  });

  async function rebuild(...flags: string[]): Promise<void> {
    const { status, stdout } = await primary.pgcm('rebuild', 'pg02', '--force', ...flags);
    assert.equal(status, 0, `${stdout}\n${member.lastLines()}`);
    await follows(member, primary);
  }
  const status = async (): Promise<string> => (await primary.pgcm('status')).stdout.replace(/\s+/g, ' ');
  const statusSays = (pattern: RegExp, says = true): Promise<void> =>
    eventually(async () => pattern.test(await status()) === says, { limit: 60_000, every: 2_000 }).catch(
      async () => assert.fail(await status()),
    );
  const walFolder = (): string => dirname(realpathSync(join(member.data, 'pg_wal')));

  async function replaceDisk(work: () => Promise<void> | void): Promise<void> {
    const known = join(member.state, 'disks.json');
    const folder = realpathSync(join(member.data, 'pg_wal'));
    await eventually(() => existsSync(known) && readFileSync(known, 'utf8').includes(`"${folder}"`), {
      limit: 30_000,
    });
    await member.crash();
    await work();
    await restart();
  }

  async function restart(): Promise<void> {
    const since = member.log.length;
    member.start();
    await member.logs(/^(wait|start): /, since);
  }

  it('ends in a streaming member, although the copy and its replay each outlast the slot', async (test) => {
    // A named pipe in place of this file holds up the replay.
    const [held, program] = [
      'pg_logical/replorigin_checkpoint',
      join(member.folder, 'programs', 'pg_basebackup'),
    ];
    renameSync(program, `${program}.real`);
    const script = `${BINARIES}/pg_basebackup "$@" --max-rate=1500k && cd "$2" && mv ${held} ${held}.kept && mkfifo ${held}`;
    writeFileSync(program, `#!/bin/sh\n${script}\n`, { mode: 0o700 });
    await limitWal(primary, '160MB');
    let [written, lost] = [0, 0];
    const ended = new AbortController();
    const writing = periodically({ interval: 1_000 }, ended.signal, async () => {
      await fillSegment(primary);
      await primary.ask('CHECKPOINT');
      lost += Number(
        await primary.ask(`SELECT count(*) FROM pg_replication_slots WHERE wal_status = 'lost'`),
      );
      written += 1;
    });
    test.after(() => (ended.abort(), writing));
    const [copies, rebuilding, file] = [copiesOf(member), rebuild(), join(member.data, held)];
    await eventually(() => existsSync(`${file}.kept`), { limit: 90_000 });
    renameSync(`${program}.real`, program);
    written = 0;
    await eventually(() => written >= 20, { limit: 90_000 });
    const pipe = await open(file, 'w');
    // The next checkpoint syncs this file, which fails for a pipe.
    renameSync(`${file}.kept`, file);
    await pipe.writeFile(readFileSync(file));
    await pipe.close();
    await rebuilding;
    assert.equal(copiesOf(member), copies + 1);
    assert.equal(lost, 0);
  });

  it('keeps the WAL on its disk after the loss of the data directory, and frees that disk', async () => {
    await member.crash();
    renameSync(join(member.data, 'pg_wal'), wal);
    symlinkSync(wal, join(member.data, 'pg_wal'));
    await root.mount(wal);
    await restart();
    await replaceDisk(() => rmSync(member.data, { recursive: true }));
    await rebuild('--discard-data');
    assert.deepEqual([walFolder(), readdirSync(wal)], [wal, ['lost+found', 'pgcm-1']]);
  });

  it(
    'says in the status if that disk was not mounted, until a rebuild has used the new one',
    cures('disk-layout-lost', async () => {
      await replaceDisk(() => root.unmountAll());
      await rebuild();
      await statusSays(
        /pg02: since its data was replaced, the WAL is on the disk of .* nothing is mounted on/,
      );
      const byHand = async (): Promise<void> => {
        await member.crash();
        rmSync(wal, { recursive: true });
        await root.mount(wal);
        await restart();
      };
      return { site: onCluster(site.cluster), byHand, check: () => assert.equal(walFolder(), wal) };
    }),
  );

  it('needs consent on a disk that is 70 % full, and the status names the command', async () => {
    await primary.ask(`CREATE TABLE big AS SELECT repeat('x', 1000) FROM generate_series(1, 70000)`);
    await primary.ask('CHECKPOINT');
    await follows(member, primary);
    await member.ask('CHECKPOINT');
    await member.crash();
    const used = Number.parseInt(execFileSync('du', ['-sk', member.data], { encoding: 'utf8' }), 10);
    await root.mount(member.data, `${Math.floor(used / 0.71)}k`);
    const { bavail, blocks } = statfsSync(member.data);
    assert.ok(bavail / blocks <= 0.3);
    await outrunSlots(primary);
    await restart();
    await statusSays(/Free disk space there.*pgcm rebuild pg02 --discard-data/);
    member.configure('discard-data = true');
    const refused = await member.pgcm('rebuild', 'pg02', '--force');
    assert.match(refused.stdout, /give up the old data first/);
    assert.ok(existsSync(join(member.data, 'PG_VERSION')));
    await rebuild('--discard-data');
    assert.deepEqual([await member.ask('SELECT count(*)::int FROM big'), walFolder()], [70_000, wal]);
  });
});
