import { open } from 'node:fs/promises';
import { ifExists } from '../../../util/files/if-exists.js';

/** The sizes, in bytes, in all standard builds of PostgreSQL. The first page of a segment has a longer header. */
const PAGE = 8_192;
const PAGE_HEADER = 24;
const SEGMENT_HEADER = 40;
const RECORD_HEADER = 24;

export const SEGMENT_NAME = /^[0-9A-F]{24}$/;

/** The timeline in the name of a segment, a .partial, .backup or .history file. */
export function timelineOf(name: string): number {
  return Number.parseInt(name.slice(0, 8), 16);
}

/** The WAL position at which the segment with this name begins. */
export function beginOf(name: string, segmentSize: number): bigint {
  return (BigInt(`0x${name.slice(8, 16)}`) << 32n) + BigInt(`0x${name.slice(16, 24)}`) * BigInt(segmentSize);
}

/** Whether PostgreSQL has finished this segment: its records reach the end, or one of them switches to the next. */
export async function isComplete(path: string, begin: bigint): Promise<boolean> {
  const file = await ifExists(open(path));
  if (file === undefined) return false;
  try {
    // Most files without a status are recycled, and wait for their next use. Their first page shows this.
    const { buffer } = await file.read(Buffer.alloc(PAGE_HEADER), 0, PAGE_HEADER, 0);
    return addressOf(buffer, 0) === begin && readRecords(await file.readFile(), begin);
  } finally {
    await file.close();
  }
}

/** Whether this file exists, and PostgreSQL has written no WAL to it since it was created or recycled. */
export async function isUnused(path: string, begin: bigint): Promise<boolean> {
  const file = await ifExists(open(path));
  if (file === undefined) return false;
  const { buffer } = await file
    .read(Buffer.alloc(PAGE_HEADER), 0, PAGE_HEADER, 0)
    .finally(() => file.close());
  return addressOf(buffer, 0) !== begin;
}

/** Whether the record after this offset is too long for the rest of the segment. */
export function continuesInNextSegment(segment: Buffer, offset: number): boolean {
  const start = offset % PAGE === 0 ? offset + PAGE_HEADER : offset;
  const rest = segment.length - start;
  return segment.readUInt32LE(start) > rest - Math.floor(rest / PAGE) * PAGE_HEADER;
}

/** The time of the last commit that lies wholly in this segment. */
export function lastCommitIn(segment: Buffer, begin: bigint): number | undefined {
  let time: number | undefined;
  readRecords(segment, begin, (record) => (time = commitTime(record) ?? time));
  return time;
}

/** @returns whether the records reach the end of the segment, or one of them switches to the next */
function readRecords(segment: Buffer, begin: bigint, onRecord?: (record: Buffer) => void): boolean {
  const pages: Buffer[] = [];
  for (let at = 0; at + PAGE <= segment.length && addressOf(segment, at) === begin + BigInt(at); at += PAGE) {
    pages.push(segment.subarray(at + (at === 0 ? SEGMENT_HEADER : PAGE_HEADER), at + PAGE));
  }
  if (pages.length === 0) return false;
  const records = Buffer.concat(pages);
  // The header of the first page says how many bytes belong to the last record of the previous segment.
  let at = aligned(segment.readUInt32LE(16));
  while (at < records.length) {
    const length = records.readUInt32LE(at);
    if (length < RECORD_HEADER) return false;
    if (isSwitch(records.subarray(at, at + RECORD_HEADER))) return true;
    if (at + length <= records.length) onRecord?.(records.subarray(at, at + length));
    at += aligned(length);
  }
  return pages.length * PAGE === segment.length;
}

/** The WAL position in a page header. An unused page has zeros or old WAL, and so a wrong position. */
function addressOf(segment: Buffer, page: number): bigint {
  return segment.readBigUInt64LE(page + 8);
}

/** XLOG_SWITCH is the record type 0x40 of the resource manager 0. */
function isSwitch(header: Buffer): boolean {
  return header[17] === 0 && ((header[16] ?? 0) & 0xf0) === 0x40;
}

/** A commit is the record type 0x00 of the resource manager 1, or 0x30 if it was prepared. Its data begins with the time. */
function commitTime(record: Buffer): number | undefined {
  if (record[17] !== 1 || ![0x00, 0x30].includes((record[16] ?? 0) & 0x70)) return undefined;
  // Before the data come a replication origin (253), if any, and the data's length in one byte (255) or in four.
  const length = RECORD_HEADER + (record[RECORD_HEADER] === 253 ? 3 : 0);
  const microseconds = record.readBigInt64LE(length + (record[length] === 255 ? 2 : 5));
  return Date.UTC(2000, 0) + Number(microseconds / 1_000n);
}

function aligned(length: number): number {
  return Math.ceil(length / 8) * 8;
}
