import assert from 'node:assert/strict';
import {
  cpSync,
  existsSync,
  mkdirSync,
  readdirSync,
  readFileSync,
  renameSync,
  rmSync,
  symlinkSync,
  writeFileSync,
} from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, beforeEach, describe, it } from 'node:test';
import { hasCode } from '../../src/domain/errors.js';
import { compare } from '../../src/adapters/postgres/data/compare.js';
import { copy } from '../../src/adapters/postgres/data/copy.js';
import { findProcesses } from '../../src/adapters/postgres/process/processes.js';
import { rewind } from '../../src/adapters/postgres/data/rewind.js';
import { writeSettings } from '../../src/adapters/postgres/settings/settings.js';
import { unfinishedWork } from '../../src/adapters/postgres/data/state-files.js';
import { PostgresServer } from '../../src/adapters/postgres/server.js';
import { ownWal } from '../../src/operations/recovery/own-wal.js';
import { FakeLog } from '../fakes/log.js';
import { eventually } from '../support/eventually.js';
import type { Member } from './server-member.js';
import { nextSector, spoil } from './bad-sector.js';
import { disconnect, diverge, hasStreamingStandby, Members, startAsStandbyOf } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { mayReplace } from '../support/permits.js';

becomeServerUser();
const never = new AbortController().signal;

