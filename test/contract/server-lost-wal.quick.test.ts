import assert from 'node:assert/strict';
import { mkdirSync, readFileSync, rmSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { LocalRoleReader } from '../../src/adapters/postgres/client/local-role.js';
import { compareReplay } from '../../src/adapters/postgres/data/compare.js';
import { start } from '../../src/adapters/postgres/process/start.js';
import { silentLog } from '../../src/domain/log.js';
import { PostgresServer } from '../../src/adapters/postgres/server.js';
import { formatPosition, parsePosition } from '../../src/domain/replication/wal-position.js';
import { ownWal } from '../../src/operations/recovery/own-wal.js';
import { eventually } from '../support/eventually.js';
import { nextSector, spoil, type Sector } from './bad-sector.js';
import type { Member } from './server-member.js';
import { disconnect, diverge, Members, startAsStandbyOf } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { WalFiles } from '../../src/operations/recovery/wal-files.js';
import { accountFor } from '../../src/operations/recovery/lost-data.js';
import { commits } from '../fakes/own-wal.js';
import { ArchiveStatus } from '../../src/adapters/postgres/archive/archive-status.js';
import { isHarmless } from '../../src/domain/replication/recovery.js';
import { historyName } from '../../src/adapters/postgres/wal/timeline-history.js';
import { lookAtData, requireRejoinPermit } from '../../src/operations/recovery/own-data.js';
import { hasWal } from '../../src/adapters/postgres/promotion/recovery.js';

becomeServerUser();
const never = new AbortController().signal;

describe("what a member's files say about its WAL", () => {
  let members: Members;
  before(async () => (members = await Members.prepare()));
  afterEach(() => members.removeAll());
  after(() => members.remove());

  const positionOn = async (member: Member, name: string): Promise<bigint> =>
    parsePosition(String(await member.ask(`SELECT ${name}()`))) ?? assert.fail();

  async function doubtAbout(earlier: Member, primary: Member): Promise<string> {
    const wal = ownWal(earlier.options);
    return (await wal.commitsMissingOn(primary.upstream, await wal.timeline(never), never, true)).doubt;
  }

  it('names the commits that another primary lacks, and none that it has', async () => {
    const { old, next } = await members.startPair();
    const [ofOld, ofNext] = [ownWal(old.options), ownWal(next.options)];
    const timeline = await ofNext.timeline(never);
    const sector = await nextSector(old);
    await old.ask('INSERT INTO t SELECT generate_series(1, 1000)');
    const flushed = await positionOn(old, 'pg_current_wal_flush_lsn');
    assert.ok(((await ofNext.flushedOn(old.upstream, timeline, never)) ?? 0n) >= flushed);
    assert.equal(await ofNext.flushedOn(old.upstream, timeline + 1, never), undefined);
    assert.equal(await ofOld.flushedOn(next.upstream, timeline, never), undefined);
    await next.catchesUpWith(old);
    assert.match(
      (await ofNext.commitsMissingOn(old.upstream, timeline, never)).doubt,
      /no longer has the WAL/,
    );

    await disconnect(next);
    await next.promote();
    const fork = await positionOn(next, 'pg_last_wal_replay_lsn');
    await next.ask('INSERT INTO t VALUES (0)');
    assert.equal(await ofNext.endOf(timeline, fork + 1_000n, never), fork);
    const missing = async (upTo = timeline): Promise<unknown[]> => {
      const { count, doubt } = await ofOld.commitsMissingOn(next.upstream, upTo, never);
      return [count, doubt !== ''];
    };
    await old.ask("SELECT pg_logical_emit_message(true, 'pgcm', 'test row')");
    assert.deepEqual(await missing(), [0, false]);
    assert.equal((await ofOld.commitsMissingOn(next.upstream, timeline, never, true)).doubt, '');
    for (const change of ['INSERT INTO t VALUES (0)', 'UPDATE t SET n = 1 WHERE n = 0', 'DELETE FROM t'])
      await old.ask(change);
    assert.deepEqual(await missing(), [3, false]);
    assert.deepEqual(await missing(timeline - 1), [0, false]);

    await old.ask('CHECKPOINT');
    await old.end('SIGQUIT');
    spoil(old.options.dataDirectory, sector);
    assert.deepEqual(await missing(), [0, true]);
  });

  it('shows how far a standby will get, and offers no WAL with damage', async () => {
    const { old, next } = await members.startPair();
    const wal = ownWal(next.options);
    await next.catchesUpWith(old);
    const timeline = await wal.timeline(never);
    await old.ask('ALTER SYSTEM SET wal_keep_size = 500');
    await old.ask('SELECT pg_reload_conf()');
    await next.ask('SELECT pg_wal_replay_pause()');
    const sector = await nextSector(old);
    await old.ask('INSERT INTO t SELECT generate_series(1, 1000)');
    await old.ask('SELECT pg_switch_wal()');
    await old.end();
    const received = await positionOn(next, 'pg_last_wal_receive_lsn');
    const replayed = await positionOn(next, 'pg_last_wal_replay_lsn');
    assert.ok(replayed < received);
    const figures = () =>
      Promise.all([
        wal.reachOf(timeline, replayed, never),
        wal.endOf(timeline, undefined, never),
        wal.offer({ timeline, position: replayed }, received, never),
      ]);
    assert.deepEqual(await figures(), [received, received, received]);
    assert.equal(await wal.offer({ timeline: timeline + 1, position: replayed }, received, never), 0n);

    spoil(next.options.dataDirectory, sector);
    const [reach, end, offer] = await figures();
    assert.ok(end < received - 10_000n);
    assert.deepEqual([reach, offer], [received, 0n]);
    const hasRecordUpTo = (position: bigint) =>
      ownWal(old.options).hasRecordIn(
        { first: timeline, last: timeline, fork: end, received: position },
        never,
      );
    assert.deepEqual([await hasRecordUpTo(end + 16n), await hasRecordUpTo(received)], [false, true]);
  });

  for (const [what, spoiled, expected] of [
    ['is half of a sound record', undefined, false],
    ['is followed by a torn write', 40_000n, false],
    ['has a bad sector', 0n, true],
    ['was recycled', undefined, true],
  ] as const)
    it(`a dropped tail that ${what} ${expected ? 'may have a' : 'has no'} complete record`, async () => {
      const { old, next } = await members.startPair();
      await disconnect(next);
      const write = (bytes: number): string => `pg_logical_emit_message(true, 'test', repeat('x', ${bytes}))`;
      const begin = await old.ask(`SELECT (ARRAY[${write(20_000)}, ${write(60_000)}])[1]`);
      const fork = parsePosition(String(begin)) ?? assert.fail();
      const place = formatPosition(fork + (spoiled ?? 0n));
      const sector = (await old.ask(`SELECT to_json(pg_walfile_name_offset('${place}'))`)) as Sector;
      if (what === 'was recycled')
        for (const sql of [
          'SELECT pg_switch_wal()',
          'SELECT txid_current()',
          'SELECT pg_switch_wal()',
          'CHECKPOINT',
        ])
          await old.ask(sql);
      await old.end('SIGQUIT');
      const data = old.options.dataDirectory;
      if (what === 'was recycled') rmSync(join(data, 'pg_wal', sector.file_name), { force: true });
      if (spoiled !== undefined) spoil(data, sector);
      const timeline = await ownWal(old.options).timeline(never);
      const tail = { first: timeline, last: timeline, fork, received: fork + 20_000n };
      assert.equal(await ownWal(old.options).hasRecordIn(tail, never), expected);
      assert.equal(await ownWal(next.options).hasRecordIn(tail, never), false, 'on a member that is behind');
    });

  it('offers no WAL of a promotion that was abandoned', async () => {
    const { old, next } = await members.startPair();
    const wal = ownWal(next.options);
    await disconnect(next);
    const position = await positionOn(next, 'pg_last_wal_replay_lsn');
    const end = { timeline: await ownWal(old.options).timeline(never), position };
    assert.equal(await wal.offer(end, undefined, never), position);
    await next.promote();
    await next.ask('INSERT INTO t VALUES (1)');
    assert.equal(await wal.offer(end, undefined, never), 0n);
  });

  for (const place of ['within a file', 'in a new file'])
    it(`offers no WAL that a standby has written outside the cluster, ${place}`, async () => {
      const { old, next } = await members.startPair();
      const wal = ownWal(next.options);
      await old.ask('INSERT INTO t VALUES (0)');
      if (place === 'in a new file') await old.ask('SELECT pg_switch_wal()');
      await next.catchesUpWith(old);
      await disconnect(next);
      const position = await positionOn(next, 'pg_last_wal_replay_lsn');
      const end = { timeline: await wal.timeline(never), position };
      assert.equal(await wal.offer(end, position, never), position);
      await next.end();
      rmSync(join(next.options.dataDirectory, 'standby.signal'));
      await next.start();
      if (place === 'within a file') assert.equal(await wal.offer(end, undefined, never), 0n);
      await next.removeBarrier();
      await next.ask('INSERT INTO t VALUES (1)');
      assert.equal(await wal.offer(end, undefined, never), 0n);
    });

  for (const place of ['within a file', 'with a file'])
    it(`follows no donor whose bytes differ from its own WAL, which ends ${place}`, async () => {
      const { old, next } = await members.startPair();
      const sector = await nextSector(old);
      await old.ask('INSERT INTO t SELECT generate_series(1, 1000)');
      if (place === 'with a file') await old.ask('SELECT pg_switch_wal()');
      await next.catchesUpWith(old);
      await disconnect(next);
      await old.ask('INSERT INTO t VALUES (0)');
      const timeline = await ownWal(next.options).timeline(never);
      const end = { timeline, position: await positionOn(next, 'pg_last_wal_replay_lsn') };
      const server = new PostgresServer(next.options, silentLog);
      await server.follow(old.upstream, never, end);
      await next.catchesUpWith(old);
      spoil(old.options.dataDirectory, sector);
      await assert.rejects(server.follow(old.upstream, never, end), /does not fetch the longer WAL/);
    });

  it('doubts earlier data that was written without a promotion, but not a snapshot of the primary', async () => {
    const { old, next } = await members.startPair();
    await next.catchesUpWith(old);
    await next.end('SIGINT');
    assert.equal(await doubtAbout(next, old), '');
    assert.equal(await doubtAbout(old, old), '');

    rmSync(join(next.options.dataDirectory, 'standby.signal'));
    await next.start();
    await next.ask('ALTER SYSTEM SET wal_keep_size = 500');
    await next.removeBarrier();
    await next.ask('INSERT INTO t VALUES (0)');
    await next.end('SIGINT');
    await old.ask('INSERT INTO t SELECT generate_series(1, 1000)');
    assert.match(await doubtAbout(next, old), /has run as a primary/);

    // Now the timeline ends after the position of that commit, but before the end of its WAL.
    await next.start();
    for (let file = 0; file < 3; file += 1)
      await next.ask(`SELECT pg_create_restore_point('x'), pg_switch_wal()`);
    await next.end('SIGINT');
    await old.end('SIGQUIT');
    writeFileSync(join(old.options.dataDirectory, 'standby.signal'), '');
    await old.start();
    await old.promote();
    assert.match(await doubtAbout(next, old), /has run as a primary/);
  });

  it('doubts foreign WAL that ends exactly at the fork, also after a start as a standby', async () => {
    const { old, next } = await members.startPair();
    const standbySignal = join(next.options.dataDirectory, 'standby.signal');
    await disconnect(next);
    await next.end();
    rmSync(standbySignal);
    await next.start();
    await next.removeBarrier();
    for (const member of [old, next]) {
      await member.ask('INSERT INTO t VALUES (0)');
      await member.end();
    }
    const timeline = await ownWal(old.options).timeline(never);
    const endOf = (member: Member) => ownWal(member.options).endOf(timeline, undefined, never);
    assert.equal(await endOf(next), await endOf(old));
    await old.start();
    await old.promote();
    const asPrimary = await doubtAbout(next, old);

    writeFileSync(standbySignal, '');
    await next.start();
    await next.end();
    const doubt = 'it has run as a primary, and pg01 does not have the same WAL';
    assert.deepEqual([asPrimary, await doubtAbout(next, old)], [doubt, doubt]);
  });

  it('doubts a standby that is too old to compare, because it may have rows from a time as a primary', async () => {
    const { old, next } = await members.startPair();
    const standbySignal = join(next.options.dataDirectory, 'standby.signal');
    await disconnect(next);
    await next.end();
    rmSync(standbySignal);
    await next.start();
    await next.removeBarrier();
    await next.ask('INSERT INTO t VALUES (0)');
    await next.end();
    writeFileSync(standbySignal, '');
    await next.start();
    await next.end();

    await old.ask('SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots');
    await old.ask('ALTER SYSTEM SET wal_keep_size = 0');
    await old.ask('SELECT pg_reload_conf()');
    for (let file = 0; file < 3; file += 1) {
      await old.ask(`SELECT pg_create_restore_point('x'), pg_switch_wal()`);
      await old.ask('CHECKPOINT');
    }
    assert.match(await doubtAbout(next, old), /cannot be compared with that of pg01/);
  });

  it('accepts a former primary that has handed over, until it is too old to compare', async () => {
    const { old, next } = await members.startPair();
    await old.end();
    await next.promote();
    assert.equal(await doubtAbout(old, next), '');

    await next.ask('ALTER SYSTEM SET wal_keep_size = 0');
    await next.ask('SELECT pg_reload_conf()');
    for (let file = 0; file < 2; file += 1) {
      await next.ask(`SELECT pg_create_restore_point('x'), pg_switch_wal()`);
      await next.ask('CHECKPOINT');
    }
    assert.match(await doubtAbout(old, next), /has run as a primary/);
    await old.start();
    await old.end();
    assert.match(await doubtAbout(old, next), /cannot be compared/);
  });

  it("doubts a primary's data whose WAL cannot be read, so that pgcm rejoin can give it up", async () => {
    const { old, next } = await members.startPair();
    for (const sql of ['SELECT pg_switch_wal()', 'CHECKPOINT']) await old.ask(sql);
    const sector = await nextSector(old);
    await old.ask('INSERT INTO t SELECT generate_series(1, 1000)');
    await next.catchesUpWith(old);
    await old.end('SIGQUIT');
    await next.promote();
    assert.equal(await doubtAbout(old, next), '');
    spoil(old.options.dataDirectory, sector);
    assert.notEqual(await doubtAbout(old, next), '');
    rmSync(join(old.options.dataDirectory, 'pg_wal', sector.file_name));
    assert.match(await doubtAbout(old, next), /lacks the WAL/);
  });

  it('doubts a count that stops at a bad sector after the fork, but only if a commit follows', async () => {
    const { old, next } = await members.startPair();
    await disconnect(next);
    await next.promote();
    const wal = ownWal(old.options);
    const sector = await nextSector(old);
    const isHarmlessNow = async () =>
      isHarmless(await wal.commitsMissingOn(next.upstream, await wal.timeline(never), never));
    await old.ask('BEGIN; INSERT INTO t SELECT generate_series(1, 1000); ROLLBACK');
    const inserted = await positionOn(old, 'pg_current_wal_insert_lsn');
    await eventually(async () => (await positionOn(old, 'pg_current_wal_flush_lsn')) >= inserted - 8_192n);
    spoil(old.options.dataDirectory, sector);
    assert.equal(await isHarmlessNow(), true);
    await old.ask('INSERT INTO t VALUES (0)');
    assert.equal(await isHarmlessNow(), false);
  });

  it('a survivor claims no WAL beyond a bad sector, unless it has replayed it', async () => {
    const { old, next } = await members.startPair();
    const sector = await nextSector(old);
    await old.ask('INSERT INTO t SELECT generate_series(1, 1000)');
    const flushed = await positionOn(old, 'pg_current_wal_flush_lsn');
    await old.ask('SELECT pg_switch_wal()');
    await old.ask('INSERT INTO t VALUES (0)');
    await next.catchesUpWith(old);
    await old.end('SIGQUIT');
    assert.equal(await hasWal(old.options, flushed, never), true);
    const claimsIt = async ({ options }: Member): Promise<boolean> => {
      spoil(options.dataDirectory, sector);
      return ((await lookAtData(options, never)).lineage.at(-1)?.position ?? 0n) > flushed;
    };
    assert.deepEqual([await claimsIt(old), await claimsIt(next)], [false, true]);
    assert.equal(await hasWal(old.options, flushed, never), false);
  });

  it('doubts earlier data without own commits if files of its own timeline wait for the archive', async () => {
    const { old, next } = await members.startPair();
    await disconnect(next);
    await next.promote();
    await next.end();
    const wal = ownWal(next.options);
    const timeline = await wal.timeline(never);
    const status = new ArchiveStatus(next.options.dataDirectory);
    assert.ok(isHarmless(await wal.commitsMissingOn(old.upstream, timeline, never, true)));
    // The next start would mark it as ready.
    await status.unmark(historyName(timeline));
    assert.match(await doubtAbout(next, old), /has run as a primary/);
    await status.mark([historyName(timeline)], 'ready');
    assert.match(await doubtAbout(next, old), /has run as a primary/);
  });

  it('a member that keeps commits archives none of its WAL, even with archive_mode = always', async () => {
    const { next } = await members.startPair();
    await next.ask('ALTER SYSTEM SET archive_mode = always');
    const modeAfterStart = async (isSealed: boolean): Promise<unknown> => {
      await next.end();
      await start(next.options, undefined, silentLog, never, isSealed);
      await eventually(() => next.ask('SELECT true').then(Boolean, () => false));
      return next.ask('SHOW archive_mode');
    };
    assert.deepEqual([await modeAfterStart(true), await modeAfterStart(false)], ['on', 'always']);
  });

  it('a recovery does not make kept commits harmless', async () => {
    const { next } = await members.startPair();
    await next.end();
    const { options } = next;
    const { control, lineage } = await WalFiles.open(options, never);
    mkdirSync(options.stateDirectory, { recursive: true });
    await ownWal(options).kept.write({ ...commits(3), isGivenUp: false });
    const lost = { name: options.member, host: '', api: '', system: control.systemIdentifier, kept: lineage };
    assert.match((await accountFor(options, lost, never)).doubt, /was keeping/);
    await assert.rejects(requireRejoinPermit(options, false), { code: 'refused' });
  });

  it('counts only the own commits of earlier data that was promoted', async () => {
    const { old, next } = await members.startPair();
    await old.ask('INSERT INTO t VALUES (0)');
    await next.catchesUpWith(old);
    await disconnect(next);
    await next.promote();
    await next.ask('INSERT INTO t VALUES (1)');
    await next.end('SIGINT');
    const wal = ownWal(next.options);
    const { count, doubt } = await wal.commitsMissingOn(old.upstream, await wal.timeline(never), never, true);
    assert.deepEqual([count, doubt], [1, '']);
  });

  it('shows a replay that has missed the fork, because the stream has filled a hole', async () => {
    const { old, next } = await members.startPair();
    await old.ask('CHECKPOINT');
    const sector = await nextSector(old);
    await old.ask('INSERT INTO t SELECT generate_series(1, 1000)');
    await next.catchesUpWith(old);
    const timeline = await ownWal(old.options).timeline(never);
    const replayOn = async (member: Member, primary: Member, wanted: number): Promise<string> =>
      (await compareReplay(member.options, primary.upstream, wanted, never)).kind;
    assert.equal(await replayOn(next, old, timeline), 'fits');
    assert.equal(await replayOn(next, old, timeline + 1), 'unknown');
    await diverge(old, next);
    spoil(old.options.dataDirectory, sector);
    await startAsStandbyOf(next, old);
    await eventually(async () => (await replayOn(old, next, timeline + 1)) === 'differs', { limit: 30_000 });
  });

  it('ends at a bad sector, as the replay does', async () => {
    const { old, next } = await members.startPair();
    const wal = ownWal(old.options);
    await old.ask('CHECKPOINT');
    const sector = await nextSector(old);
    await old.ask('INSERT INTO t SELECT generate_series(1, 1000)');
    const flushed = await positionOn(old, 'pg_current_wal_flush_lsn');
    for (const member of [next, old]) await member.end('SIGQUIT');
    spoil(old.options.dataDirectory, sector);
    const end = await wal.endOf(await wal.timeline(never), undefined, never);
    assert.ok(end < flushed);
    await startAsStandbyOf(next, old);
    const reader = new LocalRoleReader(old.options.local, () => undefined);
    const hasSameEnd = async (): Promise<boolean> => {
      const role = await reader.read(never);
      return role.kind === 'answered' && role.readsOwnWal !== true && role.position === end;
    };
    await eventually(hasSameEnd, { limit: 30_000 }).finally(() => reader.close());

    mkdirSync(old.options.stateDirectory, { recursive: true });
    await wal.provenRun.write('7 100');
    assert.equal(await wal.provenRun.read(), '7 100');
    const file = join(old.options.stateDirectory, 'proven-run');
    writeFileSync(file, readFileSync(file, 'utf8').replace(/^./, 'x'));
    assert.equal(await wal.provenRun.read(), undefined, 'the proof of another boot');
  });
});
