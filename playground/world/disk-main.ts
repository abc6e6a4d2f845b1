/**
 * Serves the image of one disk as a FUSE file, one request at a time. sh/disks.sh starts it with three open files.
 * The state is `ok`, `cloud`, `slow MILLISECONDS`, `hang UNTIL` (in ms since 1970) or `fail`.
 *
 * A loop device needs so little of the protocol in <linux/fuse.h> that this machine needs no FUSE library.
 */
import { fstatSync, readSync, writeSync, writevSync } from 'node:fs';
import { constants } from 'node:os';
import { CloudDisk } from './cloud-disk.js';

const [kernel, image, stateFile] = [3, 4, 5];
const opcodes = { getattr: 3, open: 14, read: 15, write: 16, release: 18, fsync: 20, init: 26 } as const;
/** FORGET, INTERRUPT and BATCH_FORGET. */
const unanswered: readonly number[] = [2, 36, 42];
/** Where a request has its fields. The last three are those of a read or a write. */
const at = { opcode: 4, id: 8, offset: 48, size: 56, data: 80 } as const;
const pagesPerRequest = 256;
/** A page has at most 64 kB. */
const largest = pagesPerRequest * 65_536;
const hangPollMs = 10;

const request = Buffer.alloc(at.data + largest);
const stateText = Buffer.alloc(32);
const nothing = Buffer.alloc(0);
const sleeper = new Int32Array(new SharedArrayBuffer(4));
const cloud = new CloudDisk();
/** A failure is final. If later writes arrived, but not the earlier ones, the file system would be corrupt. */
let hasFailed = false;

for (;;) {
  try {
    readSync(kernel, request);
    const opcode = request.readUInt32LE(at.opcode);
    if (!unanswered.includes(opcode)) reply(serve(opcode));
  } catch (error) {
    const { code } = error as NodeJS.ErrnoException;
    // The file was unmounted.
    if (code === 'ENODEV') break;
    // ENOENT: the kernel has withdrawn the request.
    if (code !== 'ENOENT') throw error;
  }
}

/** @returns the body of the reply, or an error number */
function serve(opcode: number): Buffer | number {
  switch (opcode) {
    case opcodes.init:
      // Version 7.28, FUSE_BIG_WRITES and FUSE_MAX_PAGES, max_write, and max_pages.
      return struct(64, { 0: 7, 4: 28, 12: (1 << 5) | (1 << 22), 20: largest, 28: pagesPerRequest });
    case opcodes.getattr: {
      const { size, mode } = fstatSync(image);
      // The seconds of validity, the inode, the size, the mode, and the number of links.
      return struct(104, {
        0: 2 ** 30,
        16: 1,
        24: size % 2 ** 32,
        28: Math.floor(size / 2 ** 32),
        76: mode,
        80: 1,
      });
    }
    case opcodes.open:
      // FOPEN_DIRECT_IO, so that no cache hides the state of the disk.
      return struct(16, { 8: 1 });
    case opcodes.release:
      return nothing;
    case opcodes.read:
    case opcodes.write:
    case opcodes.fsync:
      obeyState(opcode);
      return hasFailed ? constants.errno.EIO : transfer(opcode);
    default:
      return constants.errno.ENOSYS;
  }
}

function obeyState(opcode: number): void {
  for (;;) {
    readSync(stateFile, stateText, 0, stateText.length, 0);
    const [state, value] = stateText.toString().split(' ', 2);
    hasFailed ||= state === 'fail';
    if (state === 'slow' && opcode === opcodes.fsync) Atomics.wait(sleeper, 0, 0, Number(value));
    if (state === 'cloud') Atomics.wait(sleeper, 0, 0, cloudDelay(opcode));
    if (state !== 'hang' || Date.now() >= Number(value)) return;
    Atomics.wait(sleeper, 0, 0, hangPollMs);
  }
}

function cloudDelay(opcode: number): number {
  if (opcode === opcodes.fsync) return cloud.flush();
  const size = request.readUInt32LE(at.size);
  return opcode === opcodes.read
    ? cloud.read(size, performance.now())
    : cloud.write(request.subarray(at.data, at.data + size), performance.now());
}

function transfer(opcode: number): Buffer {
  if (opcode === opcodes.fsync) return nothing;
  const [offset, size] = [Number(request.readBigUInt64LE(at.offset)), request.readUInt32LE(at.size)];
  if (opcode === opcodes.write) return struct(8, { 0: writeSync(image, request, at.data, size, offset) });
  return request.subarray(at.data, at.data + readSync(image, request, at.data, size, offset));
}

function reply(result: Buffer | number): void {
  const [error, body] = typeof result === 'number' ? [result, nothing] : [0, result];
  const header = struct(16, { 0: 16 + body.length, 4: -error >>> 0 });
  request.copy(header, at.id, at.id, at.id + 8);
  writevSync(kernel, [header, body]);
}

/** @param fields numbers of 32 bits, by their offsets. All other bytes are zero. */
function struct(bytes: number, fields: Readonly<Record<number, number>>): Buffer {
  const buffer = Buffer.allocUnsafe(bytes).fill(0);
  for (const [offset, value] of Object.entries(fields)) buffer.writeUInt32LE(value, Number(offset));
  return buffer;
}
