import { describeJob, operationJob } from '../../domain/operations/jobs.js';
import { configurationOf, settingsPartOf, type Spec } from '../../domain/operations/spec.js';
import { isSameConfiguration } from '../../domain/operations/spec-changes.js';
import {
  active,
  answers,
  end,
  named,
  orders,
  present,
  problems,
  refuseAbsent,
  type WorldOf,
  type StepChange,
} from '../planning.js';
import { occupied, step, successors, type Next, type Planner } from '../planning.js';
import { pendingSettings, restartAdvice } from '../restart-needs.js';
import { withRestartFor, allowsRestart } from '../../domain/operations/requests.js';
import type { OperationOf } from '../../domain/operations/operation.js';
import { NO_PROGRESS } from '../../domain/operations/progress.js';

/** `pgcm config` and `pgcm member set`: every member validates a proposal, the standbys try it, and then it is stored. */
export const configure: Planner<'configure'> = {
  begin(world) {
    const proposal = proposalOf(world);
    const refusal = whyNot(world, proposal) ?? refuseAbsent(world, affected(world, active(world)));
    if (refusal !== undefined) return refusal;
    if (world.operation.proposal === undefined)
      return world.operation.isDryRun && settingsToRestartFor(world).length === 0
        ? end('done', 'nothing would change')
        : inEffect(world);
    const members = affected(world, present(world));
    const text = members.length === 0 ? '' : `PostgreSQL validates the change on ${named(members)}`;
    return step(world, 'check', text, {
      orders: orders(world, 'check', members),
      settings: pendingSettings(world),
    });
  },

  check(world) {
    if (problems(world) !== '') return end('refused', problems(world));
    const warnings = [...new Set(answers(world).flatMap((answer) => answer.warnings ?? []))];
    const warning = warnings.map((one) => `. Warning: ${one}`).join('');
    // These answers name only the settings that this change touches.
    const settings = pendingSettings(world);
    const restartsFor = withRestartFor(world.operation.restartsFor, settings);
    if (world.operation.isDryRun) {
      const restart = settings.length === 0 ? '' : ` A restart would be needed for ${named(settings)}.`;
      const text = `the change is valid.${restart} Storing it closes no connection${warning}`;
      return settings.length === 0 || restartsFor === 'none'
        ? end('done', text)
        : beginRestart({ ...world, operation: { ...world.operation, restartsFor } }, text);
    }
    const trying = affected(world, present(world)).filter((name) => name !== world.primary);
    const text =
      (trying.length === 0 ? 'the change is valid' : `trying the change on ${named(trying)}`) + warning;
    // This stores the present spec too. Members follow only a spec that exists, so they need one to go back to.
    return step(
      world,
      'try',
      text,
      { trying, restartsFor, orders: orders(world, 'look', present(world)) },
      world.spec,
    );
  },

  try(world) {
    const { spec, operation } = world;
    if (problems(world) !== '') return end('undone', `${problems(world)}. All members keep their settings`);
    const revision = Math.max(spec.revision, ...answers(world).map((answer) => answer.revision)) + 1;
    const working = (operation.settings.length > 0 ? spec.working : undefined) ?? settingsPartOf(spec);
    const change: StepChange<OperationOf<'configure'>> = {
      trying: [],
      orders: orders(world, 'look', present(world)),
    };
    return step(world, 'apply', `storing revision ${revision}`, change, {
      ...proposalOf(world),
      revision,
      working,
    });
  },

  apply: inEffect,
};

function inEffect(world: WorldOf<'configure'>): Next {
  const stored = `revision ${world.spec.revision} is`;
  if (problems(world) !== '') return end('stopped', `${stored} stored, but has failed on ${problems(world)}`);
  const settings = settingsToRestartFor(world);
  if (settings.length === 0) {
    const state = pendingSettings(world).length === 0 ? 'in effect' : 'stored';
    const absent = active(world).filter((name) => !present(world).includes(name));
    const later = absent.length === 0 ? '' : `. ${named(absent)} gets it when its pgcm supervise is back`;
    const unasked =
      occupied(world).length === 0 ? '' : `. ${named(occupied(world))} gets it as soon as it can`;
    return end('done', `${stored} ${state}${later}${unasked}${restartAdvice(world)}`);
  }
  return beginRestart(world, `a restart is needed for ${named(settings)}`);
}

/** The restart takes the members' last answers for its own. */
function beginRestart(world: WorldOf<'configure'>, text: string): Next {
  if (world.passed !== undefined) {
    const why = `${describeJob(operationJob(world.passed))}. Then run: pgcm restart --pending`;
    return world.operation.isDryRun
      ? end('refused', why)
      : end('stopped', `revision ${world.spec.revision} is stored, but no member was restarted: ${why}`);
  }
  const operation: OperationOf<'restart'> = {
    ...NO_PROGRESS.restart,
    ...world.operation,
    kind: 'restart',
    phase: 'begin',
    members: [],
    isOnlyPending: true,
    includesServices: false,
  };
  return { kind: 'step', text, operation };
}

const settingsToRestartFor = (world: WorldOf<'configure'>): readonly string[] =>
  pendingSettings(world).filter((name) => allowsRestart(world.operation.restartsFor, name));

const proposalOf = ({ operation, spec }: WorldOf<'configure'>): Spec => operation.proposal ?? spec;

/** The members whose files the proposal changes. */
function affected(world: WorldOf<'configure'>, members: readonly string[]): readonly string[] {
  return members.filter(
    (name) =>
      !isSameConfiguration(configurationOf(world.spec, name), configurationOf(proposalOf(world), name)),
  );
}

function whyNot(world: WorldOf<'configure'>, proposal: Spec): Next | undefined {
  const { spec, isStrict } = world;
  if (proposal.revision !== spec.revision) {
    return end(
      'refused',
      'the configuration has changed meanwhile. See `pgcm config history`, and try again',
    );
  }
  if (world.operation.isForced) return undefined;
  const unasked = affected(world, occupied(world));
  if (world.passed !== undefined && unasked.length > 0 && affected(world, present(world)).length === 0) {
    const why = `${named(unasked)} cannot validate the change: ${describeJob(operationJob(world.passed))}`;
    return end('refused', `${why}. To store the change unchecked, add --force`);
  }
  const ahead = answers(world).filter(({ revision }) => revision > spec.revision);
  if (ahead.length > 0) {
    const why = `${named(ahead.map(({ member }) => member))} got newer settings than etcd has. Was etcd restored?`;
    const advice =
      'Look at pgcm.conf in the data directory, and enter its settings with: pgcm config edit --force';
    return end('refused', `${why} ${advice}`);
  }
  const willBeStrict = proposal.syncMode === undefined ? isStrict : proposal.syncMode === 'strict';
  const isBlocked = isStrict && successors(world).length === 0;
  if (!willBeStrict || isBlocked || successors({ ...world, spec: proposal }).length > 0) return undefined;
  const why = 'all commits would wait, because sync-mode would be strict, and no standby could confirm them';
  return end('refused', `${why}. To accept this, add --force`);
}
