import { commitIn, type WalRecord } from './waldump.js';

/** A transaction that has deleted files. The WAL has only numbers, and no names. */
export interface WalRemoval {
  /** Of the commit, in microseconds. */
  readonly time: number;
  readonly database: number;
  /** `rewrite` is what ALTER TABLE, VACUUM FULL and CLUSTER do. REINDEX counts as `truncate`, but locks no table. */
  readonly kind: 'drop-database' | 'drop' | 'truncate' | 'rewrite';
  /** The relations that existed before, and that it has locked exclusively. */
  readonly locked: readonly number[];
}

/** The resource managers whose records `WalRemovals` needs. */
export const REMOVAL_MANAGERS = ['Transaction', 'Standby', 'Storage', 'Database'] as const;

interface Work {
  readonly locked: number[];
  /** The first file of a relation has its OID for a name. */
  readonly created: number[];
  droppedDatabase?: number;
}

const numbersIn = (text: string, pattern: RegExp): readonly number[] =>
  [...text.matchAll(pattern)].map(([, number]) => Number(number));

/** Takes the records of the WAL. Its segments may come in any order. */
export class WalRemovals {
  readonly #work = new Map<number, Work>();
  readonly #commits: WalRecord[] = [];

  see(record: WalRecord): void {
    const { manager, xid, text } = record;
    if (manager === 'Standby' && text.startsWith('LOCK'))
      for (const [, holder, relation] of text.matchAll(/xid (\d+) db \d+ rel (\d+)/g))
        this.#of(Number(holder)).locked.push(Number(relation));
    else if (manager === 'Storage') this.#of(xid).created.push(...numbersIn(text, /^CREATE .*\/(\d+)$/g));
    else if (manager === 'Database' && text.startsWith('DROP'))
      this.#of(xid).droppedDatabase = Number(/\/(\d+)/.exec(text)?.[1]);
    // DROP DATABASE names no files in its commit, but changes a catalog.
    else if (manager === 'Transaction' && /; (rels:|inval msgs:)/.test(text)) this.#commits.push(record);
  }

  /** The newest comes first. */
  get all(): readonly WalRemoval[] {
    return this.#commits.flatMap((record) => this.#judge(record)).sort((a, b) => b.time - a.time);
  }

  #judge(record: WalRecord): readonly WalRemoval[] {
    const commit = commitIn(record);
    if (commit === undefined) return [];
    const { time, xid, subtransactions } = commit;
    const parts = [xid, ...subtransactions].flatMap((one) => this.#work.get(one) ?? []);
    const dropped = this.#work.get(xid)?.droppedDatabase;
    if (dropped !== undefined) return [{ time, database: dropped, kind: 'drop-database', locked: [] }];
    const files = /; rels:([^;]*)/.exec(record.text)?.[1] ?? '';
    const [database] = numbersIn(files, /(\d+)\/\d+(?= |$)/g);
    const created = new Set(parts.flatMap((one) => one.created));
    const older = numbersIn(files, /\/(\d+)(?= |$)/g).filter((file) => !created.has(file));
    if (database === undefined || older.length === 0) return [];
    // Since PostgreSQL 15, the commit names the relations whose statistics end. A rewrite drops one that it has created.
    const ended = numbersIn(/; dropped stats:([^;]*)/.exec(record.text)?.[1] ?? '', / 2\/\d+\/(\d+)/g);
    const isDrop = older.length > created.size || ended.some((relation) => !created.has(relation));
    const locked = [...new Set(parts.flatMap((one) => one.locked))].filter((one) => !created.has(one));
    return [{ time, database, kind: isDrop ? 'drop' : ended.length > 0 ? 'rewrite' : 'truncate', locked }];
  }

  #of(xid: number): Work {
    return this.#work.getOrInsertComputed(xid, () => ({ locked: [], created: [] }));
  }
}
