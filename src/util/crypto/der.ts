/** Reads the structure of ASN.1 values. Windows and Java also write BER, with indefinite lengths. */

export interface DerValue {
  readonly tag: number;
  /** With the tag and the length. */
  readonly bytes: Buffer;
  readonly content: Buffer;
}

const INDEFINITE = 0x80;
const MAX_DEPTH = 32;

/** The value at the start of `bytes`, or undefined if it is cut off. */
export function firstValue(bytes: Buffer, depth = 0): DerValue | undefined {
  const [tag, size] = bytes;
  if (tag === undefined || size === undefined || depth > MAX_DEPTH) return undefined;
  if (size === INDEFINITE) {
    let end = 2;
    while (bytes[end] !== 0 || bytes[end + 1] !== 0) {
      const inner = firstValue(bytes.subarray(end), depth + 1);
      if (inner === undefined) return undefined;
      end += inner.bytes.length;
    }
    return { tag, bytes: bytes.subarray(0, end + 2), content: bytes.subarray(2, end) };
  }
  const digits = Math.max(0, size - INDEFINITE);
  if (digits > 4 || bytes.length < 2 + digits) return undefined;
  const end = 2 + digits + (digits === 0 ? size : bytes.readUIntBE(2, digits));
  if (bytes.length < end) return undefined;
  return { tag, bytes: bytes.subarray(0, end), content: bytes.subarray(2 + digits, end) };
}

/** The members of a constructed value. Empty unless they fill it exactly. */
export function membersOf(value: DerValue | undefined): readonly DerValue[] {
  const members: DerValue[] = [];
  for (let rest = value?.content; rest !== undefined && rest.length > 0;) {
    const member = firstValue(rest);
    if (member === undefined) return [];
    members.push(member);
    rest = rest.subarray(member.bytes.length);
  }
  return members;
}
