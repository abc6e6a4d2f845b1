import { RESTART_PAUSE } from '../../domain/operations/upgrade.js';
import { formatSeconds } from '../../domain/spans.js';
import type { Milliseconds } from '../../domain/time.js';
import { answerOf, end, orders, present, step, successors, wait } from '../planning.js';
import type { Next, Planner, WorldOf } from '../planning.js';
import { done, failedStart, waitFor } from '../restart-waits.js';

/** How long clients wait for a standby to connect again. Otherwise the primary commits alone, as after a promotion. */
const STANDBY_LIMIT: Milliseconds = 3_000;

const lossesOf = ({ operation }: WorldOf<'restart'>): string =>
  (operation.losses ?? []).map(({ text }) => text).join('; ');

export const describeInPlace = (world: WorldOf<'restart'>): string =>
  `${world.primary} in place, because ${lossesOf(world)}. Pooled clients wait for some seconds, and the others must reconnect once`;

/** Members of 0.6.0 do not answer in these phases. So they stop the restart before any client waits. */
export function beginInPlace(world: WorldOf<'restart'>): Next {
  const { primary, timeline } = world;
  return step(world, 'pause', `restarting ${describeInPlace(world)}`, {
    ...{ from: primary, to: primary, timeline, failure: '' },
    orders: orders(world, 'look', present(world)),
  });
}

/** The phases of `pgcm restart` for a primary whose move would lose unlogged tables or slots. */
export const inPlace: Pick<Planner<'restart'>, 'pause' | 'in-place' | 'rejoin' | 'resume'> = {
  pause(world) {
    const { operation, pause } = world;
    const { id, from, isCancelled } = operation;
    // The checks before the pause are those of a move, which does not happen.
    const switchoverOptions = { ...operation.switchoverOptions, 'accept-loss': 'true' };
    if (isCancelled) return end('cancelled', 'the steps so far stay in effect');
    if (world.timeline !== operation.timeline) return afterPromotion(world);
    switch (pause.kind) {
      case 'none':
        return { kind: 'pause', pause: { id, switchoverOptions, limit: RESTART_PAUSE }, isTrial: false };
      case 'starting':
        return wait('the clients are paused');
      case 'paused':
        return step(world, 'in-place', '', { orders: orders(world, 'restart-primary', [from]) });
      case 'ended': {
        const why = `the clients could not be paused: ${pause.problems.join('; ')}`;
        return end('stopped', `${from} was not restarted, because ${why}. Then run: pgcm restart ${from}`);
      }
    }
  },

  'in-place'(world) {
    const { operation, primary } = world;
    const { from, failure } = operation;
    if (world.timeline !== operation.timeline) return afterPromotion(world);
    if (answerOf(world, from) === undefined) return waitFor(world, from, 'has stopped');
    if (primary === from) return failure === '' ? step(world, 'rejoin', '') : end('undone', failure);
    // The operation goes on with the last working settings. Its end would let a standby take over.
    const failed = failedStart(world, from);
    return failed?.kind === 'end' && failed.result === 'undone'
      ? step(world, 'in-place', '', { failure: failed.message, orders: operation.orders }, failed.spec)
      : waitFor(world, from, 'accepts writes again');
  },

  rejoin(world) {
    if (world.timeline !== world.operation.timeline) return afterPromotion(world);
    const isProtected = successors(world).some((name) => world.entitled.includes(name));
    return isProtected || world.waited >= STANDBY_LIMIT
      ? step(world, 'resume', '')
      : wait('a standby has every commit');
  },

  resume(world) {
    const { operation, pause } = world;
    if (world.timeline !== operation.timeline) return afterPromotion(world);
    if (pause.kind === 'paused') return wait('the clients continue');
    if (pause.kind !== 'ended') return done(world, operation.from);
    const lines = [`clients have waited ${formatSeconds(pause.elapsed)}`];
    if (pause.problems.length === 0) return { ...done(world, operation.from), lines };
    const why = `the pause has not ended in order: ${pause.problems.join('; ')}`;
    return { ...end('stopped', `${operation.from} has restarted, but ${why}. See: pgcm status`), lines };
  },
};

/** A fault has led to a failover, or to a start with recovery. */
function afterPromotion(world: WorldOf<'restart'>): Next {
  const { operation, lastPrimary } = world;
  const cause = operation.failure === '' ? '' : ` (${operation.failure})`;
  return end(
    'stopped',
    `${operation.from} failed during its restart${cause}, and ${lastPrimary} was promoted. That loses as much as a switchover: ${lossesOf(world)}. See: pgcm history`,
  );
}