describe('rewinding a crashed primary, whose last WAL never reached the new primary', () => {
  let members: Members;
  let old: Member;
  let next: Member;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());
  beforeEach(async () => {
    ({ old, next } = await members.startPair());
    await diverge(old, next);
  });
  afterEach(() => members.removeAll());

  for (const signal of ['SIGINT', 'SIGQUIT'] as const) {
    it(`the rewound server streams from the new primary, and keeps its own configuration (shutdown signal: ${signal})`, async () => {
      old.configure('work_mem = 5MB');
      await writeSettings(old.options.dataDirectory, { temp_buffers: '9MB' });
      // Imitate a real failover: before the rewind, start the old primary as a standby of the new primary.
      await startAsStandbyOf(next, old);
      assert.equal((await compare(old.options, next.upstream, never)).kind, 'differs');
      await old.end(signal);
      await rewind(old.options, next.upstream, never, mayReplace);
      assert.equal(await unfinishedWork(old.options), undefined);
      // After a crash at this point, the note of the data's past is outdated.
      const { twin, missing } = await ownWal(old.options).past.compare(next.upstream, 2, true, never);
      assert.deepEqual([twin, missing?.count, missing?.doubt], [undefined, 0, '']);
      await old.start();
      await hasStreamingStandby(next);
      await old.catchesUpWith(next);
      assert.equal(await old.ask('SELECT count(*)::int FROM t WHERE n = -1'), 0);
      assert.equal(await old.ask('SHOW work_mem'), '5MB');
      assert.equal(await old.ask('SHOW temp_buffers'), '9MB');
      assert.deepEqual(await compare(old.options, next.upstream, never), { kind: 'fits' });
    });
  }

  it('takes no rewound data for diverged because the primary has yet to flush WAL', async () => {
    await old.end();
    await next.ask('CHECKPOINT');
    const writer = Number(
      await next.ask(`SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'`),
    );
    process.kill(writer, 'SIGSTOP');
    try {
      await next.ask(`SELECT pg_logical_emit_message(false, 'test', 'unflushed')`);
      await rewind(old.options, next.upstream, never, mayReplace);
      assert.equal((await compare(old.options, next.upstream, never)).kind, 'unknown');
    } finally {
      process.kill(writer, 'SIGCONT');
    }
  });

  it("keeps the member's own logs, and none of the files that the primary has ready for future WAL", async () => {
    const wal = ({ options }: Member): string => join(options.dataDirectory, 'pg_wal');
    for (const { options } of [old, next]) {
      mkdirSync(join(options.dataDirectory, 'audit'));
      writeFileSync(join(options.dataDirectory, 'audit', options.member), '');
      writeFileSync(join(options.dataDirectory, 'current_logfiles'), `stderr audit/${options.member}\n`);
    }
    const future = String(await next.ask('SELECT pg_walfile_name(pg_current_wal_lsn() + 2 ^ 28::numeric)'));
    writeFileSync(join(wal(next), future), '');
    const isSyncing: boolean[] = [];
    await rewind(old.options, next.upstream, never, mayReplace, ({ copied, total }) =>
      isSyncing.push(copied === total),
    );
    assert.equal(isSyncing.at(-1), true);
    assert.deepEqual(readdirSync(join(old.options.dataDirectory, 'audit')), ['pg01']);
    assert.ok(!existsSync(join(wal(old), future)));
    await old.start();
    await old.catchesUpWith(next);
  });

  it("keeps the member's dumps, also one with the name of a file on the primary", async () => {
    const fileOf = ({ options }: Member, name: string): string => join(options.dataDirectory, name);
    const dump = Buffer.alloc(2_000_000, 'own');
    for (const name of ['shop.dump', 'both.dump']) writeFileSync(fileOf(old, name), dump);
    writeFileSync(fileOf(next, 'both.dump'), 'source');
    await rewind(old.options, next.upstream, never, mayReplace);
    for (const name of ['shop.dump', 'both.dump'])
      assert.ok(readFileSync(fileOf(old, name)).equals(dump), name);
  });

  it('succeeds if the primary is idle at the begin of a WAL file that it has not made yet', async () => {
    await next.ask('SELECT pg_switch_wal()');
    const unused = String(await next.ask('SELECT pg_walfile_name(pg_current_wal_insert_lsn())'));
    rmSync(join(next.options.dataDirectory, 'pg_wal', unused), { force: true });
    await rewind(old.options, next.upstream, never, mayReplace);
    await next.ask('INSERT INTO t VALUES (0)');
    await old.start();
    await old.catchesUpWith(next);
  });

  it('a refused login of pg_rewind leads to another attempt, and not to a new copy', async () => {
    const [real, binDir] = [old.options.binDir, join(old.folder, 'bin')];
    mkdirSync(binDir);
    for (const name of ['postgres', 'pg_controldata', 'pg_waldump', 'psql'])
      symlinkSync(join(real, name), join(binDir, name));
    // Only the login of pg_rewind fails, as if the last slot had been taken for a moment.
    const script = `#!/bin/sh\nexec ${real}/pg_rewind "$1" "$2" "$3" "$4 dbname=missing" "$5" "$6"\n`;
    writeFileSync(join(binDir, 'pg_rewind'), script, { mode: 0o755 });
    await assert.rejects(
      rewind({ ...old.options, binDir }, next.upstream, never, mayReplace),
      /pg_rewind could not log in/,
    );
    assert.equal(await unfinishedWork(old.options), undefined);
    await rewind(old.options, next.upstream, never, mayReplace);
  });

  it('pg_rewind is not run where it would delete other files, and the copy keeps them and the links of the site', async () => {
    const [data, wal] = [old.options.dataDirectory, join(old.folder, 'wal')];
    renameSync(join(data, 'pg_wal'), wal);
    symlinkSync(wal, join(data, 'pg_wal'));
    mkdirSync(join(wal, 'dumps'));
    writeFileSync(join(wal, 'dumps', 'shop.sql'), '');
    symlinkSync(join(wal, 'dumps'), join(data, 'log'));
    await assert.rejects(
      rewind(old.options, next.upstream, never, mayReplace),
      /it would delete \S+wal\/dumps/,
    );
    await copy(old.options, next.upstream, () => undefined, never, mayReplace);
    assert.ok(existsSync(join(data, 'log', 'shop.sql')));
  });

  it('after a rewind or a base backup, PostgreSQL still uses config files outside the data directory', async () => {
    old.moveConfiguration();
    await rewind(old.options, next.upstream, never, mayReplace);
    await old.start();
    await hasStreamingStandby(next);
    await old.end('SIGQUIT');
    await copy(old.options, next.upstream, () => undefined, never, mayReplace);
    await old.start();
    await hasStreamingStandby(next);
  });

  it('an interrupted rewind leaves no process running, and a new base backup repairs the member', async () => {
    const stop = new AbortController();
    const running = rewind(old.options, next.upstream, stop.signal, mayReplace);
    await eventually(() => isChanged(old), { every: 0 });
    stop.abort();
    await assert.rejects(running, (e) => hasCode(e, 'aborted'));
    assert.deepEqual(await findProcesses(old.options.dataDirectory), []);
    assert.equal(await unfinishedWork(old.options), 'rewind');
    await copy(old.options, next.upstream, () => undefined, never, mayReplace);
    assert.equal(await unfinishedWork(old.options), undefined);
    await old.start();
    await hasStreamingStandby(next);
  });

  /**
   * Makes the new primary remove the WAL file in which the timelines of the two members diverge.
   * @returns a folder with copies of the removed files
   */
  async function removeOldWal(): Promise<string> {
    next.configure('wal_keep_size = 0');
    await next.ask('SELECT pg_reload_conf()');
    await next.ask(`SELECT pg_drop_replication_slot('pg01')`);
    for (const text of ['a', 'b', 'c']) {
      await next.ask(`SELECT pg_switch_wal(), pg_logical_emit_message(false, '${text}', '')`);
    }
    const archive = join(next.folder, 'archive');
    cpSync(join(next.options.dataDirectory, 'pg_wal'), archive, { recursive: true });
    const parting = (await next.ask(
      `SELECT min(name) FROM pg_ls_waldir() WHERE name ~ '^00000003.{16}$'`,
    )) as string;
    await next.ask('CHECKPOINT');
    assert.equal(await next.ask(`SELECT count(*)::int FROM pg_ls_waldir() WHERE name = '${parting}'`), 0);
    await next.ask(`SELECT pg_create_physical_replication_slot('pg01', true)`);
    return archive;
  }

  it('a rewind fails if the new primary has removed WAL that the rewound server would have to replay', async () => {
    await removeOldWal();
    await assert.rejects(rewind(old.options, next.upstream, never, mayReplace), (e) => hasCode(e, 'refused'));
    assert.equal(await unfinishedWork(old.options), 'rewind');
  });

  it('if the new primary has removed WAL, but the archive still has it, the rewind succeeds', async () => {
    const archive = await removeOldWal();
    old.configure(`restore_command = 'cp ${archive}/%f %p'`);
    await rewind(old.options, next.upstream, never, mayReplace);
    await old.start();
    await hasStreamingStandby(next);
    await old.catchesUpWith(next);
  });

  it('if the new primary does not answer, the rewind fails, and the data of the old primary stays usable', async () => {
    await next.end('SIGQUIT');
    await assert.rejects(rewind(old.options, next.upstream, never, mayReplace), (e) =>
      hasCode(e, 'unavailable'),
    );
    assert.equal(await unfinishedWork(old.options), undefined);
  });
});

