/** Members for the tests of the tail's rules. */
import assert from 'node:assert/strict';
import { closeSync, openSync, readSync, rmSync, writeSync } from 'node:fs';
import { join } from 'node:path';
import { cutTail } from '../../src/adapters/postgres/tail/cut.js';
import { judgeTail } from '../../src/adapters/postgres/tail/verdict.js';
import { mayCut } from '../support/permits.js';
import { copyData } from './postgres-data.js';
import type { Member } from './server-member.js';
import { disconnect, hasStreamingStandby, startAsStandbyOf, type Members } from './server-members.js';

const never = new AbortController().signal;

type Step = string | ((member: Member) => unknown);

async function take(member: Member, steps: readonly Step[]): Promise<void> {
  for (const step of steps) await (typeof step === 'string' ? member.ask(step) : step(member));
}

/** Sends the WAL of an open or aborted transaction on its way too. */
const FLUSH = `SELECT pg_logical_emit_message(true, 'test', '')`;

export const SWITCH_SEGMENT = 'SELECT pg_switch_wal()';

export const inData = ({ options }: Member, path: string): string => join(options.dataDirectory, path);

/** Lets a test edit a part of a file in the data directory. */
export function edit(
  member: Member,
  path: string,
  offset: number,
  length: number,
  change: (bytes: Buffer) => unknown,
): void {
  const [file, bytes] = [openSync(inData(member, path), 'r+'), Buffer.alloc(length)];
  readSync(file, bytes, 0, length, offset);
  change(bytes);
  writeSync(file, bytes, 0, length, offset);
  closeSync(file);
}

/** A crashed primary (`old`), and the running successor that has none of its tail (`next`). */
export class Failover {
  readonly old: Member;
  readonly next: Member;
  /** The standbys of `next` that may be promoted. */
  successors: readonly string[] = [];

  private constructor(old: Member, next: Member) {
    [this.old, this.next] = [old, next];
  }

  /** @param before steps after the last checkpoint, which both members have */
  static async after(
    members: Members,
    before: readonly Step[],
    tail: readonly Step[],
    settings = '',
    beforePromotion?: (old: Member, next: Member) => Promise<void>,
  ): Promise<Failover> {
    const { old, next } = await members.startPair(`autovacuum = off\nbgwriter_lru_maxpages = 0\n${settings}`);
    await take(old, ['CREATE TABLE other AS SELECT 1 AS n', 'VACUUM t, other', 'CHECKPOINT', ...before]);
    // Any record after a switch would move the fork off the beginning of the segment.
    if (before.at(-1) !== SWITCH_SEGMENT) await old.ask(FLUSH);
    await next.catchesUpWith(old);
    await disconnect(next);
    await take(old, tail);
    await old.end('SIGQUIT');
    await beforePromotion?.(old, next);
    await next.ask(`SELECT pg_create_physical_replication_slot('pg01', true)`);
    await next.promote();
    return new Failover(old, next);
  }

  get primary() {
    return { ...this.next.upstream, successors: this.successors };
  }

  /** Saves the crashed data. @returns a function that puts it back */
  snapshot(): () => void {
    const [data, saved] = [this.old.options.dataDirectory, join(this.old.folder, 'saved')];
    copyData(data, saved);
    return () => {
      rmSync(data, { recursive: true });
      copyData(saved, data);
    };
  }

  /** `removable`, `none`, or the rule that keeps the tail. */
  async verdict(options = this.old.options): Promise<string> {
    const tail = await judgeTail(options, this.primary, never);
    return tail.kind === 'stays' ? tail.rule : tail.kind;
  }

  async cut(): Promise<void> {
    const tail = await judgeTail(this.old.options, this.primary, never);
    assert.ok(tail.kind === 'removable', tail.kind === 'stays' ? tail.why : tail.kind);
    await cutTail(this.old.options, mayCut(tail.fork), never);
  }

  /** Starts the old primary, and checks that it gets the successor's rows. */
  async rejoin(): Promise<void> {
    const { old, next } = this;
    await next.ask('INSERT INTO t VALUES (2000)');
    await startAsStandbyOf(next, old);
    await hasStreamingStandby(next);
    await old.catchesUpWith(next);
    const rows = 'SELECT array_agg(n ORDER BY n) FROM (TABLE t UNION ALL TABLE other) AS rows';
    assert.deepEqual(await old.ask(rows), await next.ask(rows));
  }
}

/** A table that is larger than shared_buffers. */
export const FILLER = [
  'CREATE UNLOGGED TABLE filler (id int PRIMARY KEY, content text); ALTER TABLE filler ALTER content SET STORAGE PLAIN',
  `INSERT INTO filler SELECT i, repeat('x', 7000) FROM generate_series(1, 2500) AS i`,
  'CHECKPOINT',
];

/** Reads that table through its index, so that PostgreSQL writes all other pages without a checkpoint. */
export const EVICT = `SET enable_seqscan = off; SET enable_bitmapscan = off;
  SELECT count(content) FROM generate_series(1, 7) AS n, LATERAL (SELECT content FROM filler WHERE id > 0 * n OFFSET 0) AS one`;
