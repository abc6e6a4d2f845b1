/** `bench idle`: how much CPU time and memory `supervise` and `proxy` use on an idle cluster. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../../playground/client.js';
import type { HostStatus } from '../../playground/protocol.js';
import { inTurn, type Benchmark } from '../common/benchmark.js';
import { parseStat, usageOf, type Usage } from './process-tree.js';

/** Averages over all hosts and the whole measurement. Memory is in MB (10^6 bytes). */
export interface Cost {
  readonly rss_mb: number;
  readonly cpu_s_per_min: number;
}

export interface IdleReport {
  readonly supervise: Cost;
  readonly proxy: Cost;
}

export interface IdleOptions {
  /** How long to wait before the measurement. */
  readonly settleSeconds: number;
  /** How long to measure. */
  readonly seconds: number;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

type Daemon = keyof IdleReport;

interface Sample {
  readonly host: string;
  readonly daemon: Daemon;
  readonly pid: number;
  readonly at: number;
  readonly usage: Usage;
}

const sampleEveryMs = 5_000;

export function idleBenchmark(options: IdleOptions): Benchmark<IdleReport, IdleReport> {
  return {
    measure: (playground, { numbers }) => inTurn(numbers, () => measure(playground, options)),
    report: (runs) => ({
      supervise: meanCost(runs.map(({ supervise }) => supervise)),
      proxy: meanCost(runs.map(({ proxy }) => proxy)),
    }),
  };
}

async function measure(playground: Playground, options: IdleOptions): Promise<IdleReport> {
  const { settleSeconds, seconds, print, signal } = options;
  print(`waiting for ${settleSeconds} s, so that the cluster can become idle`);
  await delay(settleSeconds * 1_000, undefined, { signal });
  print(`measuring supervise and proxy for ${seconds} s`);
  const samples: Sample[] = [];
  const end = performance.now() + seconds * 1_000;
  for (;;) {
    samples.push(...(await sampleAll(playground)));
    const left = end - performance.now();
    if (left <= 0) break;
    await delay(Math.min(sampleEveryMs, left), undefined, { signal });
  }
  return { supervise: cost(samples, 'supervise', print), proxy: cost(samples, 'proxy', print) };
}

async function sampleAll(playground: Playground): Promise<Sample[]> {
  const hosts = await playground.hostsWith('proxy');
  return (await Promise.all(hosts.map((host) => sample(playground, host)))).flat();
}

async function sample(playground: Playground, { name, kind }: HostStatus): Promise<Sample[]> {
  const all: readonly Daemon[] = ['supervise', 'proxy'];
  const daemons = all.filter((daemon) => playground.cluster.daemons[daemon].includes(kind));
  // Read /proc/PID/stat of all processes with a single command. When a child process exits, Linux adds its CPU time to
  // the parent. With separate commands, we could count that time twice: first in the child, then in the parent.
  const pidsOf = daemons.map((daemon) => `${playground.pidOf(daemon)}; echo; `).join('');
  const script = `${pidsOf}echo --; cat /proc/[0-9]*/stat 2>/dev/null; :`;
  const { stdout, stderr } = await playground.exec(name, ['sh', '-c', script]);
  const at = performance.now();
  const [pids = '', processes = ''] = stdout.split('--\n');
  const stats = processes.split('\n').flatMap((line) => parseStat(line) ?? []);
  const numbers = pids
    .split(/\s+/)
    .filter((word) => word !== '')
    .map(Number);
  return daemons.map((daemon, index) => {
    const pid = numbers[index] ?? Number.NaN;
    const usage = usageOf(pid, stats);
    if (usage === undefined) throw new Error(`pgcm ${daemon} is not running on ${name}: ${stderr.trim()}`);
    return { host: name, daemon, pid, at, usage };
  });
}

function cost(samples: readonly Sample[], daemon: Daemon, print: (line: string) => void): Cost {
  const own = samples.filter((one) => one.daemon === daemon);
  const hosts = [...new Set(own.map(({ host }) => host))];
  const costs = hosts.map((host) => {
    const here = own.filter((one) => one.host === host);
    const [first, last] = [here[0], here.at(-1)];
    if (first === undefined || last === undefined || first.pid !== last.pid) {
      throw new Error(`pgcm ${daemon} on ${host} was restarted during the measurement`);
    }
    const minutes = (last.at - first.at) / 60_000;
    const found = {
      rss_mb: mean(here.map(({ usage }) => usage.rssMb)),
      cpu_s_per_min: (last.usage.cpuSeconds - first.usage.cpuSeconds) / minutes,
    };
    print(
      `${host}: ${daemon}: ${found.rss_mb.toFixed(1)} MB, ${found.cpu_s_per_min.toFixed(2)} s of CPU time per minute`,
    );
    return found;
  });
  return meanCost(costs);
}

function meanCost(costs: readonly Cost[]): Cost {
  return {
    rss_mb: rounded(mean(costs.map(({ rss_mb }) => rss_mb))),
    cpu_s_per_min: rounded(mean(costs.map(({ cpu_s_per_min }) => cpu_s_per_min))),
  };
}

function mean(values: readonly number[]): number {
  return values.reduce((sum, value) => sum + value, 0) / values.length;
}

function rounded(value: number): number {
  return Math.round(value * 100) / 100;
}