it('a member with a bad sector in the WAL after the fork keeps no row that the primary never had', async (test) => {
  const members = await Members.prepare();
  test.after(() => members.remove());
  const { old, next } = await members.startPair();
  await old.ask('CREATE TABLE u WITH (autovacuum_enabled = off) AS SELECT 1 AS n');
  await old.ask('CHECKPOINT');
  await next.catchesUpWith(old);
  await disconnect(next);
  await next.promote();
  await next.ask(`SELECT pg_create_physical_replication_slot('pg01', true)`);
  const sector = await nextSector(old);
  await old.ask('INSERT INTO t SELECT generate_series(1, 1000)');
  await old.ask('INSERT INTO u VALUES (2)');
  // The crash comes in a checkpoint that has written the pages, but not yet the control file.
  const controlFile = join(old.options.dataDirectory, 'global', 'pg_control');
  const control = readFileSync(controlFile);
  await old.ask('CHECKPOINT');
  await old.end('SIGQUIT');
  writeFileSync(controlFile, control);
  spoil(old.options.dataDirectory, sector);

  await startAsStandbyOf(next, old);
  await old.end('SIGINT');
  await rewind(old.options, next.upstream, never, mayReplace).catch(async (error: unknown) => {
    assert.match(String(error), /its WAL is damaged after/);
    await copy(old.options, next.upstream, () => undefined, never, mayReplace);
  });
  await old.start();
  // The new timeline uses the transaction IDs again, which makes left-over rows visible.
  for (let commits = 0; commits < 10; commits += 1) await next.ask('INSERT INTO t VALUES (0)');
  await old.catchesUpWith(next);
  assert.equal(await old.ask('SELECT count(*)::int FROM u'), 1);
});

/**
 * Whether pg_rewind has begun to change the data. Each member's postgresql.conf contains the path of that member's
 * folder. The path disappears from the file when pg_rewind copies postgresql.conf from the new primary.
 */
function isChanged({ options, folder }: Member): boolean {
  return !readFileSync(join(options.dataDirectory, 'postgresql.conf'), 'utf8').includes(folder);
}

describe('transactions that were prepared after the last checkpoint', () => {
  let members: Members;
  before(async () => {
    members = await Members.prepare();
  });
  after(() => members.remove());

  it('survive a rewind and the next promotion', async () => {
    const { old, next } = await members.startPair('max_prepared_transactions = 5');
    const prepare = (name: string) =>
      old.ask(`BEGIN; INSERT INTO t VALUES (0); PREPARE TRANSACTION '${name}'`);
    await prepare('a');
    await old.ask('CHECKPOINT');
    for (const name of ['b', 'c', 'd']) await prepare(name);
    await next.catchesUpWith(old);
    await diverge(old, next);
    await rewind(old.options, next.upstream, never, mayReplace);
    const server = new PostgresServer(old.options, new FakeLog());
    try {
      await server.start(next.upstream, never);
      await old.catchesUpWith(next);
      await old.ask('SELECT pg_promote()');
      assert.equal(await old.ask(`SELECT string_agg(gid, '' ORDER BY gid) FROM pg_prepared_xacts`), 'abcd');
    } finally {
      await server.stop('immediate', never);
    }
  });
});
