/**
 * Takes the primary or its synchronous standby down while clients are writing, and records what the clients see.
 * Meanwhile, each node is watched by a prober: a program that repeatedly checks whether the node accepts writes.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import type { HostStatus } from '../../playground/protocol.js';
import { machineClock } from '../common/clock.js';
import { rolesOf, type Roles } from '../cluster/cluster.js';
import { daemonLines, type DaemonLine } from '../cluster/daemon-logs.js';
import { leadOn } from '../cluster/etcd-members.js';
import { faults, type FaultName } from './faults.js';
import { fencingOf } from './fencing.js';
import type { InsideProgram } from '../load/inside-program.js';
import { patient } from '../cluster/patience.js';
import type { LoadRecord, ProbeRecord, Target } from '../load/records.js';
import {
  idsOnNode,
  makeTables,
  spreadClients,
  startLoad,
  startProber,
  stopLoad,
  type ClientsView,
  type Workload,
} from '../load/under-load.js';

export interface LossOptions {
  readonly fault: FaultName;
  /** The number of clients. They use all PgBouncers except the one on the host that fails. */
  readonly clients: number;
  /** Whether to move the etcd leader to the host that will fail. */
  readonly leadsEtcd: boolean;
  /** How long the clients write before the failure, and again after the recovery. */
  readonly leadMs: number;
  /** The default is `oneTable`. */
  readonly workload?: Workload;
  /** The clients keep writing until this has ended. */
  readonly beforeStop?: () => Promise<void>;
  readonly signal: AbortSignal;
}

export interface LossResult extends ClientsView {
  readonly before: Roles;
  /** The start time and the end time of the fault injection. */
  readonly faultTime: { readonly from: number; readonly to: number };
  /** The primary after the failure. */
  readonly primary: HostStatus;
  /** The time at which this primary acknowledged its first write after the failure. */
  readonly writable: number;
  readonly targets: readonly Target[];
  /** The row ids that exist on the new primary. */
  readonly present: ReadonlySet<number>;
  /** How long it took to fence the lost host, in ms, or undefined if the host was not fenced. */
  readonly fencing: number | undefined;
  /** The lines that `pgcm supervise` and `pgcm proxy` logged after the failure. Hosts without power are left out. */
  readonly daemons: readonly DaemonLine[];
}

interface Writable {
  readonly node: HostStatus;
  readonly at: number;
}

type Probers = ReadonlyMap<HostStatus, InsideProgram<ProbeRecord>>;

/**
 * The interval between two probes. Each prober takes CPU time from the cluster. This benchmark runs one prober per
 * node, so it uses a longer interval than `bench switchover`, which runs only one prober.
 */
const probeIntervalMs = 10;
const pollMs = 50;
/** If writes do not resume within this time, the benchmark gives up. Writes normally resume much sooner. */
const recoveredWithinMs = 90_000;

export async function loseUnderLoad(playground: Playground, options: LossOptions): Promise<LossResult> {
  const { signal } = options;
  const before = await rolesOf(playground);
  const fault = faults[options.fault];
  const lost = before[fault.victim];
  await makeTables(playground, before.primary.name, options.workload);
  const bouncers = await playground.hostsWith('proxy');
  const survivors = bouncers.filter(({ name }) => name !== lost.name);
  const targets = spreadClients(survivors, options.clients);
  const nodes = await playground.hosts('postgres');
  const probers: Probers = new Map(
    await Promise.all(
      nodes.map(async (node) => [node, await startProber(playground, node, probeIntervalMs)] as const),
    ),
  );
  const load = await startLoad(playground, targets, options.workload);
  try {
    const states = [...probers].map(([{ name }, prober]) =>
      prober.reached(name === before.primary.name ? 'writable' : 'recovery', signal),
    );
    await Promise.all([...states, load.reached('started', signal)]);
    const strike = await fault.prepare(playground, lost);
    await delay(options.leadMs, undefined, { signal });
    if (options.leadsEtcd) await leadOn(playground, lost);
    const from = machineClock();
    await strike();
    const faultTime = { from, to: machineClock() };
    // A primary that loses its standby stays writable for its prober. Only the clients notice that commits wait.
    const findWritable = (): Writable | undefined =>
      firstWritable(probers, faultTime.from) ??
      (fault.victim === 'sync' ? firstCommit(before.primary, load.records, faultTime.to) : undefined);
    const { node, at } = await waitForClients(
      load,
      findWritable,
      patient(playground, recoveredWithinMs),
      options,
    );
    await delay(options.leadMs, undefined, { signal });
    await options.beforeStop?.();
    const clients = await stopLoad(load);
    await Promise.all([...probers.values()].map((prober) => prober.stop(patient(playground, 5_000))));
    return {
      ...{ before, faultTime, primary: node, writable: at, targets, ...clients },
      present: await idsOnNode(playground, node.name),
      fencing: await fencingOf(
        playground,
        nodes.map(({ name }) => name).filter((name) => name !== lost.name),
        lost.name,
      ),
      daemons: await daemonLines(playground, { started: faultTime.from, ended: machineClock() }),
    };
  } finally {
    load.kill();
    for (const prober of probers.values()) prober.kill();
  }
}

/**
 * Waits until a node accepts writes. Then waits until every client has completed a new write.
 * @throws if this takes longer than `withinMs`
 */
async function waitForClients(
  load: InsideProgram<LoadRecord>,
  findWritable: () => Writable | undefined,
  withinMs: number,
  { clients, signal }: LossOptions,
): Promise<Writable> {
  const deadline = machineClock() + withinMs;
  for (;;) {
    const writable = findWritable();
    const answered = writable === undefined ? 0 : answeredSince(load.records, writable.at).size;
    if (writable !== undefined && answered === clients) return writable;
    if (machineClock() > deadline) {
      throw new Error(
        writable === undefined
          ? `${withinMs / 1_000} s after the failure, still no node accepts writes`
          : `${writable.node.name} accepts writes, but after ${withinMs / 1_000} s only ${answered} of ${clients} clients can write`,
      );
    }
    await delay(pollMs, undefined, { signal });
  }
}

function firstWritable(probers: Probers, since: number): Writable | undefined {
  const found = [...probers].flatMap(([node, { records }]) => {
    const record = records.find((one) => one.kind === 'writable' && one.at > since);
    return record?.kind === 'writable' ? [{ node, at: record.at }] : [];
  });
  return found.sort((one, other) => one.at - other.at)[0];
}

/** The first acknowledgement of a statement that was sent after `since`. */
export function firstCommit(
  node: HostStatus,
  records: readonly LoadRecord[],
  since: number,
): Writable | undefined {
  const record = records.find((one) => one.kind === 'ack' && one.sent > since);
  return record?.kind === 'ack' ? { node, at: record.done } : undefined;
}

/** The clients that sent a statement after `since` and got an acknowledgement for it. */
export function answeredSince(records: readonly LoadRecord[], since: number): ReadonlySet<number> {
  const clients = new Set<number>();
  for (let index = records.length - 1; index >= 0; index--) {
    const record = records[index];
    if (record?.kind !== 'ack') continue;
    if (record.sent > since) clients.add(record.client);
    // The loop runs from the newest answer to the oldest, so it can stop at the first answer older than `since`.
    if (record.done < since) break;
  }
  return clients;
}
