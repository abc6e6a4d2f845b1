import { describeJob, operationJob } from '../../domain/operations/jobs.js';
import { restartFlags } from '../../domain/operations/operation.js';
import { configurationOf, settingsPartOf, type Spec } from '../../domain/operations/spec.js';
import { isSameConfiguration } from '../../domain/operations/spec-changes.js';
import { active, answers, end, has, named, orders, present, problems, refuseAbsent } from '../planning.js';
import { occupied, step, successors, type Next, type Planner, type World } from '../planning.js';
import { isAskedFor, pendingSettings, restartAdvice } from '../restart-needs.js';

/** `pgcm config` and `pgcm member set`: every member validates a proposal, the standbys try it, and then it is stored. */
export const configure: Planner = {
  begin(world) {
    const proposal = proposalOf(world);
    const refusal = whyNot(world, proposal) ?? refuseAbsent(world, affected(world, active(world)));
    if (refusal !== undefined) return refusal;
    if (world.operation.proposal === undefined)
      return has(world, 'dry-run') && restartsFor(world).length === 0
        ? end('done', 'nothing would change')
        : inEffect(world);
    const members = affected(world, present(world));
    const text = members.length === 0 ? '' : `PostgreSQL validates the change on ${named(members)}`;
    return step('check', text, { orders: orders(world, 'check', members), settings: pendingSettings(world) });
  },

  check(world) {
    if (problems(world) !== '') return end('refused', problems(world));
    const warnings = [...new Set(answers(world).flatMap((answer) => answer.warnings ?? []))];
    const warning = warnings.map((one) => `. Warning: ${one}`).join('');
    // These answers name only the settings that this change touches.
    const settings = pendingSettings(world);
    if (has(world, 'dry-run')) {
      const who = has(world, 'restart') ? ' pgcm would do that, and a restart of the primary moves it.' : '';
      const restart = settings.length === 0 ? '' : ` A restart would be needed for ${named(settings)}.${who}`;
      return end('done', `the change is valid.${restart} Storing it closes no connection${warning}`);
    }
    const trying = affected(world, present(world)).filter((name) => name !== world.primary);
    const text =
      (trying.length === 0 ? 'the change is valid' : `trying the change on ${named(trying)}`) + warning;
    // Members follow only a spec that exists, so they need one to go back to.
    const flags = [
      ...new Set([...world.operation.flags, ...restartFlags(has(world, 'restart') ? settings : [])]),
    ];
    return step('try', text, { trying, flags, orders: orders(world, 'look', present(world)) }, world.spec);
  },

  try(world) {
    const { spec, operation } = world;
    if (problems(world) !== '') return end('undone', `${problems(world)}. All members keep their settings`);
    const revision = Math.max(spec.revision, ...answers(world).map((answer) => answer.revision)) + 1;
    const working = (operation.settings.length > 0 ? spec.working : undefined) ?? settingsPartOf(spec);
    const change = { trying: [], orders: orders(world, 'look', present(world)) };
    return step('apply', `storing revision ${revision}`, change, { ...proposalOf(world), revision, working });
  },

  apply: inEffect,
};

function inEffect(world: World): Next {
  const stored = `revision ${world.spec.revision} is`;
  if (problems(world) !== '') return end('stopped', `${stored} stored, but has failed on ${problems(world)}`);
  const settings = restartsFor(world);
  if (settings.length === 0) {
    const state = pendingSettings(world).length === 0 ? 'in effect' : 'stored';
    const absent = active(world).filter((name) => !present(world).includes(name));
    const later = absent.length === 0 ? '' : `. ${named(absent)} gets it when its pgcm supervise is back`;
    const unasked =
      occupied(world).length === 0 ? '' : `. ${named(occupied(world))} gets it as soon as it can`;
    return end('done', `${stored} ${state}${later}${unasked}${restartAdvice(world)}`);
  }
  if (world.passed !== undefined) {
    const why = `${describeJob(operationJob(world.passed))}. Then run: pgcm restart --pending`;
    return has(world, 'dry-run')
      ? end('refused', why)
      : end('stopped', `${stored} stored, but no member was restarted: ${why}`);
  }
  const flags = ['pending', ...world.operation.flags];
  const change = { kind: 'restart', phase: 'begin', members: [], flags };
  return { kind: 'step', text: `a restart is needed for ${named(settings)}`, change };
}

const restartsFor = (world: World): readonly string[] =>
  has(world, 'restart') ? pendingSettings(world).filter((name) => isAskedFor(world, name)) : [];

const proposalOf = ({ operation, spec }: World): Spec => operation.proposal ?? spec;

/** The members whose files the proposal changes. */
function affected(world: World, members: readonly string[]): readonly string[] {
  return members.filter(
    (name) =>
      !isSameConfiguration(configurationOf(world.spec, name), configurationOf(proposalOf(world), name)),
  );
}

function whyNot(world: World, proposal: Spec): Next | undefined {
  const { spec, isStrict } = world;
  if (proposal.revision !== spec.revision) {
    return end(
      'refused',
      'the configuration has changed meanwhile. See `pgcm config history`, and try again',
    );
  }
  if (has(world, 'force')) return undefined;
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
