import { memberIn, withMember, type Spec } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { moveNote, refuseLastStandby, stopEffect, SWITCHOVER_EFFECT } from '../phases.js';
import { untilMoved, untilSpared, untilTried } from '../phases.js';
import {
  end,
  reportOf,
  step,
  streams,
  successors,
  wait,
  waitAtMost,
  stoodStill,
  type WorldOf,
} from '../planning.js';
import type { Planner } from '../planning.js';

const LIMIT: Milliseconds = 120_000;

/** `pgcm maintenance on|off MEMBER`. */
export const maintain: Planner<'maintain'> = {
  begin(world) {
    const member = memberOf(world);
    const isOn = world.operation.action === 'on';
    if (memberIn(world.spec, member).maintenance === isOn) {
      return end('done', `${member} is ${isOn ? 'already' : 'not'} in maintenance`);
    }
    if (!isOn) {
      if (world.operation.isDryRun) return end('done', `pgcm would run PostgreSQL on ${member} again`);
      return end('done', `pgcm runs PostgreSQL on ${member} again`, changed(world, false));
    }
    const isPrimary = member === world.primary;
    if (isPrimary && successors(world).length === 0) {
      return end('refused', `no standby can take over from ${member}. See: pgcm status`);
    }
    // After the switchover, the old primary would be the only standby.
    const after = isPrimary && successors(world).length === 1;
    const refusal = refuseLastStandby(after ? { ...world, entitled: [member], reports: [] } : world, member);
    if (refusal !== undefined) return refusal;
    if (world.operation.isDryRun) {
      const effect = isPrimary ? `The primary would move. ${SWITCHOVER_EFFECT}` : stopEffect(world, member);
      const trial = isPrimary ? untilTried(world, []) : undefined;
      return trial ?? end('done', `pgcm would leave ${member} alone. ${effect}`);
    }
    return isPrimary
      ? step(world, 'move', '', { from: member })
      : step(world, 'spare', '', { spared: member });
  },

  move: (world) => untilMoved(world) ?? step(world, 'rejoin', moveNote(world), { spared: memberOf(world) }),

  // In maintenance, pgcm would not start the old primary again.
  rejoin: (world) =>
    streams(world, memberOf(world)) || stoodStill(world, [memberOf(world)]) >= LIMIT
      ? step(world, 'spare', '')
      : wait(`${memberOf(world)} is a standby`, [memberOf(world)]),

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
    if (member === world.primary) {
      return end('undone', `${member} has become the primary meanwhile. Try again`, changed(world, false));
    }
    if (world.entitled.includes(member))
      return waitAtMost(world, LIMIT, `commits no longer wait for ${member}`);
    const { state, readers } = reportOf(world, member) ?? {};
    if (state === 'standby' && readers !== 'gone')
      return waitAtMost(world, LIMIT, `the readers have left ${member}`);
    const postgres =
      state === 'standby' ? 'and PostgreSQL keeps running' : 'where no standby is known to run';
    return end(
      'done',
      `pgcm leaves ${member} alone, ${postgres}. To end this, run: pgcm maintenance off ${member}`,
    );
  },
};

const memberOf = ({ operation }: WorldOf<'maintain'>): string => operation.members[0] ?? '';

const changed = (world: WorldOf<'maintain'>, maintenance: boolean): Spec => ({
  ...withMember(world.spec, memberOf(world), { maintenance }),
  revision: world.spec.revision + 1,
});
