import type { Milliseconds } from '../../domain/time.js';
import {
  answerOf,
  answers,
  end,
  named,
  orders,
  present,
  problems,
  refuseAbsent,
  refuseLayout,
  reportOf,
  stoodStill,
  type WorldOf,
  type StepChange,
} from '../planning.js';
import { step, streams, wait, waitAtMost, type Next, type Planner } from '../planning.js';
import type { OperationOf } from '../../domain/operations/operation.js';
import { isRefresh, whyNoRefresh } from '../../domain/backup/refresh.js';
import { ended, until } from '../../domain/problems/operations/outcomes.js';

const STOP_LIMIT: Milliseconds = 5 * 60_000;
const START_LIMIT: Milliseconds = 15 * 60_000;

/**
 * `pgcm restore`: one member builds the restored data while the cluster still serves. Then all members stop, that member
 * swaps its data, and the others repair themselves as they would after any failover.
 */
export const restore: Planner<'restore'> = {
  begin(world) {
    const { spec, members, primary, entitled } = world;
    if (world.operation.action === 'discard') return discard(world);
    const refresher = isRefresh(world.operation) ? (world.operation.members[0] ?? '') : undefined;
    const why = refresher === undefined ? undefined : whyNoRefresh(spec, refresher);
    if (why !== undefined) return end('refused', why);
    const resting = spec.members.find(({ maintenance, name }) => maintenance && members.includes(name))?.name;
    if (resting !== undefined) return end('refused', ended('needed-member-in-maintenance', resting));
    const refusal = refuseAbsent(world, members);
    if (refusal !== undefined) return refusal;
    const only = world.operation.action === 'undo' ? (spec.restored?.keeper ?? '') : refresher;
    const wanted = only === undefined ? [primary, world.lastPrimary, ...entitled, ...members] : [only];
    const to = wanted.find((name) => present(world).includes(name));
    if (to === undefined) return end('refused', `pgcm supervise is down on ${named(wanted.filter(Boolean))}`);
    // The other members may need a copy of the restored data.
    const unfit =
      refuseLayout(world, 'restore', members) ??
      (members.length > 1 ? refuseLayout(world, 'copy-source', [to]) : undefined);
    if (unfit !== undefined) return unfit;
    const text =
      world.operation.action === 'undo' || world.operation.isDryRun
        ? ''
        : `restoring on ${to}, beside its present data. Clients notice nothing yet`;
    return step(world, 'prepare', text, { to, orders: orders(world, 'prepare', [to]) });
  },

  prepare(world) {
    const { to } = world.operation;
    // A restore may take days, and begins again when its host returns. So this wait has no limit.
    if (answerOf(world, to) === undefined) return wait(`${to} has restored the data`, [to]);
    if (problems(world) !== '') return end('refused', problems(world));
    const lines = (answerOf(world, to)?.warnings ?? []).map((text) => `Warning: ${text}`);
    const next = world.operation.isDryRun
      ? end(
          'done',
          `${to} would become the primary, with that data. All clients would be disconnected for a moment`,
        )
      : step(world, 'halt', 'stopping all members. Clients are disconnected', {
          orders: orders(world, 'halt', world.members),
        });
    return { ...next, lines };
  },

  halt(world) {
    const { operation, spec, lastPrimary, highest, now } = world;
    const stopped = answers(world).map(({ member }) => member);
    const busy = world.members.filter(
      (name) => !stopped.includes(name) && (reportOf(world, name) !== undefined || name === operation.to),
    );
    if (busy.length > 0) {
      return stoodStill(world, busy) < STOP_LIMIT
        ? wait(`${named(busy)} has stopped`, busy)
        : end('undone', `${named(busy)} did not stop. The cluster continues with its present data`);
    }
    const others = operation.orders.filter(({ member }) => member !== operation.to);
    const restored = { id: operation.id, at: now, keeper: lastPrimary, before: highest };
    const change: StepChange<OperationOf<'restore'>> = {
      orders: [...others, ...orders(world, 'swap', [operation.to])],
    };
    return step(world, 'swap', `replacing the data of ${operation.to}`, change, {
      ...spec,
      restored,
      backup: spec.backup && { ...spec.backup, fullAfter: now },
      revision: spec.revision + 1,
    });
  },

  swap(world) {
    const { to } = world.operation;
    if (answerOf(world, to) === undefined) return wait(`${to} has replaced its data`, [to]);
    return problems(world) === ''
      ? step(world, 'start', '')
      : end('stopped', `${problems(world)}. See: pgcm status`);
  },

  start(world) {
    if (world.primary === '') return waitAtMost(world, START_LIMIT, `${world.operation.to} is the primary`);
    return step(world, 'follow', `${world.primary} is the primary, and clients can work again`);
  },

  follow(world) {
    const { primary, spec } = world;
    const behind = present(world).filter(
      (name) =>
        name !== primary && !(streams(world, name) && reportOf(world, name)?.record === world.timeline),
    );
    if (primary === '') return waitAtMost(world, START_LIMIT, until('until-primary', []));
    if (behind.length > 0) return wait(`the WAL streams to ${named(behind)}`, behind);
    // An absent member could not delete its old data, and nothing would remind of it.
    if (isRefresh(world.operation) && absent(world).length === 0) return discard(world);
    const backup = spec.backup === undefined ? '' : ', and a new backup begins';
    return end('done', `${allPresent(world)} have ${newData(world)}${backup}. ${wayBack(world)}`);
  },

  discard(world) {
    const { spec, operation } = world;
    if (answers(world).length < operation.orders.length)
      return waitAtMost(world, START_LIMIT, 'the old data is deleted');
    if (problems(world) !== '') return end('stopped', problems(world));
    const { restored: _discarded, ...rest } = spec;
    const text = isRefresh(world.operation)
      ? 'the clone has the new data, and its old data is deleted'
      : 'the data from before the restore is deleted';
    const unasked = world.members.filter((name) => !operation.orders.some(({ member }) => member === name));
    // Without backups, the command refuses to run again.
    const advice =
      spec.backup === undefined
        ? 'Look there for *.pgcm-kept-*, beside or in the data directory'
        : 'When all members are back, run: pgcm restore --discard';
    const except = unasked.length === 0 ? '' : `, except on ${named(unasked)}. ${advice}`;
    return end('done', text + except, {
      ...rest,
      revision: spec.revision + 1,
    });
  },
};

