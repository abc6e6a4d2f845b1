/**
 * Entitles a standby of a primary that commits alone, as each new primary does. No other standby can miss a commit
 * then, so the barrier is not needed, and clients wait only as they do for any synchronous standby.
 */
import { PgcmError } from '../../domain/errors.js';
import type {
  ReplicationSession,
  ReplicationSnapshot,
  TestRow,
  Walsender,
} from '../../domain/replication/replication.js';
import { followsList } from '../../domain/replication/synchronous-names.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { until } from '../../util/time/until.js';
import { BLOCKED_LIMIT, hasFlushed, insist, pause, TEST_COMMIT_INTERVAL } from './proof.js';

/** Tells whether a walsender serves the standby that is being entitled. */
type IsStandby = (walsender: Walsender) => boolean;

/** A standby that needs no longer than this for the primary's WAL has caught up. */
const CLOSE_BEHIND: Milliseconds = 50;
/** Nobody may be promoted meanwhile, and a standby may never catch up unless commits wait for it. */
const CATCH_UP_LIMIT: Milliseconds = 1_000;
const CATCH_UP_INTERVAL: Milliseconds = 10;

const MAX_TEST_COMMITS = 10;
/** A fast standby confirms a commit sooner than a timer can fire, so the first queries follow each other at once. */
const QUICK_QUERIES = 10;

/**
 * Gives the standby time to catch up before commits wait for it. Its lag in bytes does not tell how long that takes: a
 * standby that has just changed its timeline must first write a whole WAL segment. This only saves time, and proves nothing.
 * @throws PgcmError `conflict` if the standby disconnects
 */
export async function letCatchUp(
  session: ReplicationSession,
  isStandby: IsStandby,
  signal: AbortSignal,
): Promise<void> {
  let goal: { readonly position: bigint; readonly since: Milliseconds } | undefined;
  const isClose = async (): Promise<boolean> => {
    const look = await session.look(signal);
    const latest = { position: look.flushed, since: monotonic() };
    goal ??= latest;
    if (!hasFlushed(requireStandby(look, isStandby), goal.position)) return false;
    const took = latest.since - goal.since;
    goal = latest;
    return took <= CLOSE_BEHIND;
  };
  await until(
    isClose,
    { what: 'waiting for a standby to catch up', every: CATCH_UP_INTERVAL, limit: CATCH_UP_LIMIT },
    signal,
  );
}

/**
 * Proves that the standby has every acknowledged commit. The caller must first make it the only name in
 * synchronous_standby_names.
 *
 * 1. Wait until its walsender is the only synchronous one, so that no other can release a commit.
 * 2. See two test commits wait, one after the other. From then on, every commit waits for this standby.
 * 3. Wait until the standby has flushed all WAL so far, which includes each commit that did not wait.
 *
 * @param flushing - How long a few flushes take on this host. Each step that waits for a disk gets that much longer.
 * @returns the position of step 3, or undefined if step 2 has failed. Then the standby is too fast to observe, or the
 * checkpointer has not loaded the setting yet. Only the barrier can tell these apart.
 */
export async function proveListed(
  session: ReplicationSession,
  rows: readonly [TestRow, TestRow],
  isStandby: IsStandby,
  signal: AbortSignal,
  flushing: Milliseconds,
): Promise<bigint | undefined> {
  const step = BLOCKED_LIMIT + flushing;
  await insist('every walsender uses the new synchronous_standby_names', step, signal, async () => {
    const look = await session.look(signal);
    const standby = requireStandby(look, isStandby);
    return followsList(standby.place) && look.walsenders.every((one) => one === standby || one.place === 0);
  });
  for (const row of rows) if (!(await isSeenWaiting(session, row, step, signal))) return undefined;
  const { flushed: position } = await session.look(signal);
  await insist('the new standby has flushed all WAL', step, signal, async () =>
    hasFlushed(requireStandby(await session.look(signal), isStandby), position),
  );
  return position;
}

/** Makes test commits until PostgreSQL reports that one of them waits for a standby. Leaves none of them waiting. */
async function isSeenWaiting(
  session: ReplicationSession,
  row: TestRow,
  within: Milliseconds,
  signal: AbortSignal,
): Promise<boolean> {
  const waits = async (): Promise<boolean> => (await session.waiting([row.pid], signal)).has(row.pid);
  for (let commits = 0; commits < MAX_TEST_COMMITS; commits += 1) {
    await row.commit(signal);
    let isSeen = false;
    for (let queries = 0; queries < QUICK_QUERIES && !isSeen && !row.acknowledged; queries += 1)
      isSeen = await waits();
    await insist('the new standby has confirmed a test transaction', within, signal, async () => {
      isSeen ||= await waits();
      return row.acknowledged;
    });
    if (isSeen) return true;
    await pause(TEST_COMMIT_INTERVAL, signal);
  }
  return false;
}

function requireStandby({ walsenders }: ReplicationSnapshot, isStandby: IsStandby): Walsender {
  const standby = walsenders.find(isStandby);
  if (standby !== undefined) return standby;
  throw new PgcmError(
    'conflict',
    'the standby disconnected before pgcm could make it eligible for promotion',
  );
}
