import { memberIn, withMember, type Spec } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import {
  effectOfStop,
  movedOtherwise,
  refuseLastStandby,
  untilMoved,
  untilSpared,
  untilTried,
} from '../phases.js';
import { end, reportOf, step, stoodStill, streams, successors, wait, waitAtMost } from '../planning.js';
import type { Planner, WorldOf } from '../planning.js';
import { ended, until } from '../../domain/problems/operations/outcomes.js';

const LIMIT: Milliseconds = 120_000;

/** `pgcm maintenance on|off MEMBER`. */
export const maintain: Planner<'maintain'> = {
  begin(world) {
    const member = memberOf(world);
    const { action, isDryRun } = world.operation;
    const isOn = action === 'on';
    if (memberIn(world.spec, member).maintenance === isOn)
      return end('done', ended('maintenance-unchanged', member, { isOn }));
    if (!isOn)
      return end(
        'done',
        ended('maintenance-ended', member, { isDryRun }),
        isDryRun ? undefined : changed(world, false),
      );
    const isPrimary = member === world.primary;
    if (isPrimary && successors(world).length === 0)
      return end('refused', ended('maintenance-lacks-successor', member));
    // After the switchover, the old primary would be the only standby.
    const after = isPrimary && successors(world).length === 1;
    const refusal = refuseLastStandby(after ? { ...world, entitled: [member], reports: [] } : world, member);
    if (refusal !== undefined) return refusal;
    if (isDryRun) {
      const effect = isPrimary ? undefined : effectOfStop(world, member);
      const trial = isPrimary ? untilTried(world, []) : undefined;
      return trial ?? end('done', ended('maintenance-would-begin', member, { effect }));
    }
    return isPrimary
      ? step(world, 'move', '', { from: member })
      : step(world, 'spare', '', { spared: member });
  },

  move: (world) =>
    untilMoved(world) ?? step(world, 'rejoin', movedOtherwise(world) ?? '', { spared: memberOf(world) }),

  // In maintenance, pgcm would not start the old primary again.
  rejoin(world) {
    const member = memberOf(world);
    return member === world.primary || streams(world, member) || stoodStill(world, [member]) >= LIMIT
      ? step(world, 'spare', '')
      : wait(until('until-standby', member), [member]);
  },

  spare(world) {
    const member = memberOf(world);
    if (member === world.primary)
      return step(world, 'move', '', { from: member, to: '', spared: '', failure: '' });
    return (
      untilSpared(world) ??
      step(world, 'leave', `sending readers away from ${member}`, {}, changed(world, true))
    );
  },

  leave(world) {
    const member = memberOf(world);
    if (member === world.primary)
      return end('undone', ended('maintenance-member-promoted', member), changed(world, false));
    if (world.entitled.includes(member))
      return waitAtMost(world, LIMIT, until('until-not-synchronous', member));
    const { state, readers } = reportOf(world, member) ?? {};
    if (state === 'standby' && readers !== 'gone')
      return waitAtMost(world, LIMIT, until('until-readers-left', member));
    return end('done', ended('maintenance-begun', member, { isRunning: state === 'standby' }));
  },
};

const memberOf = ({ operation }: WorldOf<'maintain'>): string => operation.members[0] ?? '';

const changed = (world: WorldOf<'maintain'>, maintenance: boolean): Spec => ({
  ...withMember(world.spec, memberOf(world), { maintenance }),
  revision: world.spec.revision + 1,
});
