import { formatPosition, type TimelineSwitch } from '../../../domain/replication/wal-position.js';
import { LocalWal } from '../wal/local-wal.js';
import {
  contentOf,
  MANAGER,
  relationAt,
  STORAGE_CREATE,
  transactionEndOf,
  XACT,
  XACT_HAS,
  XLOG,
  type RecordContent,
} from '../wal/record-content.js';
import { isSound, readWal, type WalEnding } from '../wal/wal-reader.js';
import { mapPageKey } from './compare-maps.js';
import type { CrashedData } from './crashed-data.js';
import { TailDoubt } from './doubt.js';
import { clearedBits, MAP_FORK } from './map-bits.js';
import { PageSet } from './pages.js';
import { pathOf } from './relation-files.js';
import type { SavedStatuses } from './statuses.js';

/** Bounds the memory for the pages and transactions of a tail. A longer one has reached the data files anyway. */
const LONGEST_TAIL = 128n * 1_024n ** 2n;

const CLOG_ZERO_PAGE = 0;
const HEAP2_REWRITE = 0;

const oneOf =
  (...types: readonly number[]) =>
  (type: number): boolean =>
    types.includes(type);
const any = (): boolean => true;

/** By resource manager: the records that change no file but the pages that they name, and pg_xact. */
const ALLOWED: Readonly<Partial<Record<number, (type: number) => boolean>>> = {
  [MANAGER.xlog]: oneOf(XLOG.nextOid, XLOG.switch, XLOG.hintImage, XLOG.image),
  [MANAGER.transaction]: oneOf(XACT.commit, XACT.abort, XACT.assignment, XACT.invalidations),
  [MANAGER.clog]: oneOf(CLOG_ZERO_PAGE),
  [MANAGER.standby]: any,
  [MANAGER.message]: any,
  [MANAGER.heap]: any,
  [MANAGER.heap2]: (type) => type !== HEAP2_REWRITE,
  [MANAGER.sequence]: any,
  [MANAGER.btree]: any,
  [MANAGER.hash]: any,
  [MANAGER.gin]: any,
  [MANAGER.gist]: any,
  [MANAGER.spgist]: any,
  [MANAGER.brin]: any,
};

/** What a tail may have changed. */
export interface TailChanges {
  readonly end: bigint;
  readonly pages: PageSet;
  readonly transactions: ReadonlySet<number>;
}

/** @throws TailDoubt if the tail may have changed more than that */
export async function readTail(
  data: CrashedData,
  { position: fork }: TimelineSwitch,
  signal: AbortSignal,
): Promise<TailChanges> {
  const [pages, transactions] = [new PageSet(), new Set<number>()];
  const ending = await readRecords(data, fork, fork + LONGEST_TAIL, signal, (content) => {
    const { manager, type, xid, blocks } = content;
    if (ALLOWED[manager]?.(type) !== true)
      throw new TailDoubt(
        'record',
        `it has a record of type 0x${type.toString(16)} of resource manager ${manager}`,
      );
    const { parts = 0, subtransactions = [] } = transactionEndOf(content) ?? {};
    if (parts & XACT_HAS.droppedFiles) throw new TailDoubt('record', 'it drops a table or an index');
    if (parts & XACT_HAS.origin) throw new TailDoubt('record', 'it advances a replication origin');
    for (const one of [xid, ...subtransactions]) if (one !== 0) transactions.add(one);
    for (const block of blocks) pages.add(block);
    for (const bit of clearedBits(content)) pages.add(bit.page).push(bit);
  });
  if (ending.end >= fork + LONGEST_TAIL) throw new TailDoubt('length', 'it is too long');
  if (!isSound(ending)) throw damageAfter(ending.end);
  return { end: ending.end, pages, transactions };
}

/** The files that the WAL before the fork accounts for. */
export interface CreatedFiles {
  /** The relations that were created since the last checkpoint began. */
  readonly created: ReadonlySet<string>;
  /** The pages of visibility maps of which the replay has an image. */
  readonly overwritten: ReadonlySet<string>;
  /**
   * Whether a record that clears a bit names the map's page, as since 17.11 and 18.6. Such a server writes that page
   * only after the record. The installed binary cannot tell, because it may be newer than the one that has crashed.
   */
  readonly logsMapPages: boolean;
  /** The first OID that the new primary may hand out. */
  readonly firstFreeOid: number;
}

/**
 * Reads the WAL that a start replays, from the redo point to the fork. Takes the pages that this replay overwrites out
 * of `pages`, and the transactions that it ends out of `statuses`.
 * @throws TailDoubt
 */
export async function readReplay(
  data: CrashedData,
  { position: fork }: TimelineSwitch,
  pages: PageSet,
  statuses: SavedStatuses,
  signal: AbortSignal,
): Promise<CreatedFiles> {
  const [created, overwritten] = [new Set<string>(), new Set<string>()];
  let firstFreeOid = data.nextOid;
  let logsMapPages = false;
  const { end } = await readRecords(data, data.control.redo, fork, signal, (content) => {
    const { manager, type, xid, blocks, record, main } = content;
    for (const page of blocks) {
      if (page.fork === MAP_FORK) logsMapPages ||= clearedBits(content).length > 0;
      if (!page.isOverwritten) continue;
      pages.delete(page);
      if (page.fork === MAP_FORK)
        overwritten.add(mapPageKey(`${pathOf(data, page.relation)}_vm`, page.block));
    }
    if (manager === MANAGER.transaction) {
      const ended = transactionEndOf(content);
      // The header of COMMIT PREPARED has no transaction. That record is not allowed in a tail, so PREPARE stands in for it.
      if (ended !== undefined || type === XACT.prepare) statuses.explain(xid);
      for (const one of ended?.subtransactions ?? []) statuses.explain(one);
    } else if (manager === MANAGER.storage && type === STORAGE_CREATE)
      created.add(pathOf(data, relationAt(record, main)));
    else if (manager === MANAGER.xlog && type === XLOG.nextOid) firstFreeOid = record.getUint32(main, true);
    else if (manager === MANAGER.xlog && type === XLOG.fullPageWrites)
      throw new TailDoubt('full-page-writes', 'full_page_writes has changed since the last checkpoint');
  });
  if (end !== fork) throw damageAfter(end);
  return { created, overwritten, logsMapPages, firstFreeOid };
}

function readRecords(
  { directory, control, version }: CrashedData,
  from: bigint,
  until: bigint,
  signal: AbortSignal,
  take: (content: RecordContent) => void,
): Promise<WalEnding> {
  const source = new LocalWal(directory, control.segmentSize).source(control.timeline);
  return readWal(source, from, { signal, until, onRecord: (record) => take(contentOf(record, version)) });
}

const damageAfter = (position: bigint): TailDoubt =>
  new TailDoubt(
    'damage',
    `the WAL after ${formatPosition(position)} is damaged, or was written only in part`,
  );
