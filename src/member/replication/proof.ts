import { PgcmError } from '../../domain/errors.js';
import type {
  ReplicationSnapshot,
  ReplicationSession,
  TestRow,
  Walsender,
} from '../../domain/replication/replication.js';
import { followsBarrier, followsList } from '../../domain/replication/synchronous-names.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { abortError, sleep } from '../../util/time/deadline.js';
import { formatDuration } from '../../domain/spans.js';
import { until } from '../../util/time/until.js';

/**
 * The barrier is a value of synchronous_standby_names that blocks all commits: it requires more standbys than can ever
 * connect (see synchronous-names.ts). This timeout limits how long pgcm waits for the barrier to take effect.
 *
 * Commits block once the checkpointer has read the new value. If the checkpointer is busy with a CHECKPOINT, it reads
 * the new value only afterwards, so the timeout is long. Clients do not notice this wait, because their commits are not
 * blocked yet.
 */
const BARRIER_LIMIT: Milliseconds = 60_000;
export const TEST_COMMIT_INTERVAL: Milliseconds = 25;

/** The timeout for steps that run while commits are blocked. It is short, because clients notice the wait. */
export const BLOCKED_LIMIT: Milliseconds = 1_500;
const POLL_INTERVAL: Milliseconds = 2;

/**
 * Whether every synchronous walsender (sync_priority > 0) has loaded the barrier and serves one of `standbys`.
 */
export function isSettled({ walsenders }: ReplicationSnapshot, standbys: ReadonlySet<string>): boolean {
  return walsenders.every(({ place, name }) => place === 0 || (followsBarrier(place) && standbys.has(name)));
}

/**
 * Waits until every synchronous walsender has loaded the barrier. Call this after the barrier was written into
 * synchronous_standby_names.
 */
export async function untilBarrierInUse(session: ReplicationSession, signal: AbortSignal): Promise<void> {
  await insist('every walsender uses the new synchronous_standby_names', BLOCKED_LIMIT, signal, async () =>
    isBarrierInUse(await session.look(signal)),
  );
}

/** Whether every synchronous walsender has loaded the barrier, so that no walsender can release commits. */
export function isBarrierInUse({ walsenders }: ReplicationSnapshot): boolean {
  return walsenders.every(({ place }) => place === 0 || followsBarrier(place));
}

/** Waits until every synchronous walsender has loaded the barrier and serves one of `standbys`. */
export async function settle(
  session: ReplicationSession,
  standbys: ReadonlySet<string>,
  signal: AbortSignal,
): Promise<void> {
  await insist('every walsender uses the new synchronous_standby_names', BLOCKED_LIMIT, signal, async () =>
    isSettled(await session.look(signal), standbys),
  );
}

/**
 * Releases the waiting commits. Call this after a normal list of standbys has replaced the barrier. A walsender
 * releases commits only when its standby replies, and an idle standby replies only every wal_receiver_status_interval.
 * So this function waits until the walsenders have loaded the list, and then writes a WAL record to force a reply.
 */
export async function releaseWaitingCommits(
  session: ReplicationSession,
  standbys: ReadonlySet<string>,
  signal: AbortSignal,
): Promise<void> {
  const end = monotonic() + BLOCKED_LIMIT;
  const follow = ({ walsenders }: ReplicationSnapshot): boolean =>
    walsenders.every(({ name, place }) => !standbys.has(name) || followsList(place));
  while (!follow(await session.look(signal)) && monotonic() < end) await pause(POLL_INTERVAL, signal);
  await session.writeRecord(signal);
}

/** How long to wait for a terminated walsender to exit. Normally it needs a few milliseconds. */
const EXIT_LIMIT: Milliseconds = 100;

/** Waits a moment for a terminated walsender to exit, so that the next check already finds its standby gone. */
export async function untilEnded(
  session: ReplicationSession,
  { pid }: Walsender,
  signal: AbortSignal,
): Promise<void> {
  const end = monotonic() + EXIT_LIMIT;
  const isThere = ({ walsenders }: ReplicationSnapshot): boolean => walsenders.some((one) => one.pid === pid);
  while (isThere(await session.look(signal)) && monotonic() < end) await pause(POLL_INTERVAL, signal);
}

/**
 * Proves that all `standbys` have every acknowledged commit. The caller must first set the barrier, and include the
 * names of these standbys in it: `FIRST 1000 (..., names)`.
 *
 * 1. Commit a test transaction (`TestRow`), which writes WAL but changes no table. The barrier should block the commit.
 * 2. Wait until the standbys have flushed the WAL of this transaction.
 * 3. Repeat steps 1 and 2 with a second test transaction. Meanwhile, the walsenders have time to release the first
 *    commit, which they would do if the barrier did not work.
 * 4. Check that both commits are still blocked, although the standbys have confirmed them.
 *
 * Step 4 shows that PostgreSQL has stopped acknowledging commits. So every acknowledged commit comes before the second
 * test transaction in the WAL. The standbys flushed that much WAL in step 3, so they have all these commits.
 *
 * @param isMember - Checks that a walsender really belongs to the member whose name it uses.
 * @param flushing - How long a few flushes take on this host. Each step that waits for a disk gets that much longer.
 * @throws PgcmError with the code `timed-out`, `aborted` or `conflict`, or any error that `session` throws
 */
