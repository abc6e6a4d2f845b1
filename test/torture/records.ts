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

/** A session has gone on without a part of its state. */
export interface Wrong extends Omit<Refused, 'kind'> {
  readonly kind: 'wrong';
}

/** A session has got a right answer from another backend than before. */
export interface Carried {
  readonly kind: 'carried';
  readonly client: number;
  readonly done: number;
}

/** The role that the sessions with state switch to. */
export const sessionRole = 'torture_tenant';

export type WriterRecord =
  | Acknowledged
  | Warned
  | Refused
  | Wrong
  | Carried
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
  /** Whether each client keeps state in its session, and checks it in every answer. */
  readonly keepsState?: boolean;
}

export interface WritersConfig {
  readonly targets: readonly WriterTarget[];
  readonly table: string;
  readonly seconds: number;
  /** The number of statements that each client sends per second. */
  readonly rate: number;
}