const absent = (world: WorldOf<'restore'>): readonly string[] =>
  world.members.filter((name) => !present(world).includes(name));

const allPresent = (world: WorldOf<'restore'>): string =>
  absent(world).length === 0 ? 'all members' : `all members except ${named(absent(world))}`;

const newData = ({ operation }: WorldOf<'restore'>): string =>
  operation.action === 'undo' ? 'the data from before the restore' : 'the restored data';

const wayBack = ({ spec }: WorldOf<'restore'>): string =>
  `${spec.restored?.keeper ?? ''} keeps the data that this has replaced. To return to it: pgcm restore --undo. To delete it: pgcm restore --discard`;

/** Says which data the clients use if the operation is cancelled now. */
export function afterCancel(world: WorldOf<'restore'>): string {
  const { phase, to } = world.operation;
  if (phase === 'discard')
    return `clients use ${isRefresh(world.operation) ? 'the new data' : 'the present data'}, and the old data may be deleted already`;
  // A swap that has begun goes on, and only its answer would tell.
  if (phase === 'swap' && answerOf(world, to)?.problem !== '')
    return `${to} may have replaced its data already. If so, clients now use ${newData(world)}, and pgcm restore --undo takes that back. Check the data once pgcm status shows a primary`;
  return phase === 'swap' || phase === 'start' || phase === 'follow'
    ? `the data was replaced already, so clients now use ${newData(world)}. ${wayBack(world)}`
    : 'the cluster keeps its present data';
}

function discard(world: WorldOf<'restore'>): Next {
  const refusal = refuseAbsent(world, world.members);
  if (refusal !== undefined) return refusal;
  if (world.primary === '')
    return end(
      'refused',
      'the cluster has no primary, so the old data may still be needed. See: pgcm status',
    );
  if (world.operation.isDryRun)
    return end('done', `pgcm would delete the data from before each restore, on ${allPresent(world)}`);
  return step(world, 'discard', '', { orders: orders(world, 'discard', present(world)) });
}
