/** Parses a WAL position (LSN) such as `0/1B84D18`. Returns undefined if the text is not an LSN. */
export function parsePosition(text: string): bigint | undefined {
  const match = /^([0-9A-Fa-f]{1,8})\/([0-9A-Fa-f]{1,8})$/.exec(text);
  if (match === null) return undefined;
  return (BigInt(`0x${match[1]}`) << 32n) | BigInt(`0x${match[2]}`);
}

export function formatPosition(position: bigint): string {
  return `${(position >> 32n).toString(16)}/${(position & 0xffff_ffffn).toString(16)}`.toUpperCase();
}

/** An earlier timeline, from one line of a timeline history file. */
export interface TimelineSwitch {
  readonly timeline: number;
  /** The WAL position at which this timeline ended and the next timeline began. */
  readonly position: bigint;
}
