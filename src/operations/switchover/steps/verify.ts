import { describeFailures, failuresIn, sharesFailure } from '../../../checks/findings/rehearsal.js';
import { ask, REHEARSAL_TIMEOUT, type Facts } from '../../../checks/observe.js';
import { QUICK_REHEARSAL } from '../../../domain/checks/rehearsal.js';
import { PgcmError } from '../../../domain/errors.js';
import { planOf, type SwitchoverContext } from '../context.js';
import { withStepTimeout, type SwitchoverStep } from '../pipeline.js';
import { proxiesLimit, rehearseAtProxies } from '../rehearse.js';
import { asNotice, describeFinding } from '../../../domain/checks/finding.js';
import { spanOf } from '../../../util/time/limits.js';
import { stepFinding } from '../../../domain/problems/switchover/steps.js';

/** Repeats the rehearsal after the move, because a primary that its clients cannot use is no success. */
export const verify: SwitchoverStep<SwitchoverContext> = withStepTimeout({
  name: 'verify',
  cleanup: true,
  describe: ({ plan, options }) =>
    `check that all clients can use ${plan?.target ?? ''}${options.force ? '' : ', and move the primary back if they cannot'}`,
  timeout: (context) =>
    Math.max(proxiesLimit(context), REHEARSAL_TIMEOUT) + spanOf(context.options.etcdTimeout),
  async run(context, signal) {
    const { move, facts: before } = context;
    if (move.kind !== 'done' || before === undefined) return;
    const old = planOf(context).primary;
    const target = move.target.name;
    const earlier = failuresIn(before);
    const now = failuresIn(await rehearseAgain(context, before, [old, target], signal));
    const worse = now.filter(
      (one) =>
        one.member === target &&
        (one.part === 'clients' || one.part === 'database') &&
        !sharesFailure(old, one, earlier),
    );
    if (worse.length === 0) return;
    context.unusable = { isOldBetter: worse.some((one) => !sharesFailure(old, one, now)) };
    throw new PgcmError('refused', describeFailures(worse).slice(0, 3).map(describeFinding).join('; '));
  },
});

/** Returns `facts`, with new results of the proxies and of these members. */
async function rehearseAgain(
  context: SwitchoverContext,
  facts: Facts,
  members: readonly string[],
  signal: AbortSignal,
): Promise<Facts> {
  const [silent, nodes] = await Promise.all([
    rehearseAtProxies(context, signal),
    Promise.all(
      facts.nodes.map(async (node) => {
        const { api, name } = node;
        const { rehearse } = api;
        if (!members.includes(name) || rehearse === undefined) return node;
        const work = (on: AbortSignal): ReturnType<typeof rehearse> =>
          rehearse(QUICK_REHEARSAL, REHEARSAL_TIMEOUT, on);
        return { ...node, rehearsal: await ask(work, api.endpoint, REHEARSAL_TIMEOUT, signal) };
      }),
    ),
  ]);
  if (silent.length > 0)
    context.findings = [
      ...context.findings,
      asNotice(stepFinding('move-not-verified', [], { proxies: silent })),
    ];
  const proxies = context.watched?.proxies.newest;
  return { ...facts, nodes, ...(proxies && { proxies: { kind: 'answer', value: proxies } }) };
}
