import { memberIn } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import { effectOfStop, refuseLastStandby, untilSpared } from '../phases.js';
import { answerOf, end, endIfFailed, orders, refuseLayout, reportOf, step, streams } from '../planning.js';
import { wait, waitAtMost, type Next, type Planner, type WorldOf } from '../planning.js';
import { ended, until } from '../../domain/problems/operations/outcomes.js';
import { foreign } from '../../domain/problems/problem.js';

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
    const { usesBackup, discardsData } = world.operation;
    const commits = reportOf(world, member)?.keptCommits;
    const loss = { kept: commits, discardsData };
    const values = { ...loss, usesBackup, source: world.primary, effect: effectOfStop(world, member) };
    return end('done', ended('rebuild-would-copy', member, values));
  },

  spare(world) {
    const { spared } = world.operation;
    const text = `stopping ${spared}, and copying ${source(world)}. ${effectOfStop(world, spared).text}`;
    return (
      whyNot(world, spared) ??
      untilSpared(world) ??
      step(world, 'copy', text, { orders: orders(world, 'rebuild', [spared]) })
    );
  },

  copy(world) {
    const { spared } = world.operation;
    if (spared === world.primary) return end('stopped', ended('rebuild-member-promoted', spared));
    // A copy may take days, and begins again when its host returns. So this wait has no limit.
    if (answerOf(world, spared) === undefined) return wait(until('until-copied', spared));
    return (
      endIfFailed(world, 'stopped') ?? step(world, 'start', `the new data is complete, and ${spared} starts`)
    );
  },

  start(world) {
    const { spared } = world.operation;
    if (spared === world.primary) return end('done', ended('rebuilt-and-promoted', spared));
    if (streams(world, spared)) return end('done', ended('rebuilt', spared));
    const { state, problem } = reportOf(world, spared) ?? {};
    // At first, the report may still say why the old data failed.
    if (state === 'stopped' && problem !== undefined && world.waited > FIRST_START)
      return end('stopped', ended('rebuilt-does-not-start', spared, { why: problem }));
    return waitAtMost(world, RETURN_LIMIT, until('until-streaming', spared), [spared]);
  },
};

const source = (world: WorldOf<'rebuild'>): string =>
  world.operation.usesBackup ? 'the newest backup' : `the data of ${world.primary}`;

function whyNot(world: WorldOf<'rebuild'>, member: string): Next | undefined {
  const report = reportOf(world, member);
  if (member === world.primary) return end('refused', ended('rebuild-of-primary', member));
  if (world.operation.usesBackup && world.spec.backup?.isOn !== true)
    return end('refused', ended('rebuild-without-backups', []));
  if (memberIn(world.spec, member).maintenance)
    return end('refused', ended('needed-member-in-maintenance', member));
  if (report === undefined) return end('refused', ended('rebuild-member-absent', member));
  if (report.keptCommits !== undefined && !world.operation.discardsData)
    return end('refused', ended('rebuild-loses-commits', member, { kept: report.keptCommits }));
  if (report.state !== 'foreign') return undefined;
  return end('refused', ended('rebuild-of-foreign-data', member, { why: foreign(report.doing) }));
}
