/** Runs clients that write through PgBouncer during a switchover or a failure, and collects their results. */
import type { Playground } from '../../playground/client.js';
import type { HostStatus } from '../../playground/protocol.js';
import { sql } from '../cluster/cluster.js';
import { InsideProgram } from './inside-program.js';
import type { Window } from '../common/measure.js';
import { patient } from '../cluster/patience.js';
import type { Ack, Failure, LoadConfig, LoadRecord, ProbeConfig, ProbeRecord, Target } from './records.js';
import { schemaOf, tables } from './schema.js';
import { cloudSyncMs } from '../common/hardware.js';

/** What the clients observed. */
export interface ClientsView {
  /** The measured period. It starts once all clients are connected, and ends when they are told to stop. */
  readonly window: Window;
  readonly acks: readonly Ack[];
  readonly failures: readonly Failure[];
}

/** The clients exit after this time if nobody has stopped them. */
const longestSeconds = 300;
/**
 * A client gives up on a statement after this time. The limit is longer than any switchover, so the benchmark measures
 * the full time that a client waits. A hanging statement can delay stopLoad() by up to this time.
 */
const statementTimeoutMs = 60_000;
const probeTimeoutMs = 1_000;

/** What the clients write. */
export interface Workload {
  readonly tables: number;
  /** How many inserts per second each client tries to make. */
  readonly rate: number;
}

/** The workload of the tests and the demo. */
export const oneTable: Workload = { tables: 1, rate: 55 };

/** Timers fire late, so the clients stay slightly below their rate. Below this one, the machine is overloaded. */
export function leastRateOf({ rate }: Workload): number {
  return Math.round(rate * 0.9);
}

/**
 * Returns a warning if the machine was too busy. `rate` is the number of inserts per second of the slowest client.
 * On slow disks, a low rate is expected.
 */
export function rateWarnings(rate: number, flushMs = 0, workload: Workload = oneTable): string[] {
  if (rate >= leastRateOf(workload) || flushMs > cloudSyncMs) return [];
  return [
    'the results of this run may be wrong, because this machine is too busy: ' +
      `the slowest client made only ${rate.toFixed(0)} inserts per second (minimum: ${leastRateOf(workload)})`,
  ];
}

/** Creates empty tables for the clients and the probers (see startProber). */
export async function makeTables(
  playground: Playground,
  primary: string,
  workload: Workload = oneTable,
): Promise<void> {
  await sql(playground, primary, schemaOf(workload.tables), 'app');
}

/** Spreads the clients evenly over the PgBouncers of these hosts. */
export function spreadClients(hosts: readonly HostStatus[], clients: number, idle = 0): Target[] {
  const used = hosts.slice(0, clients);
  return used.map(({ name, address }, index) => {
    const share = (all: number): number =>
      Math.floor(all / used.length) + (index < all % used.length ? 1 : 0);
    return {
      name,
      host: address,
      port: 6432,
      clients: share(clients),
      ...(idle > 0 && { idle: share(idle) }),
    };
  });
}

export function startLoad(
  playground: Playground,
  targets: readonly Target[],
  { rate }: Workload = oneTable,
  seconds: number = longestSeconds,
): Promise<InsideProgram<LoadRecord>> {
  return InsideProgram.start<LoadRecord>(playground, 'load-main', {
    targets,
    table: tables.load,
    seconds: patient(playground, seconds),
    rate,
    statementTimeoutMs: patient(playground, statementTimeoutMs),
  } satisfies LoadConfig);
}

/** Stops the load and waits until the last statement has been answered. */
export async function stopLoad(load: InsideProgram<LoadRecord>): Promise<ClientsView> {
  await load.stop(statementTimeoutMs + 15_000);
  const acks = load.records.filter((record) => record.kind === 'ack');
  const failures = load.records.filter((record) => record.kind === 'failure');
  const started = load.records.find((record) => record.kind === 'started');
  const ended = load.records.find((record) => record.kind === 'ended');
  if (started === undefined || ended === undefined)
    throw new Error('the clients of the benchmark did not report when they started and ended');
  return { acks, failures, window: { from: started.at, to: ended.stopped } };
}

/**
 * Starts a prober: a program that repeatedly checks whether PostgreSQL on the given host accepts writes. It connects
 * directly, without PgBouncer.
 */
export function startProber(
  playground: Playground,
  { address }: HostStatus,
  intervalMs: number,
): Promise<InsideProgram<ProbeRecord>> {
  return InsideProgram.start<ProbeRecord>(playground, 'prober-main', {
    host: address,
    port: 5432,
    table: tables.prober,
    seconds: patient(playground, longestSeconds),
    timeoutMs: patient(playground, probeTimeoutMs),
    intervalMs,
  } satisfies ProbeConfig);
}

/** The row ids that exist on this node. */
export async function idsOnNode(playground: Playground, node: string): Promise<ReadonlySet<number>> {
  const ids = await sql(playground, node, `select id from ${tables.load}`, 'app');
  return new Set(
    ids
      .split('\n')
      .filter((line) => line !== '')
      .map(Number),
  );
}
