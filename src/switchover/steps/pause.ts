import { PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { OpenTransaction } from '../../domain/inspection.js';
import type { NodeApi } from '../../domain/node-api.js';
import type { Route } from '../../domain/route.js';
import type { Milliseconds } from '../../domain/time.js';
import { blockingFindings } from '../../checks/findings/all.js';
import { blockersAmong, describeTransaction } from '../../checks/findings/transactions.js';
import { topologyOf, valueOf } from '../../checks/observe.js';
import { monotonic } from '../../util/clock.js';
import { manyListeners, runWithDeadline } from '../../util/deadline.js';
import { formatDuration } from '../../util/durations.js';
import { untilProxiesPaused } from '../acknowledgements.js';
import { planOf, type Pausing, type SwitchoverContext } from '../context.js';
import { inspectionTimeout, requireNone } from '../examine.js';
import { all, apiOf, retryRequest, mandateOf, secondsSince } from '../nodes.js';
import type { Step } from '../pipeline.js';
import { Watched } from '../watched.js';
import { release } from './release.js';

/**
 * Extra time on top of pause-timeout. A node gives up pausing its clients after pause-timeout, and then needs a moment
 * to report the reason.
 */
const GRACE: Milliseconds = 2_000;

/**
 * Pauses the PgBouncers. During a pause, PgBouncer lets open transactions finish, but makes new transactions wait.
 *
 * This step writes a pause request to etcd. Each proxy that is registered in etcd sees the request, and pauses its
 * PgBouncers. On a node without a proxy, this step calls the failover API of `pgcm supervise`, which then pauses the
 * PgBouncers.
 */
export const pause: Step<SwitchoverContext> = {
  name: 'pause',
  describe({ options, plan, facts }) {
    const { terminateBlockers: age, pauseExpiry: expiry } = options;
    const proxies =
      (facts && valueOf(facts.proxies))?.proxies.filter(({ id }) => !plan?.exempt.has(id)) ?? [];
    const ids = proxies.map(({ id }) => id).join(', ');
    const ended = age === undefined ? '' : `end transactions older than ${formatDuration(age)}; `;
    const limit = expiry === 'never' ? 'with no time limit' : `for at most ${formatDuration(expiry)}`;
    return `${ended}pause the clients of ${proxies.length} proxies (${ids}) and of the nodes without a proxy, ${limit}`;
  },
  async run(context, signal) {
    const { routes, proxies, options } = context;
    // Opening a watch takes two round trips to etcd. Open the watches now, while clients are not yet paused.
    context.watched ??= {
      proxies: new Watched('the registered proxies', (on, end) => proxies.follow(on, end)),
      route: new Watched(routes.key, (on, end) => routes.follow(on, end)),
    };
    await removeBlockers(context, signal);
    const pausing = await prepare(context, signal);
    context.pausing = pausing;
    await runWithDeadline('pause', options.pauseTimeout + GRACE, signal, (on) =>
      pauseAll(context, pausing, on),
    );
  },
  undo: release,
};

/**
 * Looks for transactions that would delay the pause. An earlier step has already looked for them, but new ones may have
 * begun during the `checkpoint` step. With --terminate-blockers, pgcm also terminates old transactions.
 * @throws PgcmError `refused` if a blocking transaction is still open and --force is not set
 */
async function removeBlockers(context: SwitchoverContext, signal: AbortSignal): Promise<void> {
  const { options } = context;
  if (options.force && options.terminateBlockers === undefined) return;
  const { primary } = planOf(context);
  let transactions = await transactionsOn(context, signal);
  if (await terminate(context, transactions, signal)) transactions = await transactionsOn(context, signal);
  const left = blockersAmong(transactions, { ...options, terminateBlockers: undefined }, primary);
  requireNone(blockingFindings(left, options));
}

async function transactionsOn(
  context: SwitchoverContext,
  signal: AbortSignal,
): Promise<readonly OpenTransaction[]> {
  const timeout = inspectionTimeout(context.options);
  const api = apiOf(context, planOf(context).primary);
  const { postgres } = await runWithDeadline('looking for open transactions', 2 * timeout, signal, (on) =>
    retryRequest(on, () => api.inspect(timeout, on)),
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
    log.warn(events.blockersTerminate, fields, 'ended a transaction that would have delayed the pause');
  }
  return ended.length > 0;
}

/**
 * Reads the current route, and decides whether to pause each PgBouncer through its proxy or through the failover API.
 */
async function prepare(context: SwitchoverContext, signal: AbortSignal): Promise<Pausing> {
  const { options, facts, watched } = context;
  if (watched === undefined) throw new PgcmError('internal', 'the keys in etcd are not watched');
  const [listing, from] = await Promise.all([
    watched.proxies.first(options.etcdTimeout, signal),
    publishedRoute(context, signal),
  ]);
  const { exempt } = planOf(context);
  const ids = new Set(listing.proxies.map(({ id }) => id));
  const byRpc = (facts?.nodes ?? []).filter(({ name, inspection }) => {
    const { proxy = '', bouncers = [] } = valueOf(inspection) ?? {};
    return bouncers.length > 0 && !ids.has(proxy) && !exempt.has(name);
  });
  return {
    since: monotonic(),
    from,
    byRpc: byRpc.map(({ api }) => api),
    proxies: new Set([...ids].filter((id) => !exempt.has(id))),
    until: undefined,
  };
}

/** @throws PgcmError `refused` if etcd has no valid address of the primary */
async function publishedRoute(
  { watched, routes, options }: SwitchoverContext,
  signal: AbortSignal,
): Promise<Route> {
  const reading = await watched?.route.first(options.etcdTimeout, signal);
  if (reading?.kind === 'route') return reading.route;
  const found = reading?.kind === 'bad' ? reading.why : 'the key does not exist';
  throw new PgcmError(
    'refused',
    `etcd has no address of the primary under ${routes.key} (${found}): check that pgcm supervise runs; its log shows the reason`,
  );
}

async function pauseAll(context: SwitchoverContext, pausing: Pausing, signal: AbortSignal): Promise<void> {
  context.log.info(
    events.clientsPause,
    { proxies: pausing.proxies.size, endpoints: pausing.byRpc.map(({ endpoint }) => endpoint) },
    'asking all PgBouncers to pause their clients',
  );
  // The first failure cancels the other pause calls. The step has failed anyway, so waiting for them would only keep
  // clients paused for longer.
  const stop = new AbortController();
  const on = manyListeners(AbortSignal.any([signal, stop.signal]));
  const startedAt = monotonic();
  const works = [
    pauseProxies(context, on),
    ...pausing.byRpc.map(async (api) => {
      await pauseNode(context, api, context.options.pauseExpiry, on);
      const fields = { endpoint: api.endpoint, elapsed: secondsSince(startedAt) };
      context.log.info(events.clientsPause, fields);
    }),
  ];
  try {
    await Promise.all(works);
  } catch (error) {
    stop.abort(error);
    // Wait for all pause calls to return. Otherwise a late call could pause a PgBouncer after the undo has resumed it.
    await Promise.allSettled(works);
    throw error;
  }
}

async function pauseProxies(context: SwitchoverContext, signal: AbortSignal): Promise<void> {
  const { requests, holder, options, held, log } = context;
  if (held === undefined) throw new PgcmError('internal', 'a pause needs the lock');
  const startedAt = monotonic();
  const { pauseExpiry: duration, pauseTimeout: timeout } = options;
  const isProven = context.facts !== undefined && topologyOf(context.facts)?.provenRoutes === true;
  const next = isProven ? context.pausing && context.pausing.from.revision + 1n : undefined;
  const request = { id: holder.id, phase: 'pause', release: undefined, next, duration, timeout } as const;
  await retryRequest(signal, () => requests.write(request, held, signal));
  const paused = await untilProxiesPaused(context, signal);
  log.info(events.clientsPause, { proxies: paused.size, elapsed: secondsSince(startedAt) });
}

/** Pauses the PgBouncers of a node that has no proxy. Returns almost immediately if they are already paused. */
async function pauseNode(
  context: SwitchoverContext,
  api: NodeApi,
  expiry: Milliseconds | 'never',
  signal: AbortSignal,
): Promise<void> {
  const order = { timeout: context.options.pauseTimeout, expiry };
  await retryRequest(signal, () => api.pause(order, mandateOf(context), signal));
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
  const left = timeLeft(pausing.since, options.pauseExpiry);
  // A node without a proxy does not report whether its clients are still paused. So pgcm pauses them again.
  if (pausing.byRpc.length > 0) {
    await runWithDeadline('pausing again', options.pauseTimeout + GRACE, signal, (on) =>
      all(pausing.byRpc.map((api) => pauseNode(context, api, left, manyListeners(on)))),
    );
    timeLeft(pausing.since, options.pauseExpiry);
  }
  requireProxiesPaused(context, pausing);
}

/** @throws PgcmError `timed-out` if the pause could expire before the primary has moved */
function timeLeft(since: Milliseconds, expiry: Milliseconds | 'never'): Milliseconds | 'never' {
  if (expiry === 'never') return 'never';
  const left = Math.floor(since + expiry - monotonic());
  if (left >= Math.min(TIME_RESERVED_FOR_MOVE, expiry / 2)) return left;
  throw new PgcmError(
    'timed-out',
    `the pause ends in ${formatDuration(Math.max(0, left))} (pause-expiry is ${formatDuration(expiry)}), ` +
      'which is too soon for a move: raise pause-expiry, or lower pause-timeout',
  );
}

function requireProxiesPaused({ watched, holder }: SwitchoverContext, pausing: Pausing): void {
  const listed = watched?.proxies.newest?.proxies ?? [];
  const waiting = new Set(
    listed.filter(({ pause }) => pause.kind === 'paused' && pause.request === holder.id).map(({ id }) => id),
  );
  // If a proxy is no longer registered in etcd, assume that its clients are not paused. Such a proxy has probably
  // stopped, and a proxy resumes its clients when it stops.
  const running = [...pausing.proxies].filter((id) => !waiting.has(id));
  if (running.length === 0) return;
  throw new PgcmError(
    'conflict',
    `the clients of these proxies are no longer paused: ${running.join(', ')}; the log of pgcm proxy on their hosts shows the reason`,
  );
}
