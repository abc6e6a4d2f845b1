/**
 * Runs one switchover under load, and records what the clients see. The synchronous standby becomes the new primary. A
 * separate program, the prober, repeatedly checks whether that standby accepts writes yet.
 */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import type { HostKind } from '../../playground/plan.js';
import { commandHost, isPrimary, rolesOf, type Roles } from '../cluster/cluster.js';
import { daemonLines, moveIssuedAt, patroniAskedAt, type DaemonLine } from '../cluster/daemon-logs.js';
import { runFailover, type FailoverRun } from '../cluster/failover-command.js';
import { patient } from '../cluster/patience.js';
import type { ProbeRecord, Target } from '../load/records.js';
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

/** A group of clients. They are spread evenly over the PgBouncers of the selected hosts. */
export interface Spread {
  /** Only hosts of these kinds, such as `postgres`, are selected. The default is every host with a PgBouncer. */
  readonly kinds?: readonly HostKind[];
  readonly clients: number;
  /** How many more clients are connected, and rest. */
  readonly idle?: number;
}

export interface SwitchOptions {
  /** The groups of clients. Each group specifies its number of clients and the PgBouncers that they use. */
  readonly spread: readonly Spread[];
  /** How long the clients write before `pgcm failover` starts. */
  readonly leadMs: number;
  /** How long they write after it exits. The default is `leadMs`. */
  readonly afterMs?: number;
  readonly format: 'json' | 'logfmt';
  /** More flags for `pgcm failover`. */
  readonly flags?: readonly string[];
  /** Starts an extra workload. The workload starts before the clients and stops after them. */
  readonly extraLoad?: (roles: Roles) => Promise<{ stop(): Promise<void> }>;
  /** Runs immediately before `pgcm failover` starts. */
  readonly beforeCommand?: () => Promise<void>;
  readonly onLog?: (line: string) => void;
  /** The default is `oneTable`. */
  readonly workload?: Workload;
  /** The clients keep writing until this has ended. */
  readonly beforeStop?: () => Promise<void>;
  readonly signal: AbortSignal;
}

export interface SwitchResult extends ClientsView {
  readonly before: Roles;
  /** The nodes that accept writes after `pgcm failover` has exited. */
  readonly primaries: readonly string[];
  readonly command: FailoverRun;
  readonly targets: readonly Target[];
  /** The row ids that exist on the new primary. Empty if there is no primary. */
  readonly present: ReadonlySet<number>;
  /** What `pgcm supervise` and `pgcm proxy` logged during the run. */
  readonly daemons: readonly DaemonLine[];
  /** The time at which the cluster manager was asked to move the primary. */
  readonly moveIssued: number | undefined;
  /** The time at which the new primary acknowledged the prober's first write. */
  readonly writable: number | undefined;
  /** The longest time between two consecutive probes. */
  readonly longestProbeGap: number;
}

/** Each probe takes CPU time from the switchover. */
const probeIntervalMs = 20;

export async function switchUnderLoad(playground: Playground, options: SwitchOptions): Promise<SwitchResult> {
  const { signal } = options;
  const before = await rolesOf(playground);
  await makeTables(playground, before.primary.name, options.workload);
  const targets = await targetsOf(playground, options.spread);
  const extraLoad = await options.extraLoad?.(before);
  const prober = await startProber(playground, before.sync, probeIntervalMs);
  const load = await startLoad(playground, targets, options.workload);
  try {
    await Promise.all([prober.reached('recovery', signal), load.reached('started', signal)]);
    await delay(options.leadMs, undefined, { signal });
    const host = await commandHost(playground, before);
    await options.beforeCommand?.();
    // Shortly after a boot, another standby may become the synchronous one meanwhile.
    const flags = ['--to', before.sync.name, ...(options.flags ?? [])];
    const command = await runFailover(playground, host, { ...options, flags });
    await delay(options.afterMs ?? options.leadMs, undefined, { signal });
    await options.beforeStop?.();
    const clients = await stopLoad(load);
    await prober.stop(patient(playground, 5_000));
    await extraLoad?.stop();
    const seen = { before, command, targets, ...clients, ...readProber(prober.records) };
    return { ...seen, ...(await afterwards(playground, before, command)) };
  } finally {
    load.kill();
    prober.kill();
    await extraLoad?.stop();
  }
}

async function targetsOf(playground: Playground, spread: readonly Spread[]): Promise<Target[]> {
  const hosts = await playground.hostsWith('proxy');
  return spread.flatMap(({ kinds, clients, idle }) =>
    spreadClients(
      hosts.filter(({ kind }) => kinds?.includes(kind) ?? true),
      clients,
      idle,
    ),
  );
}

function readProber(records: readonly ProbeRecord[]): Pick<SwitchResult, 'writable' | 'longestProbeGap'> {
  const writable = records.find((record) => record.kind === 'writable');
  const ended = records.find((record) => record.kind === 'ended');
  return { writable: writable?.at, longestProbeGap: ended?.longestGap ?? Number.NaN };
}

async function afterwards(
  playground: Playground,
  { primary: old, sync }: Roles,
  command: FailoverRun,
): Promise<Pick<SwitchResult, 'primaries' | 'present' | 'daemons' | 'moveIssued'>> {
  const nodes = (await playground.hosts('postgres')).map(({ name }) => name);
  const answers = await Promise.all(nodes.map((name) => isPrimary(playground, name)));
  const primaries = nodes.filter((_, index) => answers[index]);
  const [primary] = primaries;
  const daemons = await daemonLines(playground, command);
  return {
    primaries,
    daemons,
    present: primary === undefined ? new Set() : await idsOnNode(playground, primary),
    moveIssued: (await patroniAskedAt(playground, old.name, command)) ?? moveIssuedAt(daemons, sync.name),
  };
}

/**
 * Each target is a PgBouncer with some clients. The clients are numbered from 0, starting with the first target.
 * Returns the client numbers of the targets that satisfy `match`.
 */
export function clientsOf(targets: readonly Target[], match: (target: Target) => boolean): number[] {
  return targets
    .flatMap((target) => Array.from({ length: target.clients }, () => target))
    .flatMap((target, number) => (match(target) ? [number] : []));
}
