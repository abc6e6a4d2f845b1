/** Chooses and runs a benchmark that measures pgcm on a playground. */
import { clusterNames } from '../../playground/clusters/kinds.js';
import { agentNames } from '../../playground/plan.js';
import { benchArchive } from '../backup/archive.js';
import type { Values } from './arguments.js';
import { benchBackup } from '../backup/backups.js';
import { runNumbers, type Benchmark } from '../common/benchmark.js';
import { busyBenchmark } from '../switchover/busy.js';
import { compare, compareBackups } from '../common/compare.js';
import { delayed } from '../switchover/delayed.js';
import { faultNames } from '../loss/faults.js';
import { idleBenchmark } from '../idle/idle.js';
import { withEqualPriority } from '../installed/priority.js';
import { withPooling } from '../installed/pool-mode.js';
import { longReportBenchmark } from '../switchover/long-report.js';
import { lossBenchmark } from '../loss/loss.js';
import { milliseconds, oneOf, someOf, UsageError, wholeNumber } from './program.js';
import type { SwitchoverOptions } from '../switchover/switchover-run.js';
import { benchWithPgbench, benchWithProxies, switchoverBenchmark } from '../switchover/switchover.js';
import { withPlayground, type PlaygroundChoice } from '../cluster/with-playground.js';
import { benchCold } from '../switchover/cold.js';
import { benchWarm } from '../switchover/warm.js';
import { benchRecycled } from '../switchover/recycled.js';
import { sizeSteps } from '../size/jobs.js';
import { benchSize } from '../size/size.js';
import { isInstalled, silenceIn, speedOf, workloadOf } from './conditions.js';

type Name = 'switchover' | 'loss' | 'idle' | 'backup' | 'archive' | 'size';
type Output = Pick<SwitchoverOptions, 'print' | 'signal'>;

/** @returns the report */
export function benchOnPlayground(bench: Name, values: Values, output: Output): Promise<object> {
  const needsNative = bench === 'backup' || bench === 'archive' || bench === 'size';
  const choice = choosePlayground(bench, needsNative ? { ...values, cluster: 'native' } : values, output);
  const isIdle = bench === 'idle';
  const runs = wholeNumber('runs', values.runs ?? (isIdle ? '2' : bench === 'size' ? '1' : '5'), 1);
  if (bench === 'backup')
    return withPlayground(choice, (playground) =>
      benchBackup(playground, { runs, scale: scaleOf(values), ...output }),
    );
  if (bench === 'size') {
    const gigabytes = gigabytesIn(values.gigabytes ?? '2');
    const shape = {
      gigabytes,
      dirtyMegabytes: wholeNumber('dirty', values.dirty ?? String(Math.ceil(gigabytes * 266)), 1),
      relations: wholeNumber('relations', values.relations ?? '15000', 20),
    };
    const only = someOf('only', values.only, sizeSteps);
    return benchSize(choice, { runs, shape, only, against: values.against, ...output });
  }
  if (bench === 'archive') {
    const seconds = wholeNumber('seconds', values.seconds ?? '300', 10);
    const clients = wholeNumber('clients', values.clients ?? '8', 1);
    const options = { seconds, clients, scale: scaleOf(values), ...output };
    return withPlayground(choice, (playground) => benchArchive(playground, options));
  }
  const proxies = wholeNumber('proxies', values.proxies ?? '0', 0);
  if (bench === 'switchover' && (values.pgbench || proxies > 0)) {
    const options = { ...switchoverOptions(values, output), runs };
    const pgbench = { scale: scaleOf(values), rate: wholeNumber('pgbench-rate', values['pgbench-rate'], 1) };
    return withPlayground<object>(choice, (playground) =>
      values.pgbench
        ? benchWithPgbench(playground, options, pgbench)
        : benchWithProxies(playground, options, proxies),
    );
  }
  if (values.recycled !== undefined) {
    const files = wholeNumber('recycled', values.recycled, 1);
    const options = { ...switchoverOptions(values, output), runs, files };
    return withPlayground(choice, (playground) => benchRecycled(playground, options));
  }
  if (values.warm) {
    const options = { ...switchoverOptions(values, output), runs, gigabytes: 3 };
    return withPlayground({ ...choice, installed: { isOnDisk: true } }, (playground) =>
      benchWarm(playground, options),
    );
  }
  if (values.cold) {
    const options = { ...output, runs, scale: scaleOf(values) };
    return withPlayground({ ...choice, installed: { isOnDisk: true } }, (playground) =>
      benchCold(playground, options),
    );
  }
  const chosen = chooseBenchmark(bench, values, output);
  const inMode = values.pooled ? withPooling(chosen) : chosen;
  const plain = values['equal-priority'] ? withEqualPriority(inMode) : inMode;
  const benchmark: Benchmark<unknown, object> =
    values.delay === undefined ? plain : delayed(plain, milliseconds('delay', values.delay));
  const runsPerBlock = wholeNumber('block', values.block ?? (isIdle ? '1' : '5'), 1);
  if (values.against !== undefined)
    return compare(benchmark, choice, { against: values.against, runs, runsPerBlock });
  if (values.backups) return compareBackups(benchmark, choice, { runs, runsPerBlock });
  const block = { numbers: runNumbers(isIdle ? 1 : runs), isOtherBuild: false };
  return withPlayground(choice, async (playground) =>
    benchmark.report(await benchmark.measure(playground, block)),
  );
}

