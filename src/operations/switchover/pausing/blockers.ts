import { events } from '../../../domain/events.js';
import type { OpenTransaction } from '../../../domain/checks/inspection.js';
import type { Milliseconds } from '../../../domain/time.js';
import { describeTransaction } from '../../../checks/findings/transactions.js';
import { runWithDeadline } from '../../../util/time/deadline.js';
import { multipliedBy } from '../../../util/time/limits.js';
import { formatDuration } from '../../../domain/spans.js';
import { planOf, type SwitchoverContext } from '../context.js';
import { inspectionTimeout } from '../examine.js';
import { apiOf, mandateOf, retryRequest } from '../nodes.js';

/** The open transactions on the primary, the oldest first. Ends those that --terminate-blockers applies to. */
export async function remainingTransactions(
  context: SwitchoverContext,
  signal: AbortSignal,
): Promise<readonly OpenTransaction[]> {
  const transactions = await transactionsOn(context, signal);
  return (await terminate(context, transactions, signal))
    ? await transactionsOn(context, signal)
    : transactions;
}

const MAX_NAMED = 3;

/** Says which transactions have outlasted a pause of the length `limit`. Never throws. */
export async function nameBlockers(
  context: SwitchoverContext,
  limit: Milliseconds,
  signal: AbortSignal,
): Promise<string> {
  const { primary } = planOf(context);
  const transactions = await transactionsOn(context, signal).catch(() => []);
  // A failed transaction shows only the time since its last statement.
  const blockers = transactions.filter(({ age, state }) => age >= limit || state.endsWith('(aborted)'));
  if (blockers.length === 0) return `pgcm sees no transaction on ${primary} that has been open since then`;
  const more = blockers.length > MAX_NAMED ? [`and ${blockers.length - MAX_NAMED} more`] : [];
  return `on ${primary}, ${[...blockers.slice(0, MAX_NAMED).map(describeTransaction), ...more].join('; ')}`;
}

export async function transactionsOn(
  context: SwitchoverContext,
  signal: AbortSignal,
): Promise<readonly OpenTransaction[]> {
  if (planOf(context).withoutLogin === true) return [];
  const timeout = inspectionTimeout(context.options);
  const api = apiOf(context, planOf(context).primary);
  const { postgres } = await runWithDeadline(
    'looking for open transactions',
    multipliedBy(timeout, 2),
    signal,
    (on) => retryRequest(on, () => api.inspect(timeout, on)),
  );
  return postgres?.transactions ?? [];
}

/** @returns whether any transaction was terminated */
async function terminate(
  context: SwitchoverContext,
  transactions: readonly OpenTransaction[],
  signal: AbortSignal,
): Promise<boolean> {
  const { options, log } = context;
  const { terminateBlockers: olderThan = Infinity, healthCheckTimeout } = options;
  const { primary: node } = planOf(context);
  const old = transactions.filter(({ age }) => age >= olderThan);
  if (old.length === 0) return false;
  for (const transaction of old) {
    log.warn(events.blockersTerminate, { node, pid: transaction.pid }, describeTransaction(transaction));
  }
  const mandate = mandateOf(context);
  const ended = await apiOf(context, node).terminate({ olderThan }, mandate, healthCheckTimeout, signal);
  for (const { pid, user, age } of ended) {
    const fields = { node, pid, user, age: formatDuration(Math.round(age)) };
    log.warn(events.blockersTerminate, fields, 'terminated a transaction that would have delayed the pause');
  }
  return ended.length > 0;
}
