import { isRefusedLoss } from '../../domain/checks/losses.js';
import { idInAttempt, type SwitchoverResult } from '../../domain/operations/operation.js';
import type { HistoryStore, LockView } from '../../domain/stores.js';
import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { abortError, sleep } from '../../util/time/deadline.js';
import { exitStatus } from './outcome.js';
import { AFTER_MOVE } from '../../domain/operations/progress.js';

/**
 * The switchover of an operation outlives the planner that began it. The next planner asks for the same attempt, and
 * gets the result of that switchover, instead of a refusal because of its lock.
 */

/** Tells `pgcm failover` the kind and the attempt of a `SwitchoverJob`, with a blank between them. */
export const ATTEMPT_VARIABLE = 'SWITCHOVER_OF_OPERATION';

/** A switchover stores its report after it has released the lock. */
const REPORT_PATIENCE: Milliseconds = 10_000;
const INTERVAL: Milliseconds = 500;

export interface AttemptSources {
  readonly lockView: Pick<LockView, 'owner'>;
  readonly history: Pick<HistoryStore, 'list'>;
}

/**
 * @param begin runs the switchover. Undefined if the primary has moved already.
 * @returns undefined if there is no report
 */
export async function resultOfAttempt(
  sources: AttemptSources,
  attempt: string,
  begin: (() => Promise<SwitchoverReport>) | undefined,
  signal: AbortSignal,
): Promise<SwitchoverReport | undefined> {
  const prefix = idInAttempt(attempt, '');
  const earlier = await findReport(sources, prefix, begin === undefined ? REPORT_PATIENCE : 0, signal);
  if (earlier !== undefined || begin === undefined) return earlier;
  const own = await begin();
  if (own.status !== exitStatus.refused) return own;
  // The earlier switchover may have been in its first check, where it has no lock yet.
  return (await findReport(sources, prefix, 0, signal, own.id)) ?? own;
}

/** Waits for the end of this switchover. */
export function awaitReport(
  sources: AttemptSources,
  id: string,
  signal: AbortSignal,
): Promise<SwitchoverReport | undefined> {
  return findReport(sources, id, REPORT_PATIENCE, signal);
}

async function findReport(
  { lockView, history }: AttemptSources,
  prefix: string,
  patience: Milliseconds,
  signal: AbortSignal,
  except = '',
): Promise<SwitchoverReport | undefined> {
  const belongs = (id = ''): boolean => id.startsWith(prefix) && id !== except;
  // If etcd does not answer, the checks of the switchover say so.
  const lockedBy = async (): Promise<string | undefined> =>
    (await lockView.owner(signal).catch(() => undefined))?.holder?.id;
  for (let end = monotonic() + patience; ;) {
    if (belongs(await lockedBy())) end = monotonic() + REPORT_PATIENCE;
    else {
      const { reports = [] } = (await history.list(signal).catch(() => undefined)) ?? {};
      const found = reports.filter(({ id }) => belongs(id));
      const report = found.find(({ status }) => status !== exitStatus.refused) ?? found[0];
      if (report !== undefined || monotonic() >= end) return report;
    }
    if ((await sleep(INTERVAL, signal)) === 'aborted') throw abortError(signal, 'waiting for the switchover');
  }
}

export const hasAskedForMove = ({ status, steps }: SwitchoverReport): boolean =>
  status !== exitStatus['rolled-back'] && steps.some(({ name }) => name === 'migrate');

/** What the operation stores about its switchover. */
export function resultOf(report: SwitchoverReport): SwitchoverResult {
  const { status, outcome, message, steps, findings } = report;
  const found = findings.length > 0 && { findings };
  if (status === exitStatus.done) return { ending: 'done', failure: '', ...found };
  if (hasAskedForMove(report))
    return { ending: 'failed-after-move', failure: AFTER_MOVE + message, ...found };
  const losses = findings.filter(isRefusedLoss);
  if (losses.length > 0 && outcome === 'refused')
    return { ending: 'refused', failure: message, losses, ...found };
  const failed = steps.find(({ error }) => error !== '')?.name;
  const isRefused = outcome !== 'interrupted' && (failed === 'check' || failed === 'lock');
  return { ending: isRefused ? 'refused' : 'failed', failure: message, ...found };
}
