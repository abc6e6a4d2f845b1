/** CRC-32C, the checksum of WAL records. Node.js does not have it. */

const POLYNOMIAL = 0x82f63b78;

/** Row n has the checksum of each byte when n zeros follow it, so that one step can take eight bytes. */
const TABLE = new Int32Array(8 * 256);
for (let i = 0; i < TABLE.length; i += 1) {
  let crc = i < 256 ? i : (TABLE[i - 256] ?? 0);
  for (let bit = 0; bit < 8; bit += 1) crc = (crc >>> 1) ^ (crc & 1 ? POLYNOMIAL : 0);
  TABLE[i] = crc;
}

const entry = (row: number, byte: number): number => TABLE[(row << 8) | (byte & 0xff)] ?? 0;

/** @param before the checksum of the bytes that precede these */
export function crc32c(bytes: DataView, from: number, to: number, before = 0): number {
  let crc = ~before;
  let at = from;
  for (; at + 8 <= to; at += 8) {
    const low = crc ^ bytes.getInt32(at, true);
    const high = bytes.getInt32(at + 4, true);
    crc = entry(7, low) ^ entry(6, low >> 8) ^ entry(5, low >> 16) ^ entry(4, low >> 24);
    crc ^= entry(3, high) ^ entry(2, high >> 8) ^ entry(1, high >> 16) ^ entry(0, high >> 24);
  }
  for (; at < to; at += 1) crc = entry(0, crc ^ bytes.getUint8(at)) ^ (crc >>> 8);
  return ~crc;
}
