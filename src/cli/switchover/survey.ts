import { unpackClients } from '../../adapters/grpc/observation.js';
import { carriedPids } from '../../checks/findings/endpoints.js';
import { withTallies } from '../../checks/relay/findings.js';
import { primaryNode, proxiesOf } from '../../checks/observe.js';
import type { SwitchoverPlan } from '../../domain/cluster/switchover.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import { spreadFor } from '../../domain/observation/clients.js';
import type { Milliseconds } from '../../domain/time.js';
import type { SwitchoverContext } from '../../operations/switchover/context.js';

const WAIT: Milliseconds = 8_000;

/** Has the relays read their sessions, so that a dry run can name those that a move would close. */
export async function withSurvey(
  plan: SwitchoverPlan,
  { facts, log }: SwitchoverContext,
  signal: AbortSignal,
): Promise<SwitchoverPlan> {
  const [proxies, api] = [proxiesOf(facts), facts && primaryNode(facts)?.api];
  if (api?.collectClients === undefined || carriedPids(proxies).size === 0) return plan;
  try {
    const order = { api: api.endpoint, wait: WAIT, surveys: true };
    const answers = await api.collectClients(order, 2 * WAIT + spreadFor(proxies.length), signal);
    const tallies = [];
    for (const { id } of proxies.filter(({ relay }) => relay?.error === '')) {
      const data = answers.find(({ proxy }) => proxy === id)?.data ?? Buffer.alloc(0);
      const surveys =
        data.length === 0 ? [] : (await unpackClients(data)).flatMap(({ survey }) => survey ?? []);
      if (surveys.length === 0) throw new Error(`the proxy ${id} has not answered`);
      tallies.push(...surveys.map((one) => [id, one] as const));
    }
    return { ...plan, findings: withTallies(plan.findings, tallies, 'before') };
  } catch (error) {
    if (signal.aborted) throw error;
    log.info(
      events.clientsError,
      { error: describeError(error) },
      'pgcm cannot tell which sessions a move would close',
    );
    return plan;
  }
}
