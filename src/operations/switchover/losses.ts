import {
  blindFindings,
  lostSlotFindings,
  unloggedFindings,
  weighLoss,
} from '../../checks/findings/losses.js';
import { askPatiently, primaryNode, valueOf, type Facts } from '../../checks/observe.js';
import type { NodeAnswer, NodeFacts } from '../../checks/node-facts.js';
import type { Finding } from '../../domain/checks/finding.js';
import { isRefusedLoss } from '../../domain/checks/losses.js';
import type { Limit, Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { planOf, type SwitchoverContext } from './context.js';
import { retryRequest } from './nodes.js';

/** Asks the primary what a move would lose. */

/** An older search is repeated before the pause. */
const STILL_VALID: Milliseconds = 1_000;

/** The findings about unlogged tables and sequences, and about what pgcm cannot see. A complete search is reused. */
export async function searchLosses(
  context: SwitchoverContext,
  facts: Facts,
  timeout: Limit,
  signal: AbortSignal,
): Promise<readonly Finding[]> {
  const { options, unlogged: last } = context;
  const primary = primaryNode(facts);
  const postgres = primary && valueOf(primary.inspection)?.postgres;
  if (primary === undefined || postgres === undefined) return [];
  const blind = blindFindings(primary).map((one) => weighLoss(one, options));
  if (postgres.withoutRole !== undefined) return blind;
  const of = `${primary.name} ${postgres.timeline}`;
  if (
    last?.of === of &&
    !last.findings.some(({ kind, weight }) => kind === 'loss-unknown' && weight !== 'notice')
  )
    return [...last.findings, ...blind];
  const answer = await askPrimary(context, primary, timeout, signal, (limit, on) =>
    primary.api.unloggedTables(limit, on),
  );
  const findings = unloggedFindings(answer, primary.name).map((one) => weighLoss(one, options));
  context.unlogged = { of, at: monotonic(), findings };
  return [...findings, ...blind];
}

/**
 * Looks again, because tables can fill and slots can appear while the switchover prepares or waits.
 * @returns the losses that refuse the move now. They are added to `context.findings`.
 */
export async function newLosses(
  context: SwitchoverContext,
  timeout: Limit,
  signal: AbortSignal,
): Promise<readonly Finding[]> {
  const { options, facts, unlogged } = context;
  const primary = facts && primaryNode(facts);
  if (options.acceptsLoss === true || facts === undefined || primary === undefined) return [];
  if (unlogged === undefined || monotonic() - unlogged.at < STILL_VALID) return [];
  context.unlogged = undefined;
  const [tables, inspection] = await Promise.all([
    searchLosses(context, facts, timeout, signal),
    askPrimary(context, primary, timeout, signal, (limit, on) => primary.api.inspect(limit, on)),
  ]);
  // Without an answer, the slots of the step `check` count.
  const now = valueOf(inspection)?.checkup?.server === undefined ? primary : { ...primary, inspection };
  const nodes = facts.nodes.map((node) => (node === primary ? now : node));
  const slots =
    options.isOutage === true ? [] : lostSlotFindings({ ...facts, nodes }, planOf(context).target);
  const losses = [...tables, ...slots.map((one) => weighLoss(one, options))].filter(isRefusedLoss);
  context.findings = [...losses, ...context.findings];
  return losses;
}

function askPrimary<T>(
  { options: { patience = 0, acceptsLoss } }: SwitchoverContext,
  { api }: NodeFacts,
  timeout: Limit,
  signal: AbortSignal,
  ask: (limit: Limit, signal: AbortSignal) => Promise<T>,
): Promise<NodeAnswer<T>> {
  // Nothing depends on the answer if the loss is accepted, and the move may be urgent.
  const insist: typeof ask = (limit, on) => retryRequest(on, () => ask(limit, on));
  return askPatiently(api, { timeout, patience, ask: acceptsLoss === true ? ask : insist }, signal);
}
