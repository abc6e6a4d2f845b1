import type { Located } from '../../../domain/cluster/topology.js';
import { describeError, hasCode, PgcmError } from '../../../domain/errors.js';
import { events } from '../../../domain/events.js';
import type { NodeApi } from '../../../domain/cluster/node-api.js';
import type { Limit, Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { abortError, runWithDeadline, sleep } from '../../../util/time/deadline.js';
import { extendedBy, multipliedBy, spanOf, withSpan } from '../../../util/time/limits.js';
import { formatDuration } from '../../../domain/spans.js';
import { planOf, type SwitchoverContext } from '../context.js';
import { apiOf, apisFirst, mandateOf } from '../nodes.js';
import type { SwitchoverStep } from '../pipeline.js';
import { untilPrimary } from '../promotion.js';
import { requireStillPaused } from './pause.js';
import { unmigrate } from './unmigrate.js';

/**
 * Moves the primary to the target. Once the move is requested, this step ignores interrupts such as Ctrl-C, because
 * pgcm must know the outcome before it resumes the clients.
 */
export const migrate: SwitchoverStep<SwitchoverContext> = {
  name: 'migrate',
  describe: ({ options, plan }) =>
    `move the primary from ${plan?.primary ?? ''} to ${plan?.target ?? ''}; ` +
    `the new primary must start accepting writes within ${formatDuration(spanOf(options.promoteTimeout))}`,
  timeout: ({ options }) => extendedBy(options.promoteTimeout, spanOf(requestTimeout(options))),
  async run(context, signal) {
    await requireStillPaused(context, signal);
    // If this process was frozen, its failover lock in etcd may have expired unnoticed. So check the lock before the
    // move. Reading `held.lost` runs this check, because `lost` is a getter.
    const lost = context.held?.lost;
    if (lost?.aborted === true) throw abortError(lost, 'migrate');
    await move(context);
  },
  undo: unmigrate,
};

async function move(context: SwitchoverContext): Promise<void> {
  const { log, options } = context;
  const target = await requestMove(context);
  context.move = { kind: 'accepted', target };
  const route = await runWithDeadline(
    `waiting until ${target.name} (${target.address}) accepts writes and is published as the primary`,
    options.promoteTimeout,
    new AbortController().signal,
    (on) => untilPrimary(context, target, on),
  );
  context.move = { kind: 'done', target, route };
  const fields = { target: target.name, address: target.address };
  log.info(events.clientsMigrate, fields, 'the primary has moved');
}

/**
 * The total time allowed for requesting the move. pgcm waits up to `moveTimeout` for a node to answer. If no node
 * answers, pgcm needs up to `moveTimeout` again to find out whether the move has begun anyway.
 */
function requestTimeout({ moveTimeout }: SwitchoverContext['options']): Limit {
  return multipliedBy(moveTimeout, 2);
}

/** A request that fails with one of these errors is guaranteed not to move the primary. */
const refusals = [
  'no-sync-standby',
  'refused',
  'no-quorum',
  'no-primary',
  'two-primaries',
  'lock-lost',
] as const;

/**
 * If a node does not answer the move request within this time, pgcm also asks the next node, because clients are
 * waiting.
 */
const HEAD_START: Milliseconds = 1_000;

/** If less than this time is left before the deadline, pgcm asks no more nodes: they would answer too late. */
const MIN_TIME_TO_ANSWER: Milliseconds = 100;

async function requestMove(context: SwitchoverContext): Promise<Located> {
  const { primary, target } = planOf(context);
  context.log.info(events.clientsMigrate, { target }, 'asking the cluster manager to move the primary');
  context.move = { kind: 'requested' };
  const api = apiOf(context, primary);
  return api.isShared === true ? await insistOnMove(context, api) : await requestThroughNodes(context);
}

/**
 * Requests the move in clusters where the `pgcm supervise` processes run on other hosts than PostgreSQL. Each of these
 * processes can handle requests for any member. If one process does not answer, pgcm tries the next one, and keeps
 * retrying until moveTimeout expires. Retrying is safe, because the cluster manager detects duplicate requests.
 *
 * A process that did not answer may still have sent the request to the cluster manager. The retry can then fail with
 * `no-primary`, because the move is already under way. So if `no-primary` follows an unanswered request, pgcm assumes
 * that the move has begun, and waits for the target to become the primary.
 */
async function insistOnMove(context: SwitchoverContext, api: NodeApi): Promise<Located> {
  const { log, options } = context;
  const { target, targetAddress } = planOf(context);
  const deadline = monotonic() + spanOf(options.moveTimeout);
  const never = new AbortController().signal;
  for (let isInDoubt = false; ; await sleep(RETRY_INTERVAL, never)) {
    try {
      const left = withSpan(options.moveTimeout, deadline - monotonic());
      return await api.migrate(target, mandateOf(context), left, never);
    } catch (error) {
      const isSilent = isSilence(error) || hasCode(error, 'in-doubt');
      if (!isSilent && !isInDoubt && hasCode(error, ...refusals)) context.move = { kind: 'not-begun' };
      // `refused` means that the cluster manager itself has rejected the move. So give up, even if an earlier request
      // got no answer.
      if ((!isSilent && !isInDoubt) || hasCode(error, 'refused') || targetAddress === undefined) throw error;
      const fields = { target, error: describeError(error) };
      if (!isInDoubt)
        log.warn(
          events.clientsMigrate,
          fields,
          'pgcm got no clear answer to its request to move the primary, so the move may have begun',
        );
      isInDoubt = true;
      if (!isSilent || monotonic() >= deadline) return { name: target, address: targetAddress };
    }
  }
}

const RETRY_INTERVAL: Milliseconds = 100;

/**
 * Sends the move request to `pgcm supervise` on the nodes, starting with the primary's node. Asking several nodes
 * cannot cause several moves: every node forwards the same target and the same switchover id to the cluster manager.
 */
async function requestThroughNodes(context: SwitchoverContext): Promise<Located> {
  const { options } = context;
  const { primary, target } = planOf(context);
  const asked: NodeApi[] = [];
  const failures: unknown[] = [];
  const work = async (signal: AbortSignal): Promise<Located> => {
    const deadline = monotonic() + spanOf(options.moveTimeout);
    const ask = (api: NodeApi): Promise<Located> => {
      asked.push(api);
      const left = withSpan(options.moveTimeout, deadline - monotonic());
      return api.migrate(target, mandateOf(context), left, signal);
    };
    const accepted = await firstAnswer(apisFirst(context, primary, target), deadline, signal, ask, failures);
    return accepted ?? (await findRequestedMove(context, signal, failures));
  };
  try {
    return await runWithDeadline('migrate', requestTimeout(options), new AbortController().signal, work);
  } catch (error) {
    // The move is ruled out only if every node that pgcm asked has refused. A node that did not answer may have
    // forwarded the request to the cluster manager.
    const certain = failures.length === asked.length && failures.every((one) => hasCode(one, ...refusals));
    if (certain) context.move = { kind: 'not-begun' };
    throw error;
  }
}

/**
 * Asks one node after another until a node accepts. If a node refuses, the remaining nodes are not asked.
 * @param failures an array to which this function appends every error
 * @returns undefined if no node accepted
 */
async function firstAnswer<T>(
  apis: readonly NodeApi[],
  deadline: Milliseconds,
  signal: AbortSignal,
  ask: (api: NodeApi) => Promise<T>,
  failures: unknown[],
): Promise<T | undefined> {
  const pending: Promise<{ readonly value: T } | undefined>[] = [];
  for (const api of apis) {
    if (failures.some((error) => !isSilence(error))) break;
    if (pending.length > 0 && deadline - monotonic() < MIN_TIME_TO_ANSWER) break;
    const one = ask(api).then(
      (value) => ({ value }),
      (error: unknown) => {
        failures.push(error);
        return undefined;
      },
    );
    pending.push(one);
    const answered = await Promise.race([one, sleep(HEAD_START, signal)]);
    if (typeof answered === 'object') return answered.value;
  }
  const answers = pending.map(async (one) => (await one) ?? Promise.reject(new Error('no answer')));
  const first = await Promise.any(answers).catch(() => undefined);
  return first?.value;
}

/** Whether the error means that the node did not answer. Then pgcm does not know what the node did. */
function isSilence(error: unknown): boolean {
  return hasCode(error, 'unavailable', 'timed-out');
}

/**
 * Asks the cluster manager whether it received the request to move the primary. pgcm calls this function if no node has
 * accepted the request: the request may have arrived, and only the answer may have been lost.
 */
async function findRequestedMove(
  context: SwitchoverContext,
  signal: AbortSignal,
  failures: readonly unknown[],
): Promise<Located> {
  const { log, apis, options, holder } = context;
  const { target, targetAddress } = planOf(context);
  const refusal = failures.find((one) => !isSilence(one));
  const error = new PgcmError(
    refusal instanceof PgcmError ? refusal.code : 'unavailable',
    [...new Set(failures.map(describeError))].join('; '),
    { cause: refusal },
  );
  // Only one node was asked, and that node refused. So the move cannot have started.
  if (failures.length === 1 && hasCode(refusal, ...refusals)) throw error;
  const isPresent = (api: NodeApi): boolean =>
    !(context.facts?.absent ?? []).some(({ endpoint }) => endpoint === api.endpoint);
  const found = await Promise.all(
    apis.filter(isPresent).map(async (api) => {
      const inspection = await api.inspect(options.healthCheckTimeout, signal).catch(() => undefined);
      return inspection?.manager?.moves.includes(holder.id) === true;
    }),
  );
  if (!found.includes(true) || targetAddress === undefined) throw error;
  log.warn(
    events.clientsMigrate,
    { target, error: describeError(error) },
    'no node has confirmed the request to move the primary, but the cluster manager has received the request. Waiting for the move',
  );
  return { name: target, address: targetAddress };
}
