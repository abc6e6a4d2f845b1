/** The kernel and FUSE add their own time, so that a program sees about 1 ms. */
const flushMs = 0.6;
const bytesPerMs = 125_000;
/** A shorter sleep would be too inexact. */
const leastDelayMs = 1;
/** The magic number and the type of the block that ends a transaction in ext4's journal. */
const commitHeader = Buffer.from('c03b399800000002', 'hex');

/** Calculates how long each request takes on a disk with 1 ms for a sync, and 125 MB/s. All times are in ms. */
export class CloudDisk {
  #busyUntil = 0;
  #hasCommitted = false;

  read(bytes: number, now: number): number {
    return this.#transfer(bytes, now);
  }

  write(data: Buffer, now: number): number {
    this.#hasCommitted ||= commitHeader.equals(data.subarray(0, commitHeader.length));
    return this.#transfer(data.length, now);
  }

  /** On a loop device, ext4 flushes before and after a commit block. Both belong to one sync, so the second is free. */
  flush(): number {
    const isFree = this.#hasCommitted;
    this.#hasCommitted = false;
    return isFree ? 0 : flushMs;
  }

  #transfer(bytes: number, now: number): number {
    // The time between two requests of a long transfer is not lost, as on a disk with a queue.
    this.#busyUntil = Math.max(this.#busyUntil, now - leastDelayMs) + bytes / bytesPerMs;
    const delay = this.#busyUntil - now;
    return delay < leastDelayMs ? 0 : delay;
  }
}
