/** The clients of the torture test print these results, one JSON object per line. Times come from machineClock(). */

/** An insert that succeeded without a warning. Its row must never be lost. */
export interface Acknowledged {
  readonly kind: 'acknowledged';
  readonly client: number;
  readonly id: number;
  readonly sent: number;
  readonly done: number;
  /** The address and the timeline of the PostgreSQL server that wrote the row. Both are stored in the row. */
  readonly server: string;
  readonly timeline: number;
}

/**
 * An insert that returned a warning, for example because the wait for the synchronous standby was cancelled. The test
 * does not count this insert as acknowledged.
 */
export interface Warned {
  readonly kind: 'warned';
  readonly client: number;
  readonly id: number;
  readonly done: number;
  readonly message: string;
}

/** A failed insert or a failed connection attempt. */
export interface Refused {
  readonly kind: 'refused';
  readonly client: number;
  readonly done: number;
  readonly message: string;
}

export type WriterRecord =
  | Acknowledged
  | Warned
  | Refused
  | { readonly kind: 'started' }
  | { readonly kind: 'ended' };

/** A group of clients that connect to the same hosts. */
export interface WriterTarget {
  readonly name: string;
  /** If there are several hosts, each client searches for the host that accepts writes. */
  readonly hosts: readonly { readonly host: string; readonly port: number }[];
  readonly clients: number;
  /** After this time, a statement counts as failed, and the client closes the connection. */
  readonly timeoutMs: number;
}

export interface WritersConfig {
  readonly targets: readonly WriterTarget[];
  readonly table: string;
  readonly seconds: number;
  /** The number of statements that each client sends per second. */
  readonly rate: number;
}
