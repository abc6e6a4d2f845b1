/**
 * pgcm's daemons and etcd have a raised priority. All hosts of a benchmark share this machine's processors, so the
 * daemons of one host starve PostgreSQL and the clients of the others. Separate hosts cannot do that.
 */
import type { Playground } from '../../playground/client.js';
import { UsageError } from '../cli/program.js';
import type { Benchmark } from '../common/benchmark.js';
import { InstalledCluster } from './cluster.js';

/** While `work` runs, the daemons have the priority of all other processes. None of them may restart meanwhile. */
export async function atEqualPriority<T>(playground: Playground, work: () => Promise<T>): Promise<T> {
  if (!(playground instanceof InstalledCluster))
    throw new UsageError(
      `--equal-priority needs installed hosts, but '${playground.paths.name}' was not started with --installed`,
    );
  try {
    await setNice(playground, '0');
    return await work();
  } finally {
    await setNice(playground, '$(systemctl show --value --property=Nice $unit)');
  }
}

export function withEqualPriority<Run>(benchmark: Benchmark<Run, object>): Benchmark<Run, object> {
  return {
    measure: (playground, block) => atEqualPriority(playground, () => benchmark.measure(playground, block)),
    report: (runs) => ({ ...benchmark.report(runs), equal_priority: true }),
  };
}

/** Each thread has a value of its own, and the daemon's session (autogroup) has one more. */
async function setNice(playground: Playground, value: string): Promise<void> {
  const script = `for unit in pgcm-etcd pgcm-supervise pgcm-proxy; do
      pid=$(systemctl show --value --property=MainPID $unit)
      [ "$pid" != 0 ] || continue
      nice=${value}
      for thread in $(ls /proc/$pid/task); do
        renice --priority $nice --pid $thread || [ ! -e /proc/$pid/task/$thread ]
      done
      [ ! -e /proc/$pid/autogroup ] || echo $nice >/proc/$pid/autogroup
    done`;
  for (const { name } of await playground.hosts()) {
    const { status, stdout, stderr } = await playground.exec(name, ['sh', '-ec', script]);
    if (status !== 0 || stdout === '')
      throw new Error(`${name}: cannot set the priority of pgcm's daemons: ${stderr.trim() || 'none runs'}`);
  }
}
