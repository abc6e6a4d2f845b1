/** One tail that has reached no file, and what keeps it after each change of the crashed data. */
import assert from 'node:assert/strict';
import { existsSync, mkdirSync, readdirSync, rmSync, symlinkSync, writeFileSync } from 'node:fs';
import { join } from 'node:path';
import { after, afterEach, before, describe, it } from 'node:test';
import { readControl } from '../../src/adapters/postgres/data/control-file.js';
import { pageChecksum } from '../../src/adapters/postgres/tail/page-checksum.js';
import { judgeTail } from '../../src/adapters/postgres/tail/verdict.js';
import { historyName, walFileName } from '../../src/adapters/postgres/wal/timeline-history.js';
import { viewOf } from '../../src/adapters/postgres/wal/wal-format.js';
import type { RemovableTail, TailRule } from '../../src/domain/replication/tail.js';
import { BINARIES } from './binaries.js';
import type { Member } from './server-member.js';
import { Members, startAsStandbyOf } from './server-members.js';
import { becomeServerUser } from './server-process.js';
import { edit, Failover, inData } from './tail-members.js';

becomeServerUser();
const never = new AbortController().signal;
const SEGMENT = 2n ** 24n;

describe('a tail that is only in pg_wal', () => {
  let members: Members;
  let failover: Failover;
  let old: Member;
  let restore: () => void;
  let tail: RemovableTail;
  let redo: bigint;
  let table: string;
  /** The first transaction of the tail. */
  let xid: number;
  before(async () => {
    members = await Members.prepare();
    failover = await Failover.after(
      members,
      [
        async (member) => (table = String(await member.ask(`SELECT pg_relation_filepath('t')`))),
        'CREATE TABLE recent (n int)',
      ],
      [
        async (member) => (xid = Number(await member.ask('UPDATE t SET n = -n; SELECT txid_current()'))),
        'INSERT INTO other SELECT generate_series(1, 1000)',
      ],
    );
    ({ old } = failover);
    restore = failover.snapshot();
    const verdict = await judgeTail(old.options, failover.primary, never);
    assert.ok(verdict.kind === 'removable', verdict.kind === 'stays' ? verdict.why : verdict.kind);
    [tail, { redo }] = [verdict, await readControl(old.options, never)];
  });
  afterEach(async () => {
    await old.end('SIGQUIT');
    restore();
  });
  after(() => members.remove());

  it('is cut, with the slots, and the member follows the new timeline', async () => {
    assert.deepEqual(readdirSync(inData(old, 'pg_replslot')), ['pg02']);
    await failover.cut();
    assert.deepEqual(readdirSync(inData(old, 'pg_replslot')), []);
    assert.equal(await failover.verdict(), 'none');
    await failover.rejoin();
  });

  it('is no longer examined once a start has replayed it', async () => {
    await startAsStandbyOf(failover.next, old);
    await old.end('SIGQUIT');
    assert.equal(await failover.verdict(), 'none');
  });

  const put = (path: string, content = ''): void => writeFileSync(inData(old, path), content);
  const beside = (name: string | number): string => table.replace(/\d+$/, String(name));
  const flipWal = (at: bigint): void =>
    edit(old, `pg_wal/${walFileName(tail.fork.timeline, at, SEGMENT)}`, Number(at % SEGMENT), 64, (bytes) =>
      bytes.forEach((byte, i) => (bytes[i] = ~byte)),
    );
  const setLsn = (lsn: bigint): void =>
    edit(old, table, 8_192, 8_192, (page) => {
      page.writeUInt32LE(Number(lsn >> 32n), 0);
      page.writeUInt32LE(Number(BigInt.asUintN(32, lsn)), 4);
      page.writeUInt16LE(pageChecksum(viewOf(page), 1), 8);
    });
  const setStatus = (of: number): void =>
    edit(old, 'pg_xact/0000', of >> 2, 1, (bytes) =>
      bytes.writeUInt8(bytes.readUInt8() | (2 << (2 * (of % 4)))),
    );

  const changes: readonly [string, () => unknown, TailRule | 'removable' | 'none'][] = [
    ['a backup_label', () => put('backup_label', 'START WAL LOCATION: 0/1000028\n'), 'none'],
    ['an unknown version', () => put('PG_VERSION', '99\n'), 'version'],
    ['another history', () => put(`pg_wal/${historyName(tail.fork.timeline)}`, '1\t0/1000\tx\n'), 'history'],
    ['other WAL just before the fork', () => flipWal(tail.fork.position - 64n), 'history'],
    ['damage in the WAL before the fork', () => flipWal(redo + 200n), 'damage'],
    ['damage in the tail', () => flipWal(tail.end - 10_000n), 'damage'],
    ['a page from after the fork', () => setLsn(tail.fork.position + 8n), 'page'],
    ['a page from the last record before the fork', () => setLsn(tail.fork.position), 'removable'],
    ['a torn page with its old header', () => edit(old, table, 4_096, 8, (bytes) => bytes.fill(7)), 'page'],
    ['the status of a transaction that the WAL lacks', () => setStatus(xid + 100), 'transaction-status'],
    ['a file with an OID that is still free', () => put(beside(3_000_000)), 'file-number'],
    ['a database with such an OID', () => mkdirSync(inData(old, 'base/3000000')), 'file-number'],
    ['a file that the primary lacks', () => put(beside(16_000), 'rows'), 'file-list'],
    ['an empty init fork that the primary lacks', () => put(beside('16000_init')), 'file-list'],
    ['the empty file of a dropped table', () => put(beside(16_000)), 'removable'],
    ['a temporary table', () => put(beside('t3_3000000'), 'rows'), 'removable'],
    ['a lost database', () => rmSync(inData(old, 'base/1'), { recursive: true }), 'file-list'],
    ['a snapshot of logical decoding in the tail', () => put('pg_logical/snapshots/F-0.snap'), 'snapshot'],
    ['such a snapshot before the fork', () => put('pg_logical/snapshots/0-1000.snap'), 'removable'],
  ];
  for (const [what, change, expected] of changes)
    it(`with ${what}: ${expected}`, async () => {
      change();
      assert.equal(await failover.verdict(), expected);
    });

  const fields: readonly [string, string, TailRule][] = [
    ["Latest checkpoint's NextOID", 'unknown', 'version'],
    ['Database block size', '32768', 'layout'],
    ['Blocks per segment of large relation', '262144', 'layout'],
    ['WAL block size', '16384', 'layout'],
    ['Maximum data alignment', '4', 'layout'],
    ['Data page checksum version', '0', 'checksums'],
    ["Latest checkpoint's full_page_writes", 'off', 'full-page-writes'],
    ['track_commit_timestamp setting', 'on', 'commit-timestamps'],
    ['Minimum recovery ending location', '0/1000', 'promotion'],
  ];
  for (const [label, value, expected] of fields)
    it(`with ${value} as "${label}": ${expected}`, async () => {
      assert.equal(await verdictWith(label, value), expected);
    });

  it('with the status of a transaction that began before the checkpoint, and ends in the tail', async () => {
    setStatus(xid);
    assert.equal(await verdictWith("Latest checkpoint's NextXID", `0:${xid + 1}`), 'transaction-status');
  });

  it('with OIDs that are about to wrap around', async () => {
    assert.equal(await verdictWith("Latest checkpoint's NextOID", '4294967000'), 'file-number');
  });

  /** The verdict if pg_controldata shows this value. */
  function verdictWith(label: string, value: string): Promise<string> {
    const binDir = join(old.folder, 'bin');
    if (!existsSync(binDir)) {
      mkdirSync(binDir);
      for (const name of ['postgres', 'psql']) symlinkSync(join(BINARIES, name), join(binDir, name));
    }
    const script = `#!/bin/sh\n${BINARIES}/pg_controldata "$@" | sed "s|^${label}:.*|${label}: ${value}|"\n`;
    writeFileSync(join(binDir, 'pg_controldata'), script, { mode: 0o755 });
    return failover.verdict({ ...old.options, binDir });
  }
});
