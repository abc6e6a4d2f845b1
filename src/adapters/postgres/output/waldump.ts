import { parsePosition } from '../../../domain/replication/wal-position.js';
import { exec, WHILE_ADVANCING } from '../../../util/exec.js';

export interface WalRecord {
  readonly manager: string;
  /** 0 if the record belongs to no transaction. */
  readonly xid: number;
  readonly position: bigint;
  /** As pg_waldump prints it. */
  readonly text: string;
}

const LINE = /^rmgr: (\w+) .*? tx: +(\d+), lsn: ([\dA-F/]+), prev [\dA-F/]+, desc: (.*)/;

/** Runs pg_waldump. Like a replay, it stops at a damaged record. @returns its error, if it has failed */
export async function dumpWal(
  program: string,
  args: readonly string[],
  onRecord: (record: WalRecord) => void,
  signal: AbortSignal,
): Promise<string | undefined> {
  const onLine = (line: string): void => {
    const [, manager, xid, at = '', text = ''] = LINE.exec(line) ?? [];
    if (manager !== undefined)
      onRecord({ manager, xid: Number(xid), position: parsePosition(at) ?? 0n, text });
  };
  const how = { signal, timeout: WHILE_ADVANCING, onLine, what: 'pg_waldump' };
  const { status, stderr } = await exec('env', ['LC_ALL=C', 'TZ=UTC', program, ...args], how);
  // For pg_waldump, the end of the WAL is an error too. And one record can fill a whole segment.
  return status === 0 || /error in WAL record|could not find a valid record/.test(stderr)
    ? undefined
    : stderr.trim();
}

const COMMIT = /^COMMIT(?:_PREPARED (\d+):)? (\S+) ([\d:]+)\.(\d{6})/;

export interface WalCommit {
  readonly at: string;
  /** In microseconds. */
  readonly time: number;
  readonly xid: number;
  readonly subtransactions: readonly number[];
}

export function commitIn({ manager, xid, text }: WalRecord): WalCommit | undefined {
  const [, prepared, day, clock, micros] = (manager === 'Transaction' && COMMIT.exec(text)) || [];
  if (micros === undefined) return undefined;
  const subtransactions = /; subxacts:((?: \d+)+)/.exec(text)?.[1]?.trim().split(' ').map(Number) ?? [];
  const time = Date.parse(`${day}T${clock}Z`) * 1_000 + Number(micros);
  return {
    at: `${day}T${clock}.${micros.slice(0, 3)}Z`,
    time,
    xid: Number(prepared ?? xid),
    subtransactions,
  };
}

export const isPrepare = ({ manager, text }: WalRecord): boolean =>
  manager === 'Transaction' && text.startsWith('PREPARE');

/** The end of a database or a tablespace. DROP DATABASE begins by marking its row in a shared catalog as invalid. */
export const isDestruction = ({ manager, text }: WalRecord): boolean =>
  /^((Database|Tablespace) DROP |Heap INPLACE .* rel 1664\/0\/)/.test(`${manager} ${text}`);

/** The highest transaction ID that the record shows to be in use, or 0. */
export const newestXidIn = ({ xid, text }: WalRecord): number =>
  Number(/^RUNNING_XACTS nextXid (\d+)/.exec(text)?.[1] ?? xid + 1) - 1;

const ROW_CHANGE = /^(?:MULTI_INSERT|INSERT|UPDATE|HOT_UPDATE|DELETE)\b/;

/** The files of pg_statistic, pg_statistic_ext_data and their TOAST tables, which autovacuum's ANALYZE writes. */
const STATISTICS = /blkref #0: rel \d+\/\d+\/(?:2619|2840|3429|3430) /;

export const changesRows = ({ manager, text }: WalRecord): boolean =>
  manager.startsWith('Heap') && ROW_CHANGE.test(text) && !STATISTICS.test(text);

export const isHousekeeping = ({ manager, text }: WalRecord): boolean =>
  manager === 'LogicalMessage' ? text.includes('prefix "pgcm"') : STATISTICS.test(text);
