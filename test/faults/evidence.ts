import { messageOf } from '../../playground/errors.js';
import type { Cluster } from '../acceptance/cluster.js';
import type { FailoverRun } from '../acceptance/failover-run.js';
import type { Load } from './load.js';

/** The sizes of the log files at the start of a test case. A failure report uses them to skip older log lines. */
export type Marks = readonly { readonly host: string; readonly service: string; readonly size: number }[];

const services = ['pgcm-supervise', 'pgcm-proxy', 'pgbouncer'];
const longest = 60_000;

export async function logMarks(cluster: Cluster): Promise<Marks> {
  const marks = await Promise.all(
    cluster.bouncers.map(async (host) => {
      const { stdout } = await cluster.run(host, 'stat', '-c', '%n %s', ...services.map(logOf));
      return stdout.split('\n').flatMap((line) => {
        const [, service, size] = /\/([\w-]+)\.log (\d+)$/.exec(line) ?? [];
        return service === undefined ? [] : [{ host, service, size: Number(size) }];
      });
    }),
  );
  return marks.flat();
}

/** Returns the report for a failed test case: the logs, the errors of the clients, and the state of the cluster. */
export async function evidenceOf(
  cluster: Cluster,
  marks: Marks,
  run: FailoverRun,
  load: Load,
): Promise<string> {
  const parts = [`== the log of pgcm failover\n${run.text}`];
  const failures = load
    .failures()
    .map(
      ({ client, during, message, done }) =>
        `monotonic time ${Math.round(done)} ms, PgBouncer on ${load.targetOf(client)}, client state '${during}', error: ${message}`,
    );
  parts.push(
    `== clients saw ${failures.length} errors; at most 40 are listed here\n${failures.slice(0, 40).join('\n')}`,
  );
  for (const { host, service, size } of marks) {
    const { stdout } = await cluster.run(host, 'tail', '-c', `+${size + 1}`, logOf(service));
    parts.push(`== the log of ${service} on ${host}\n${stdout.slice(0, longest)}`);
  }
  const hasPacemaker = cluster.playground.agent !== undefined;
  const command = hasPacemaker ? ['crm_mon', '-1', '-A', '-f'] : ['pgcm', 'status', '--verbose'];
  // If this command fails, add its error to the report instead of throwing. Otherwise the logs above would be lost.
  const state = await cluster.run('pg01', ...command).then(({ stdout }) => stdout, messageOf);
  parts.push(`== ${command.join(' ')}\n${state}`);
  return `${parts.join('\n\n')}\n`;
}

function logOf(service: string): string {
  return `/var/log/node/${service}.log`;
}