function choosePlayground(bench: Name, values: Values, { print, signal }: Output): PlaygroundChoice {
  const cluster = oneOf('cluster', values.cluster ?? 'native', clusterNames);
  return {
    name: values.name ?? 'bench',
    installed: isInstalled(values) ? {} : undefined,
    speed: speedOf(bench, values),
    up: {
      cluster,
      agent: oneOf('agent', values.agent, agentNames),
      release: values.release,
    },
    running: values.name !== undefined,
    keep: values.keep,
    log: print,
    signal,
  };
}

function chooseBenchmark(bench: Name, values: Values, output: Output): Benchmark<unknown, object> {
  if (bench === 'idle') {
    return idleBenchmark({
      settleSeconds: wholeNumber('settle', values.settle, 0),
      seconds: wholeNumber('seconds', values.seconds ?? '60', 1),
      ...output,
    });
  }
  if (bench === 'loss') {
    return lossBenchmark({
      fault: oneOf('fault', values.fault ?? 'power', faultNames),
      clients: wholeNumber('clients', values.clients ?? '8', 1),
      workload: workloadOf(values),
      leadsEtcd: values['leads-etcd'],
      silence: silenceIn(values),
      breakdown: values.breakdown,
      ...output,
    });
  }
  const options = switchoverOptions(values, output);
  if (values.busy) return busyBenchmark(options, scaleOf(values));
  if (values.report)
    return longReportBenchmark(options, wholeNumber('report-seconds', values['report-seconds'], 1));
  return switchoverBenchmark(options);
}

function switchoverOptions(values: Values, output: Output): SwitchoverOptions {
  const { before, after } = defaultSeconds(values);
  const clients = wholeNumber('clients', values.clients ?? '9', 1);
  return {
    clients,
    idle: wholeNumber('sessions', values.sessions ?? String(clients), clients) - clients,
    workload: workloadOf(values),
    // With --busy, the first second is a warm-up, and the rest gives the throughput before the switchover.
    leadMs: wholeNumber('before', values.before ?? before, values.busy ? 2 : 1) * 1_000,
    afterMs: wholeNumber('after', values.after ?? after, 1) * 1_000,
    breakdown: values.breakdown,
    ...output,
  };
}

function defaultSeconds({ pgbench, busy, against, backups }: Values): { before: string; after: string } {
  // pgbench needs time to make buffers dirty.
  if (pgbench) return { before: '10', after: '10' };
  if (busy) return { before: '6', after: '5' };
  return against === undefined && !backups ? { before: '3', after: '3' } : { before: '1', after: '1' };
}

function gigabytesIn(text: string): number {
  if (/^\d+(\.\d+)?$/.test(text) && Number(text) > 0) return Number(text);
  throw new UsageError(`--gigabytes: '${text}' is not a size such as 2 or 0.5`);
}

function scaleOf(values: Values): number {
  return wholeNumber('pgbench-scale', values['pgbench-scale'], 1);
}
