import { events } from '../../../domain/events.js';
import type { SwitchoverContext } from '../context.js';
import { examineUntilSettled, requireNone, settleTimeout } from '../examine.js';
import { withStepTimeout, type SwitchoverStep } from '../pipeline.js';
import { rehearsalKinds } from '../../../checks/findings/rehearsal.js';
import { describeFinding, describeWeighed } from '../../../domain/checks/finding.js';

/**
 * Refuses a switchover that could lose data. Without --force, it also refuses one that could cause long waits or errors
 * for clients.
 */
export const check: SwitchoverStep<SwitchoverContext> = withStepTimeout({
  name: 'check',
  refuses: true,
  describe: () => 'check etcd and all nodes, PgBouncers and proxies, just as this dry run did',
  timeout: ({ options }) => settleTimeout(options),
  async run(context, signal) {
    const { apis, log } = context;
    const endpoints = apis.map(({ endpoint }) => endpoint);
    log.info(
      events.clientsHealthCheck,
      { endpoints },
      'asking all failover APIs for the health of their hosts',
    );
    const refusals = await examineUntilSettled(context, signal);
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
});
