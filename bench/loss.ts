/** `bench loss`: how long clients wait when the primary fails, and how much of this time is due to pgcm. */
import { setTimeout as delay } from 'node:timers/promises';
import type { Playground } from '../playground/client.js';
import { repairCluster } from './cluster.js';
import { faults, restore, type FaultName } from './faults.js';
import { distinctFailures, type Figures } from './figures.js';
import type { Spread } from './measure.js';
import { loseUnderLoad, type LossResult } from './lose.js';
import { describeRun, lossFigures, lossEvents, summariseLosses, type LossFigures } from './loss-figures.js';
import { rateWarnings } from './under-load.js';

export interface LossBenchOptions {
  readonly fault: FaultName;
  readonly runs: number;
  readonly clients: number;
  /** Whether to move the etcd leader to the primary's host before each failure. */
  readonly leadsEtcd: boolean;
  readonly breakdown: boolean;
  readonly print: (line: string) => void;
  readonly signal: AbortSignal;
}

export interface LossReport extends Figures {
  readonly bench: 'loss';
  readonly fault: FaultName;
  readonly clients: number;
  readonly errors_per_client_max: number;
  /**
   * How long fencing took, in the runs in which a host was fenced. This time is included in `manager_ms`, the cluster
   * manager's share of the outage.
   */
  readonly fencing_ms?: Spread;
}

const leadMs = 3_000;
/**
 * The delay between runs. After the failed host is restored, its etcd member needs time to catch up, and Pacemaker
 * needs time to probe the resources on that host.
 */
const calmMs = 5_000;

export async function benchLoss(playground: Playground, options: LossBenchOptions): Promise<LossReport> {
  const { fault, runs, clients, print, signal } = options;
  await repairCluster(playground, signal);
  const figures: LossFigures[] = [];
  for (let number = 1; number <= runs; number++) {
    figures.push(await measure(playground, options, number));
    if (number < runs) await delay(calmMs, undefined, { signal });
  }
  print(`${runs} runs: ${faults[fault].words}`);
  return { bench: 'loss', fault, clients, ...summariseLosses(figures) };
}

async function measure(
  playground: Playground,
  { fault, clients, leadsEtcd, breakdown, print, signal }: LossBenchOptions,
  number: number,
): Promise<LossFigures> {
  const result = await loseUnderLoad(playground, { fault, clients, leadsEtcd, leadMs, signal });
  const { before, primary } = result;
  const figures = lossFigures(result);
  print(
    `run ${number}: ${before.primary.name} was lost, ${primary.name} is the new primary: ${describeRun(figures)}`,
  );
  for (const line of [...distinctFailures(result), ...accuracyWarnings(result, figures)]) print(`  ${line}`);
  if (breakdown) for (const line of lossEvents(result)) print(line);
  await restore(playground, fault, before.primary, primary, signal);
  return figures;
}

/** Reasons why the results of this run may be inaccurate. */
function accuracyWarnings({ faultTime }: LossResult, { rate }: LossFigures): string[] {
  const took = faultTime.to - faultTime.from;
  return [
    ...rateWarnings(rate),
    ...(took > 100
      ? [
          `manager_ms may be up to ${took.toFixed(0)} ms too high, because injecting the failure took that long`,
        ]
      : []),
  ];
}
