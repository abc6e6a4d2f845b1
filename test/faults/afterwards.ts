import { setTimeout as delay } from 'node:timers/promises';
import { machineClock } from '../../bench/common/clock.js';
import { FailoverRun } from '../acceptance/failover-run.js';
import { eventually } from '../support/eventually.js';
import { longestSilence, type Check, type CaseState } from './case-state.js';
import { expectationOf, primaryAfter } from './expectations.js';
import { refusedMs } from './held-run.js';
import { leaseLimit, orphanLimit } from './quorum.js';
import { reportViolations } from './truth.js';

const pauseExpiryMs = 25_000;
/** The time allowed for the watchdog to restart a frozen proxy, with a safety margin. */
const restartMs = 15_000;

/**
 * The checks that run after the test has killed or frozen a process during a switchover. Their order follows the stages
 * of the cluster's recovery. Each check that waits has its own time limit.
 */
export const afterwards: readonly Check[] = [
  ['the lock of the switchover becomes free', lockIsFree],
  ['the clients of every PgBouncer get answers again', clientsRunAgain],
  ['the primary is on the expected node', primaryIsRight],
  ['clients see only errors that are allowed', noErrorsWhereNoneIsAllowed],
  [
    'the exit status, the log and the report in etcd agree',
    ({ arena, run, faultCase, status }) => reportViolations(arena.cluster, run, faultCase, status),
  ],
  ['the switchover leaves nothing behind', nothingIsLeft],
  ['the next switchover succeeds', nextFailoverSucceeds],
  ['all parts of the cluster work again', ({ arena }) => arena.cluster.heal()],
  ['every acknowledged row exists', nothingIsLost],
  ['there are never two primaries', onePrimary],
];

async function lockIsFree(state: CaseState): Promise<void> {
  const { arena, faultCase } = state;
  // The lock must be free within `leaseLimit`. A killed or frozen `pgcm failover` cannot release its lock, so the lock
  // has to expire. In that case, count the time from the kill or freeze. If the victim is another process,
  // `pgcm failover` releases the lock itself. In that case, count from now.
  const since = faultCase.victim === 'command' ? state.faultAt : machineClock();
  await eventually(async () => (await trying(() => arena.cluster.locks()))?.length === 0, {
    limit: Math.max(1_000, leaseLimit - (machineClock() - since)),
    every: 200,
    what: 'the failover lock is gone from etcd',
  });
}

async function clientsRunAgain(state: CaseState): Promise<void> {
  await state.load.untilAllRun(pauseExpiryMs + restartMs);
  const silence = longestSilence(state);
  if (silence > pauseExpiryMs + restartMs) {
    throw new Error(
      `the clients of one PgBouncer got no answer for ${Math.round(silence / 100) / 10} s, but at most ${(pauseExpiryMs + restartMs) / 1_000} s are allowed`,
    );
  }
}

async function primaryIsRight({ arena, faultCase, roles, status }: CaseState): Promise<void> {
  if (status === undefined) return;
  const expected = primaryAfter(status, faultCase.step);
  const limit = status === 'killed' ? orphanLimit : 5_000;
  if (expected !== 'either') {
    await arena.untilPrimary(roles[expected], limit);
    return;
  }
  await eventually(() => arena.primariesNow().length === 1, {
    limit: orphanLimit,
    every: 100,
    what: 'exactly one node is a primary',
  });
}

function noErrorsWhereNoneIsAllowed({ arena, faultCase, load, status, startedAt }: CaseState): void {
  if (status === undefined) return;
  // If the target of a handover fails, the old primary must be back within the same pause.
  const isBack =
    status === 5 && faultCase.victim === 'supervise-target' && arena.cluster.playground.agent === undefined;
  const claimed = isBack || status === 0 || primaryAfter(status, faultCase.step) === 'old';
  if (!claimed) return;
  const { errorsAt } = expectationOf(faultCase);
  const errors = load.failures().filter(({ client }) => load.targetOf(client) !== errorsAt);
  if (errors.length === 0) return;
  const examples = errors
    .slice(0, 5)
    .map(
      (f) =>
        `a client of ${load.targetOf(f.client)}, ${Math.round(f.done - startedAt)} ms into the test case: ${f.message}`,
    );
  throw new Error(
    `clients saw ${errors.length} unexpected errors, although pgcm failover exited with status ${status}. Examples: ${examples.join('; ')}`,
  );
}

async function nothingIsLeft({ arena, faultAt }: CaseState): Promise<void> {
  const { cluster } = arena;
  const left = async (): Promise<string | undefined> => {
    if (await cluster.hasMoveRequest())
      return 'the cluster manager still has the request to move the primary';
    if ((await cluster.etcdctl('get', '--keys-only', '/pgcm/failover/request')) !== '')
      return 'etcd still contains the pause request';
    return undefined;
  };
  const unknown = 'etcd or the cluster manager does not answer';
  let last: string | undefined = unknown;
  await eventually(
    async () => {
      const found = await trying(async () => ({ left: await left() }));
      last = found === undefined ? unknown : found.left;
      return last === undefined;
    },
    {
      limit: Math.max(1_000, orphanLimit - (machineClock() - faultAt)),
      every: 500,
      what: 'the switchover has left nothing behind',
    },
  ).catch(() => {
    throw new Error(`${orphanLimit / 1_000} s after the fault, ${last ?? unknown}`);
  });
}

/**
 * Checks that another switchover succeeds without client errors. If `pgcm failover` refuses (exit status 3), it has
 * changed nothing, so the test retries for up to a minute.
 */
async function nextFailoverSucceeds({ arena, load }: CaseState): Promise<void> {
  const { cluster } = arena;
  const before = load.failures().length;
  const deadline = machineClock() + orphanLimit;
  for (;;) {
    const run = await FailoverRun.start(cluster.playground, 'client01');
    const status = await run.status();
    if (status === 3 && machineClock() < deadline) {
      await delay(refusedMs);
      continue;
    }
    if (status !== 0) throw new Error(`pgcm failover exited with status ${status}: ${lastMessage(run)}`);
    break;
  }
  const errors = load.failures().slice(before);
  if (errors.length > 0) {
    throw new Error(
      `clients saw ${errors.length} errors during this switchover, for example: ${errors[0]?.message ?? ''}`,
    );
  }
}

function lastMessage({ lines, text }: FailoverRun): string {
  const end = lines.find(({ event }) => event === 'failover.end');
  return typeof end?.['msg'] === 'string' ? end['msg'] : text;
}

async function nothingIsLost({ load }: CaseState): Promise<void> {
  await load.untilAllRun(pauseExpiryMs + restartMs);
  await load.stop();
  const lost = await load.lost();
  if (lost.length > 0) {
    throw new Error(
      `${lost.length} acknowledged rows are missing on the primary, for example the rows with the ids ${lost.slice(0, 5).join(', ')}`,
    );
  }
}

function onePrimary({ arena, startedAt }: CaseState): void {
  const found = arena.violations(startedAt);
  if (found.length > 0) throw new Error(found.join('; '));
}

/** Returns undefined if `ask` fails, for example because etcd has no leader at the moment. */
async function trying<T>(ask: () => Promise<T>): Promise<T | undefined> {
  try {
    return await ask();
  } catch {
    return undefined;
  }
}
