/**
 * The settings and output records of the benchmark's helper programs. Each program prints one JSON object per line. All
 * timestamps are milliseconds on the machine's monotonic clock (see clock.ts). A route is the published address of the
 * primary.
 */

/** A statement that was acknowledged. */
export interface Ack {
  readonly kind: 'ack';
  /** The index of the client, starting at 0. No two clients share an index, even if they use different PgBouncers. */
  readonly client: number;
  readonly id: number;
  readonly sent: number;
  readonly done: number;
}

/** A failed statement, a lost connection, or a failed attempt to connect. The clients never retry a statement. */
export interface Failure {
  readonly kind: 'failure';
  readonly client: number;
  readonly during: 'statement' | 'idle' | 'connect';
  /** The row id, if a statement failed. */
  readonly id?: number;
  readonly sent: number;
  readonly done: number;
  readonly message: string;
}

/** All clients are connected and start to write. */
export interface Started {
  readonly kind: 'started';
  readonly at: number;
}

/** All clients have finished. `stopped` is the time at which the clients were asked to stop. */
export interface Ended {
  readonly kind: 'ended';
  readonly stopped: number;
  readonly at: number;
}

export type LoadRecord = Ack | Failure | Started | Ended;

/** A server, and the number of clients that connect to it. Usually, the server is a PgBouncer. */
export interface Target {
  readonly name: string;
  readonly host: string;
  /** More hosts to try besides `host`. A client uses the first host that accepts writes. */
  readonly others?: readonly string[];
  readonly port: number;
  readonly clients: number;
  /** How many more clients connect, and rest. Their failures count as those of this target's first client. */
  readonly idle?: number;
}

export interface LoadConfig {
  readonly targets: readonly Target[];
  readonly table: string;
  /** The clients stop on their own after this time, so they do not run forever if the benchmark is killed. */
  readonly seconds: number;
  /**
   * Statements per second, per client. A client waits for each statement to finish before it sends the next.
   */
  readonly rate: number;
  readonly statementTimeoutMs: number;
}

/**
 * An output record of the prober, a program that repeatedly checks whether a PostgreSQL server accepts writes. The
 * prober reports the initial state of the server, and then each change. Its last record is `ended`.
 */
export type ProbeRecord =
  | { readonly kind: 'recovery'; readonly at: number }
  /** The server acknowledged an insert. */
  | { readonly kind: 'writable'; readonly at: number }
  | { readonly kind: 'unreachable'; readonly at: number; readonly message: string }
  | { readonly kind: 'ended'; readonly looks: number; readonly longestGap: number };

export interface ProbeConfig {
  /** For a connection, and for a statement. */
  readonly timeoutMs?: number;
  readonly host: string;
  readonly port: number;
  readonly table: string;
  readonly seconds: number;
  readonly intervalMs: number;
}

export interface HandoverConfig {
  /** The folder with the programs of PostgreSQL. */
  readonly programs: string;
  readonly runs: number;
  /** Where each of the two servers keeps its data. */
  readonly parents: readonly [string, string];
  readonly sharedBuffers: string;
  readonly tables: number;
  readonly clients: number;
  /** Statements per second, per client. */
  readonly rate: number;
}

/** `ms`: the time from the request for a fast shutdown until the former standby has acknowledged a write. */
export type HandoverRecord = { readonly kind: 'handover'; readonly ms: number } | { readonly kind: 'ended' };

/** Settings for a group of simulated proxies. The proxies are numbered from `first` to `end` - 1. */
export interface ProxiesConfig {
  readonly first: number;
  readonly end: number;
  readonly endpoints: readonly string[];
  readonly masterKey: string;
  readonly seconds: number;
  /** If true, the program also reports each route that a proxy has applied. */
  readonly tellApplied?: boolean;
}

export type ProxiesRecord =
  /** All proxies are registered and use the published route. */
  | { readonly kind: 'started'; readonly at: number }
  /** The proxy has written the route to PgBouncer's config file, and PgBouncer has loaded that file. */
  | { readonly kind: 'applied'; readonly at: number; readonly proxy: string; readonly revision: number }
  /** A warning or an error in the log of a proxy. */
  | { readonly kind: 'complaint'; readonly at: number; readonly proxy: string; readonly text: string }
  /** `rssMb`: the peak memory of the process, in 10^6 bytes. */
  | { readonly kind: 'ended'; readonly at: number; readonly rssMb: number };

/** The role of an etcd member. */
export const etcdRoles = ['follower', 'leader'] as const;
export type EtcdRole = (typeof etcdRoles)[number];

/** Arguments of routes-main.js, the program that takes the measurements for the command `bench routes`. */
export interface RoutesConfig {
  /** The measurement is repeated with each of these numbers of proxies. The last number gives the main result. */
  readonly sizes: readonly number[];
  /** The number of new routes to publish in each measurement. Five extra routes then follow in quick succession. */
  readonly puts: number;
  /**
   * After a third of the routes are published, the benchmark kills the etcd member that has this role. Killing the
   * leader interrupts all etcd watches.
   */
  readonly kill: EtcdRole;
  /** How long to measure resource usage while no routes are published. */
  readonly idleSeconds: number;
}
