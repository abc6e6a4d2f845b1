import { PgcmError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { carriedPids, countSessions, directSessionPids } from '../../../checks/findings/endpoints.js';
import { proxiesOf } from '../../../checks/observe.js';
import { monotonic } from '../../../util/time/clock.js';
import { abortError, runWithDeadline, sleep } from '../../../util/time/deadline.js';
import { extendedBy, spanOf } from '../../../util/time/limits.js';
import { formatDuration } from '../../../domain/spans.js';
import { hasPausedNow, StillBusy, WAY_OUT } from '../acknowledgements.js';
import { attemptOf, openWatches, type Pausing, type SwitchoverContext } from '../context.js';
import { inspectionTimeout, requireNone } from '../examine.js';
import { newLosses } from '../losses.js';
import { all } from '../nodes.js';
import { FIRST_ATTEMPT, pauseAll, pauseNode, prepare, requestPause } from '../pausing/attempt.js';
import { nameBlockers, remainingTransactions } from '../pausing/blockers.js';
import { QuietMoments } from '../pausing/quiet-moment.js';
import { renewConnections } from '../pausing/renewal.js';
import { awaitSessions } from '../pausing/sessions.js';
import type { SwitchoverStep } from '../pipeline.js';
import { catchUp } from './catch-up.js';
import { checkpoint } from './checkpoint.js';
import { release } from './release.js';
import { expectedMove, exchangeDelay } from '../pausing/pace.js';

/**
 * Extra time on top of pause-timeout. A node gives up pausing its clients after pause-timeout, and then needs a moment
 * to report the reason.
 */
const GRACE: Milliseconds = 2_000;

const pauseDeadline = (context: SwitchoverContext): Limit =>
  extendedBy(context.options.pauseTimeout, GRACE + exchangeDelay(context));

/** After a longer search for losses, the preparations are repeated, so that the pause stays short. */
const SLOW_SEARCH: Milliseconds = 500;

/**
 * Pauses the PgBouncers. During a pause, PgBouncer lets open transactions finish, but makes new transactions wait.
 *
 * This step writes a pause request to etcd. Each proxy that is registered in etcd sees the request, and pauses its
 * PgBouncers. On a node without a proxy, this step calls the failover API of `pgcm supervise`, which then pauses the
 * PgBouncers.
 *
 * One long transaction would make all other clients wait. So the step waits for a quiet moment, and begins with a short
 * attempt. With --force, it makes one attempt of full length at once.
 *
 * Once all pooled clients are paused, the step waits for the sessions of the session endpoints.
 */
export const pause: SwitchoverStep<SwitchoverContext> = {
  name: 'pause',
  describe({ options, plan, facts }) {
    const { terminateBlockers: age, pauseExpiry: expiry } = options;
    const proxies = proxiesOf(facts).filter(({ id }) => !plan?.exempt.has(id));
    const ids = proxies.map(({ id }) => id).join(', ');
    const ended = age === undefined ? '' : `terminate transactions older than ${formatDuration(age)}; `;
    const limit = expiry === 'never' ? 'with no time limit' : `for at most ${formatDuration(expiry)}`;
    const quiet =
      options.force || options.quietTimeout === 0
        ? ''
        : `wait at most ${formatDuration(options.quietTimeout)} for a quiet moment; `;
    const [carried, closed] = [carriedPids(proxies).size, directSessionPids(proxies).size];
    const sessions =
      (carried === 0 ? '' : `; hold ${countSessions(carried)} in the relays`) +
      (closed === 0 ? '' : `; then close ${countSessions(closed)}`);
    return `${ended}${quiet}pause the clients of ${proxies.length} proxies (${ids}) and of the nodes without a proxy, ${limit}${sessions}`;
  },
  async run(context, signal) {
    const { options } = context;
    // Opening a watch takes two round trips to etcd. Open the watches now, while clients are not yet paused.
    await openWatches(context).proxies.first(options.etcdTimeout, signal);
    const refuseLosses = async (on: AbortSignal): Promise<void> =>
      requireNone(await newLosses(context, inspectionTimeout(options), on));
    const prepareAgain = async (on: AbortSignal): Promise<void> => {
      await refuseLosses(on);
      await checkpoint.run(context, on);
      await catchUp.run(context, on);
    };
    const preparedAt = monotonic();
    await refuseLosses(signal);
    if (monotonic() - preparedAt > SLOW_SEARCH) await prepareAgain(signal);
    const mayRenew = !options.force && options.isOutage !== true;
    if (mayRenew && (await renewConnections(context, () => pauseBriefly(context, signal), signal)))
      await prepareAgain(signal);
    const moments = new QuietMoments(context, prepareAgain);
    for (let wanted = FIRST_ATTEMPT; ; wanted *= 2) {
      if (!options.force) await moments.next(signal);
      else if (options.terminateBlockers !== undefined) await remainingTransactions(context, signal);
      if ((await attempt(context, wanted, signal)) === 'paused') break;
      // Let the clients catch up. Also, right after a pause all transactions are young, so every moment looks quiet.
      if ((await sleep(wanted, signal)) === 'aborted')
        throw abortError(signal, 'waiting for the next attempt');
    }
    const order = { timeout: spanOf(options.pauseTimeout), closeSessions: true };
    await awaitSessions(context, (on) => requestPause(context, order, on), signal);
  },
  undo: release,
};

/**
 * Tries once to pause all clients. If transactions stay open, resumes the clients.
 * @throws PgcmError that names the open transactions, if no longer attempt is possible
 */
async function attempt(
  context: SwitchoverContext,
  wanted: Milliseconds,
  signal: AbortSignal,
): Promise<'paused' | 'resumed'> {
  const { options, log } = context;
  // Leave out an attempt that is almost as long as the last one.
  const isLast = options.force || wanted * 1.5 > spanOf(options.pauseTimeout);
  const limit = isLast ? spanOf(options.pauseTimeout) : wanted;
  try {
    await pauseFor(context, limit, signal);
    return 'paused';
  } catch (error) {
    if (!(error instanceof StillBusy) || !(await resume(context))) throw error;
    if (isLast) {
      const attempts = attemptOf(context) > 1 ? ` (the last of ${attemptOf(context)} attempts)` : '';
      const blockers = await nameBlockers(context, limit, signal);
      throw new PgcmError('timed-out', `${error.message}${attempts}; ${blockers}; ${WAY_OUT}`);
    }
    log.info(
      events.pauseRetry,
      { attempt: attemptOf(context), limit: formatDuration(limit), error: error.message },
      'transactions stayed open, so the clients continue; pgcm will try again, and wait longer',
    );
    return 'resumed';
  }
}

/** @param limit how long to wait for open transactions */
async function pauseFor(context: SwitchoverContext, limit: Milliseconds, signal: AbortSignal): Promise<void> {
  const pausing = await prepare(context, signal);
  context.pausing = pausing;
  await runWithDeadline('pause', pauseDeadline(context), signal, (on) =>
    pauseAll(context, pausing, limit, on),
  );
}

/** PgBouncer closes each server connection that is free, so this works even if a transaction stays open. */
async function pauseBriefly(context: SwitchoverContext, signal: AbortSignal): Promise<void> {
  const limit = Math.min(FIRST_ATTEMPT, spanOf(context.options.pauseTimeout));
  await pauseFor(context, limit, signal).catch((error: unknown) => {
    if (!(error instanceof StillBusy)) throw error;
  });
  if (!(await resume(context)))
    throw new PgcmError(
      'timed-out',
      'the clients were not resumed after the pause that replaces their connections',
    );
}

/** @returns false if some clients may still be paused. The undo of the step then tries again, and reports why. */
async function resume(context: SwitchoverContext): Promise<boolean> {
  const { pausing } = context;
  // `release` gets its own copy of the context, because it may still be running after its timeout.
  const own = { ...context };
  try {
    await runWithDeadline(release.name, release.timeout(own), new AbortController().signal, (on) =>
      release.run(own, on),
    );
  } catch {
    return false;
  }
  context.pausing = pausing && { ...pausing, until: monotonic() };
  return true;
}

/**
 * The time to reserve for moving the primary before the pause expires. If the pause ended during the move, clients
 * would see errors.
 */
const TIME_RESERVED_FOR_MOVE: Milliseconds = 3_000;

/**
 * Checks two things right before the primary is moved:
 * - All clients are still paused. If `pgcm supervise` or `pgcm proxy` restarts on a host, the pause ends there.
 * - The pause will not expire too soon. Little time may be left if `pgcm failover` has stalled.
 * @throws PgcmError if either check fails. The primary has not moved yet, so the switchover can still be undone.
 */
export async function requireStillPaused(context: SwitchoverContext, signal: AbortSignal): Promise<void> {
  const { pausing, options } = context;
  if (pausing === undefined)
    throw new PgcmError('internal', 'cannot move the primary before the pause step has run');
  const left = timeLeft(pausing.since, context);
  // A node without a proxy does not report whether its clients are still paused. So pgcm pauses them again.
  if (pausing.byRpc.length > 0) {
    const order = { timeout: options.pauseTimeout, expiry: left };
    await runWithDeadline('pausing again', pauseDeadline(context), signal, (on) =>
      all(pausing.byRpc.map((api) => pauseNode(context, api, order, on))),
    );
    timeLeft(pausing.since, context);
  }
  requireProxiesPaused(context, pausing);
}

/** @throws PgcmError `timed-out` if the pause could expire before the primary has moved */
function timeLeft(since: Milliseconds, context: SwitchoverContext): Milliseconds | 'never' {
  const { pauseExpiry: expiry, force } = context.options;
  if (expiry === 'never') return 'never';
  const left = Math.floor(since + expiry - monotonic());
  if (left >= Math.min(TIME_RESERVED_FOR_MOVE, expiry / 2) && (force || left >= expectedMove(context)))
    return left;
  throw new PgcmError(
    'timed-out',
    `the pause ends in ${formatDuration(Math.max(0, left))} (pause-expiry is ${formatDuration(expiry)}), ` +
      'which is too soon for a move: raise pause-expiry, or lower pause-timeout',
  );
}

function requireProxiesPaused(context: SwitchoverContext, pausing: Pausing): void {
  const listed = context.watched?.proxies.newest?.proxies ?? [];
  const waiting = new Set(listed.filter((proxy) => hasPausedNow(proxy, context)).map(({ id }) => id));
  // If a proxy is no longer registered in etcd, assume that its clients are not paused. Such a proxy has probably
  // stopped, and a proxy resumes its clients when it stops.
  const running = [...pausing.proxies].filter((id) => !waiting.has(id));
  if (running.length === 0) return;
  throw new PgcmError(
    'conflict',
    `the clients of these proxies are no longer paused: ${running.join(', ')}; the log of pgcm proxy on their hosts shows the reason`,
  );
}
