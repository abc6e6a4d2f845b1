import { switchoverReport } from '../../src/adapters/etcd/stores/switchover/history-store.js';
import type { SwitchoverReport } from '../../src/domain/cluster/switchover.js';
import type { Cluster } from '../acceptance/cluster.js';
import type { FailoverRun } from '../acceptance/failover-run.js';
import type { FaultCase } from './cases.js';
import type { ExpectedStatus } from './expectations.js';

/**
 * Checks that the exit status of `pgcm failover` agrees with the command's log, and with the switchover report in etcd.
 * Throws an error that lists the differences.
 */
export async function reportViolations(
  cluster: Cluster,
  run: FailoverRun,
  faultCase: FaultCase,
  status: ExpectedStatus | undefined,
): Promise<void> {
  const end = run.lines.find((line) => line.event === 'failover.end');
  const lock = run.lines.find((line) => line.event === 'etcd.lock.acquire');
  const id = end?.['id'] ?? lock?.['id'];
  const report = (await reportsOf(cluster)).find((one) => one.id === id);
  const wrong = contradictions(status, end?.['status'], report, mustReport(faultCase));
  if (wrong.length > 0) throw new Error(wrong.join('; '));
}

/**
 * Whether etcd must contain a report of this switchover. The report may be missing if the test has killed or frozen
 * `pgcm failover` itself, or an etcd member.
 */
function mustReport({ victim }: FaultCase): boolean {
  return victim !== 'command' && !victim.startsWith('etcd-');
}

/**
 * Lists the contradictions between the exit status, the log and the report.
 * If `required` is true, a missing report is an error. But a refused switchover (status 3) never needs a report.
 */
export function contradictions(
  status: ExpectedStatus | undefined,
  logged: unknown,
  report: SwitchoverReport | undefined,
  required: boolean,
): readonly string[] {
  if (status === 'killed') {
    return [
      ...(logged === undefined ? [] : ['pgcm failover was killed, but its log contains an exit status']),
      ...(report ? ['pgcm failover was killed, but its report is in etcd'] : []),
    ];
  }
  const wrong: string[] = [];
  if (logged !== status)
    wrong.push(
      `the exit status was ${status}, but the log contains ${logged === undefined ? 'no exit status' : `status ${JSON.stringify(logged)}`}`,
    );
  if (report === undefined) {
    // Status 3 means that the switchover was refused, so there is nothing to report.
    if (status !== 3 && required) wrong.push('pgcm failover left no report in etcd');
    return wrong;
  }
  if (report.status !== status)
    wrong.push(`the exit status was ${status}, but the report contains status ${report.status}`);
  const failed = report.steps.filter(({ error }) => error !== '').map(({ name }) => name);
  if (status === 0 && failed.length > 0)
    wrong.push(`the exit status was 0, but the report contains failed steps: ${failed.join(', ')}`);
  if (status !== 0 && failed.length === 0)
    wrong.push(`the exit status was ${status}, but the report contains no failed step`);
  if (report.message === '') wrong.push('the report contains no message');
  return wrong;
}

async function reportsOf(cluster: Cluster): Promise<readonly SwitchoverReport[]> {
  const values = await cluster.etcdctl('get', '--prefix', '--print-value-only', '/pgcm/history/');
  return values
    .split('\n')
    .filter((line) => line !== '')
    .map((line) => switchoverReport.parse(Buffer.from(line), 'a report'));
}
