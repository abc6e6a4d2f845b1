import { describeError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { OpenTransaction } from '../../../domain/checks/inspection.js';
import type { ProxyState } from '../../../domain/cluster/switchover.js';
import type { ProxyListing } from '../../../domain/stores.js';
import type { Milliseconds } from '../../../domain/time.js';
import {
  carriedPids,
  countSessions,
  directSessionPids,
  sessionPids,
} from '../../../checks/findings/endpoints.js';
import { monotonic } from '../../../util/time/clock.js';
import { abortError, runWithDeadline, sleep } from '../../../util/time/deadline.js';
import { hasPausedNow } from '../acknowledgements.js';
import { planOf, type SwitchoverContext } from '../context.js';
import { apiOf, mandateOf } from '../nodes.js';
import { transactionsOn } from './blockers.js';
import { exchangeDelay } from './pace.js';
import { spanOf } from '../../../util/time/limits.js';
import { clientFinding } from '../../../domain/problems/switchover/clients.js';
import { halfDone } from '../../../util/text/sql-activity.js';

const INTERVAL: Milliseconds = 10;

/** A proxy answers within 300 ms, even if the PgBouncer of its session endpoint hangs. */
const ANSWER_TIMEOUT: Milliseconds = 1_000;

/** A client that has just got a result often sends its next statement at once, and that statement would fail. */
const IDLE_FOR: Milliseconds = 10;

/** How long the pooled clients wait for a busy session to become idle. */
const IDLE_TIMEOUT: Milliseconds = 40;

/** The backends of the sessions, as far as the proxies have reported them. */
export function sessionsOf({ watched }: SwitchoverContext): ReadonlySet<number> {
  return sessionPids(watched?.proxies.newest?.proxies ?? []);
}

/**
 * Lets the transactions of the session endpoints end. The relays then hold their sessions. Of the others, this ends the
 * idle ones, and has the proxies close the rest. Call this when all pooled clients are paused: an attempt to pause that
 * fails then costs no session. Sessions never prevent the move, so only an interrupt throws.
 * @param request writes the pause request again, with the order to close the sessions
 */
export async function awaitSessions(
  context: SwitchoverContext,
  request: (signal: AbortSignal) => Promise<unknown>,
  signal: AbortSignal,
): Promise<void> {
  const { log, options, pausing, watched } = context;
  const proxies = watched?.proxies.newest?.proxies ?? [];
  const [direct, carried] = [directSessionPids(proxies), unreadIn(proxies, context)];
  if (direct.size > 0)
    log.info(events.sessionsClose, { sessions: direct.size }, `closing ${countSessions(direct.size)}`);
  // Leave the move at least half of the time that the pause may last.
  const paused = pausing === undefined ? 0 : monotonic() - pausing.since;
  const left = options.pauseExpiry === 'never' ? Infinity : options.pauseExpiry / 2 - paused;
  const end = monotonic() + Math.min(spanOf(options.pauseTimeout), left);
  const busy = direct.size === 0 ? direct : await endIdle(context, direct, signal);
  if (busy.size + carried.size === 0) return;
  const goOn = (error: unknown): readonly OpenTransaction[] => {
    if (signal.aborted) throw error;
    const text = 'some sessions may end with the old primary, even in the middle of a transaction';
    log.warn(events.sessionsClose, { error: describeError(error) }, text);
    return [];
  };
  const answerTime = ANSWER_TIMEOUT + exchangeDelay(context);
  if (busy.size > 0)
    await runWithDeadline('asking the proxies to close the sessions', answerTime, signal, async (on) => {
      await request(on);
      await watched?.proxies.until((listing) => allClose(listing, context) || undefined, on);
    }).catch(goOn);
  // One slow proxy must not cost the open transactions their time, or their place in the report.
  const aborted = await untilEnded(context, busy.union(carried), end, signal).catch(goOn);
  for (const transaction of aborted) noteAborted(context, transaction);
  const lost = new Set(aborted.map(({ pid }) => pid));
  if (carried.isSubsetOf(lost)) return;
  const readingTime = Math.max(answerTime, end - monotonic());
  await runWithDeadline(
    'waiting until the relays have read the sessions',
    readingTime,
    signal,
    async (on) => {
      await watched?.proxies.until((now) => unreadIn(now.proxies, context).isSubsetOf(lost) || undefined, on);
    },
  ).catch(goOn);
}

/** The sessions of the session endpoints that a relay must still read. */
function unreadIn(proxies: readonly ProxyState[], context: SwitchoverContext): ReadonlySet<number> {
  const paused = proxies.filter((proxy) => hasPausedNow(proxy, context));
  return sessionPids(paused).intersection(carriedPids(paused));
}

/**
 * Only PostgreSQL knows for how long a session has been idle, and only it can send the error of a shutdown, which
 * drivers know. A pool drops such a connection unnoticed. What PgBouncer closes often has a statement waiting.
 * @returns the sessions that are left
 */
async function endIdle(
  context: SwitchoverContext,
  pids: ReadonlySet<number>,
  signal: AbortSignal,
): Promise<ReadonlySet<number>> {
  if (planOf(context).withoutLogin === true) return pids;
  const order = { pids: [...pids], idleFor: IDLE_FOR, timeout: IDLE_TIMEOUT };
  try {
    return new Set(
      await apiOf(context, planOf(context).primary).endSessions(order, mandateOf(context), signal),
    );
  } catch (error) {
    if (signal.aborted) throw error;
    const text = 'the primary has not terminated the idle sessions, so PgBouncer closes them';
    context.log.info(events.sessionsClose, { error: describeError(error) }, text);
    return pids;
  }
}

function allClose({ proxies }: ProxyListing, context: SwitchoverContext): boolean {
  return proxies
    .filter((proxy) => hasPausedNow(proxy, context) && directSessionPids([proxy]).size > 0)
    .every(({ pause }) => pause.kind === 'paused' && pause.closesSessions === true);
}

/**
 * Waits for the transactions that are open now. One that is older than pause-timeout has had its time, while pgcm
 * waited for a quiet moment. The pooled clients should not wait for it as well.
 * @returns the transactions that the move will abort
 */
async function untilEnded(
  context: SwitchoverContext,
  pids: ReadonlySet<number>,
  end: Milliseconds,
  signal: AbortSignal,
): Promise<readonly OpenTransaction[]> {
  const began = monotonic();
  for (;;) {
    const waited = monotonic() - began;
    const all = await transactionsOn(context, signal);
    const open = all.filter(({ pid, age }) => pids.has(pid) && age >= Math.floor(waited));
    if (monotonic() >= end || open.every(({ age }) => age - waited >= spanOf(context.options.pauseTimeout)))
      return open;
    if ((await sleep(INTERVAL + waited / 10, signal)) === 'aborted')
      throw abortError(signal, 'waiting for the transactions of the sessions');
  }
}

function noteAborted(context: SwitchoverContext, transaction: OpenTransaction): void {
  const found = clientFinding('session-aborted', planOf(context).primary, {
    ...transaction,
    work: halfDone(transaction),
  });
  context.findings = [...context.findings, found];
  context.log.warn(events.checkFinding, { kind: found.kind, weight: found.weight }, found.text);
}
