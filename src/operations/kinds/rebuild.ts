import { memberIn } from '../../domain/operations/spec.js';
import { adviceForKept } from '../../domain/replication/lost-wal.js';
import type { Milliseconds } from '../../domain/time.js';
import { refuseLastStandby, stopEffect, untilSpared } from '../phases.js';
import {
  answerOf,
  end,
  orders,
  refuseLayout,
  reportOf,
  step,
  streams,
  wait,
  waitAtMost,
  type WorldOf,
} from '../planning.js';
import type { Next, Planner } from '../planning.js';

const RETURN_LIMIT: Milliseconds = 60 * 60_000;
const FIRST_START: Milliseconds = 15_000;

/** `pgcm rebuild MEMBER`. */
export const rebuild: Planner<'rebuild'> = {
  begin(world) {
    const [member = ''] = world.operation.members;
    const refusal =
      whyNot(world, member) ??
      refuseLayout(world, 'rebuild', [member]) ??
      refuseLayout(world, 'copy-source', world.operation.usesBackup ? [] : [world.primary]) ??
      refuseLastStandby(world, member);
    if (refusal !== undefined) return refusal;
    if (!world.operation.isDryRun) return step(world, 'spare', '', { spared: member });
    const copy = `stop ${member}, ${world.operation.discardsData ? 'give up its data, ' : ''}and copy ${source(world)} to it`;
    const kept = reportOf(world, member)?.keptCommits;
    const loss = kept === undefined ? '' : `${kept}. These would be lost. `;
    return end('done', `pgcm would ${copy}. ${loss}${stopEffect(world, member)}`);
  },

  spare(world) {
    const { spared } = world.operation;
    const text = `stopping ${spared}, and copying ${source(world)}. ${stopEffect(world, spared)}`;
    return (
      whyNot(world, spared) ??
      untilSpared(world) ??
      step(world, 'copy', text, { orders: orders(world, 'rebuild', [spared]) })
    );
  },

  copy(world) {
    const { spared } = world.operation;
    if (spared === world.primary)
      return end('stopped', `${spared} has become the primary, and keeps its data`);
    const answer = answerOf(world, spared);
    // A copy may take days, and begins again when its host returns. So this wait has no limit.
    if (answer === undefined) return wait(`${spared} has the copy`);
    if (answer.problem !== '') return end('stopped', `${spared}: ${answer.problem}`);
    return step(world, 'start', `the copy is complete, and ${spared} starts`);
  },

  start(world) {
    const { spared } = world.operation;
    if (streams(world, spared)) return end('done', `${spared} has a new copy of the data, and streams`);
    const { state, problem } = reportOf(world, spared) ?? {};
    // At first, the report may still say why the old data failed.
    if (state === 'stopped' && problem !== undefined && world.waited > FIRST_START)
      return end('stopped', `${spared} does not start: ${problem}`);
    return waitAtMost(world, RETURN_LIMIT, `${spared} streams`, [spared]);
  },
};

const source = (world: WorldOf<'rebuild'>): string =>
  world.operation.usesBackup ? 'the newest backup' : `the data of ${world.primary}`;

function whyNot(world: WorldOf<'rebuild'>, member: string): Next | undefined {
  const report = reportOf(world, member);
  if (member === world.primary)
    return end('refused', `${member} is the primary. Move it first: pgcm failover`);
  if (world.operation.usesBackup && world.spec.backup?.isOn !== true)
    return end('refused', 'pgcm makes no backups of this cluster');
  if (memberIn(world.spec, member).maintenance) {
    return end('refused', `${member} is in maintenance. To end that, run: pgcm maintenance off ${member}`);
  }
  if (report === undefined)
    return end('refused', `pgcm supervise on ${member} is down, or cannot reach etcd`);
  if (report.keptCommits !== undefined && !world.operation.discardsData)
    return end('refused', `${report.keptCommits}. ${adviceForKept(member)}`);
  return report.state === 'foreign' ? end('refused', `${member}: ${report.doing}`) : undefined;
}
