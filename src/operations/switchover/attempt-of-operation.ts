import { AFTER_MOVE } from '../../domain/operations/operation.js';
import type { HistoryStore, LockView } from '../../domain/stores.js';
import type { SwitchoverReport } from '../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { abortError, sleep } from '../../util/time/deadline.js';
import { exitStatus } from './outcome.js';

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

/** The failover API accepts only letters, digits and hyphens in the id of a switchover, and at most 64. */
export const idInAttempt = (attempt: string, unique: string): string =>
  `op-${attempt.replace(/[^A-Za-z0-9]/g, '-').slice(-48)}-${unique}`;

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
  const earlier = await findReport(sources, attempt, begin === undefined ? REPORT_PATIENCE : 0, signal);
  if (earlier !== undefined || begin === undefined) return earlier;
  const own = await begin();
  if (own.status !== exitStatus.refused) return own;
  // The earlier switchover may have been in its first check, where it has no lock yet.
  return (await findReport(sources, attempt, 0, signal, own.id)) ?? own;
}

async function findReport(
  { lockView, history }: AttemptSources,
  attempt: string,
  patience: Milliseconds,
  signal: AbortSignal,
  except = '',
): Promise<SwitchoverReport | undefined> {
  const belongs = (id = ''): boolean => id.startsWith(idInAttempt(attempt, '')) && id !== except;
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

/** The `failure` of the operation. */
export function failureOf({ status, message, steps }: SwitchoverReport): string {
  if (status === exitStatus.done) return '';
  const isUndone = status === exitStatus['rolled-back'];
  return !isUndone && steps.some(({ name }) => name === 'migrate') ? AFTER_MOVE + message : message;
}