export async function prove(
  session: ReplicationSession,
  [first, second]: readonly [TestRow, TestRow],
  standbys: ReadonlySet<string>,
  isMember: (walsender: Walsender) => boolean,
  signal: AbortSignal,
  flushing: Milliseconds = 0,
): Promise<Proof> {
  const step = BLOCKED_LIMIT + flushing;
  const since = await untilItWaits(session, first, standbys, step, signal);
  await untilFlushed(session, standbys, isMember, step, signal);
  await second.commit(signal);
  await insist('the second test transaction waits for a standby', step, signal, async () =>
    (await session.waiting([second.pid], signal)).has(second.pid),
  );
  const position = await untilFlushed(session, standbys, isMember, step, signal);
  const waiting = await session.waiting([first.pid, second.pid], signal);
  if (waiting.size === 2) return { position, since };
  throw new PgcmError(
    'conflict',
    'PostgreSQL acknowledged a test transaction, although synchronous_standby_names should make every commit wait',
  );
}

export interface Proof {
  /** The standbys have flushed the WAL up to this position. Every acknowledged commit is before this position. */
  readonly position: bigint;
  /** The time at which the commit of the first test transaction began. */
  readonly since: Milliseconds;
}

/** Commits test transactions until one has to wait for a standby. Returns the time at which that commit began. */
async function untilItWaits(
  session: ReplicationSession,
  row: TestRow,
  standbys: ReadonlySet<string>,
  within: Milliseconds,
  signal: AbortSignal,
): Promise<Milliseconds> {
  const end = monotonic() + BARRIER_LIMIT;
  while (monotonic() < end) {
    const since = monotonic();
    await row.commit(signal);
    while (!row.acknowledged && monotonic() - since < within) {
      if ((await session.waiting([row.pid], signal)).has(row.pid)) return since;
      await pause(POLL_INTERVAL, signal);
    }
    if (!row.acknowledged) break;
    await pause(TEST_COMMIT_INTERVAL, signal);
    const { walsenders } = await session.look(signal);
    const gone = [...standbys].find((name) => !walsenders.some((one) => one.name === name));
    if (gone !== undefined)
      throw new PgcmError(
        'conflict',
        `the standby ${gone} disconnected before pgcm could make it eligible for promotion`,
      );
  }
  throw new PgcmError(
    'timed-out',
    row.acknowledged
      ? `pgcm changed synchronous_standby_names ${formatDuration(BARRIER_LIMIT)} ago, but commits still do not wait for standbys: PostgreSQL may be busy with a CHECKPOINT`
      : `a test transaction has not ended within ${formatDuration(Math.round(within))}, but PostgreSQL does not report it as waiting for a standby`,
  );
}

/**
 * Waits until the standbys have flushed everything that this primary has flushed so far. A standby that is still on an
 * old timeline can report a high flush position without having this primary's WAL. So this function also checks that
 * this primary has really sent the WAL to each standby (see hasDiverged in domain/replication/replication.ts).
 * @returns the position up to which this primary had flushed WAL when the wait began
 */
async function untilFlushed(
  session: ReplicationSession,
  standbys: ReadonlySet<string>,
  isMember: (walsender: Walsender) => boolean,
  within: Milliseconds,
  signal: AbortSignal,
): Promise<bigint> {
  const { flushed: position } = await session.look(signal);
  const has = (look: ReplicationSnapshot, name: string): boolean =>
    look.walsenders.some(
      (one) => one.name === name && isMember(one) && followsBarrier(one.place) && hasFlushed(one, position),
    );
  await insist(
    `these standbys have flushed all WAL: ${[...standbys].join(', ')}`,
    within,
    signal,
    async () => {
      const look = await session.look(signal);
      return isSettled(look, standbys) && [...standbys].every((name) => has(look, name));
    },
  );
  return position;
}

/** A diverged standby reports WAL that this primary never sent, so the sent position counts too. */
export function hasFlushed(one: Walsender, position: bigint): boolean {
  return least(one.sent, one.flushed) >= position;
}

function least(sent = 0n, flushed = 0n): bigint {
  return sent < flushed ? sent : flushed;
}

export async function insist(
  what: string,
  within: Milliseconds,
  signal: AbortSignal,
  isTrue: () => Promise<boolean>,
): Promise<void> {
  if (await until(isTrue, { what: `waiting until ${what}`, every: POLL_INTERVAL, limit: within }, signal))
    return;
  throw new PgcmError('timed-out', `timed out waiting until ${what}`);
}

export async function pause(ms: Milliseconds, signal: AbortSignal): Promise<void> {
  if ((await sleep(ms, signal)) === 'aborted')
    throw abortError(signal, 'checking that commits wait for standbys');
}
