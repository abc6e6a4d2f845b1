import { events } from '../../../domain/events.js';
import type { SwitchoverContext } from '../context.js';
import { examineUntilSettled, requireNone, settleTimeout } from '../examine.js';
import type { SwitchoverStep } from '../pipeline.js';
import { rehearsalKinds } from '../../../checks/findings/rehearsal.js';
import { describeFinding, describeWeighed, type Finding } from '../../../domain/checks/finding.js';
import type { Milliseconds } from '../../../domain/time.js';
import { runWithDeadline, sleep } from '../../../util/time/deadline.js';
import { valueOf } from '../../../checks/observe.js';
import {
  describeJob,
  isAdvancingRestart,
  jobInWay,
  jobsIn,
  switchoverJob,
} from '../../../domain/operations/jobs.js';

/**
 * Refuses a switchover that could lose data. Without --force, it also refuses one that could cause long waits or errors
 * for clients.
 */
export const check: SwitchoverStep<SwitchoverContext> = {
  name: 'check',
  refuses: true,
  describe: () => 'check etcd and all nodes, PgBouncers and proxies, just as this dry run did',
  async run(context, signal) {
    const { apis, log } = context;
    const endpoints = apis.map(({ endpoint }) => endpoint);
    log.info(
      events.clientsHealthCheck,
      { endpoints },
      'asking all failover APIs for the health of their hosts',
    );
    const refusals = await examineAfterRestarts(context, signal);
    for (const finding of context.findings.filter(
      (one) => !refusals.includes(one) && !rehearsalKinds.has(one.kind),
    )) {
      const { kind, weight } = finding;
      const text = weight === 'notice' ? describeFinding(finding) : describeWeighed(finding, true);
      log.warn(events.checkFinding, { kind, weight }, text);
    }
    // This step succeeds if the only problem is that another pgcm command holds the failover lock. The next step waits
    // for the lock and then repeats the check.
    if (refusals.some(({ kind }) => kind !== 'lock-held')) requireNone(refusals);
  },
};

const RESTART_INTERVAL: Milliseconds = 2_000;

/** A restart or a reboot has no time limit here, and neither have the problems that it causes, such as a stopped standby. */
async function examineAfterRestarts(
  context: SwitchoverContext,
  signal: AbortSignal,
): Promise<readonly Finding[]> {
  const { options, holder, log } = context;
  let awaited: string | undefined;
  for (;;) {
    const refusals = await runWithDeadline('check', settleTimeout(options), signal, (on) =>
      examineUntilSettled(context, on),
    );
    const known = (context.facts && valueOf(context.facts.coordination)) ?? {};
    const job = jobInWay(switchoverJob(holder.id, known, options.isOutage === true), jobsIn(known));
    if (options.force || refusals.length === 0) return refusals;
    // After the end of a job, what it has left gets the usual patience once more.
    if (job === undefined ? awaited === undefined : !isAdvancingRestart(job, known)) return refusals;
    if (job !== undefined && job.id !== awaited)
      log.info(events.checkWaiting, {}, `waiting while another job advances: ${describeJob(job)}`);
    awaited = job?.id;
    if (job === undefined) context.unlogged = undefined;
    await sleep(RESTART_INTERVAL, signal);
  }
}
