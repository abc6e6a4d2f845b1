import { PgcmError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import { reportedSteps } from '../../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../../domain/time.js';
import { handsOver, planOf, type SwitchoverContext } from '../context.js';
import { apiOf, retryRequest, mandateOf } from '../nodes.js';
import { withStepTimeout, type SwitchoverStep } from '../pipeline.js';
import { describePatience, whileMembersAdvance } from '../slow-work.js';
import { cutShutdownNotice } from '../cut-shutdown.js';
import { extendedBy } from '../../../util/time/limits.js';

/**
 * Extra time on top of the option `rejoin-timeout`, so that the rejoin request can be retried if `pgcm supervise`
 * restarts on the old primary.
 */
const GRACE: Milliseconds = 3_000;

/**
 * Waits until the old primary is a standby that receives WAL. If PostgreSQL is down on that node, pgcm asks the cluster
 * manager to start PostgreSQL. If the node's WAL has diverged from the new primary, pgcm makes no such request.
 */
const once: SwitchoverStep<SwitchoverContext> = withStepTimeout({
  name: reportedSteps.rejoin,
  cleanup: true,
  describe({ options: { rejoinTimeout: timeout }, plan }) {
    if (timeout === 'skip') return 'skipped, because no-rejoin is set';
    return `bring ${plan?.primary ?? ''} back as a standby, in at most ${describePatience(timeout)}`;
  },
  timeout: ({ options }) => extendedBy(options.rejoinTimeout === 'skip' ? 0 : options.rejoinTimeout, GRACE),
  async run(context, signal) {
    const { log, options, move } = context;
    if (options.rejoinTimeout === 'skip' || move.kind !== 'done') return;
    const { primary: old, timeline } = planOf(context);
    const api = apiOf(context, old);
    const order = { primary: move.target, timeline: timeline + 1, timeout: options.rejoinTimeout };
    const outcome = await retryRequest(signal, () => api.rejoin(order, mandateOf(context), signal));
    if (outcome.kind === 'streaming') {
      const fields = { node: old, already: outcome.already };
      log.info(events.clientsRejoin, fields, 'the old primary is a streaming standby');
      const hasUnlogged = context.findings.some(({ kind }) => kind === 'unlogged-tables');
      if (handsOver(context) && outcome.wasClean !== true)
        context.findings = [...context.findings, cutShutdownNotice(old, outcome.cut, hasUnlogged)];
      return;
    }
    const run = outcome.commands.length === 0 ? '' : `; run: ${outcome.commands.join(' && ')}`;
    throw new PgcmError('refused', `${old} was not brought back as a standby: ${outcome.why}${run}`);
  },
});

export const rejoin: SwitchoverStep<SwitchoverContext> = whileMembersAdvance(
  (context, member) => member === planOf(context).primary,
  once,
);
