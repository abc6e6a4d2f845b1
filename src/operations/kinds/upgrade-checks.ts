import { NEWEST_FORMAT } from '../../domain/formats.js';
import type { Answer, OperationOf } from '../../domain/operations/operation.js';
import { isPromotable, memberIn } from '../../domain/operations/spec.js';
import type { Milliseconds } from '../../domain/time.js';
import type { UpgradePlan } from '../../domain/operations/upgrade-state.js';
import {
  answerOf,
  answers,
  end,
  named,
  orders,
  present,
  reportOf,
  step,
  streams,
  wait,
  type WorldOf,
  type PlannedStep,
  type StepChange,
} from '../planning.js';
import { waitAtMost, type Next, type Planner } from '../planning.js';
import { formatSeconds } from '../../domain/spans.js';
import { OBSTACLE } from '../../domain/operations/progress.js';

const SURVEY_LIMIT: Milliseconds = 10 * 60_000;

export const planOf = ({ operation }: WorldOf<'upgrade'>): UpgradePlan =>
  operation.upgrade ?? { version: 0, limit: 0, predicted: 0 };

export function startPause(world: WorldOf<'upgrade'>, isTrial: boolean): Next {
  const { id, switchoverOptions } = world.operation;
  return { kind: 'pause', pause: { id, switchoverOptions, limit: planOf(world).limit }, isTrial };
}

/** The phases of `pgcm upgrade` that change nothing. They go on after an obstacle, so that all are listed at once. */
export const checks: Pick<Planner<'upgrade'>, 'begin' | 'survey' | 'rehearse' | 'decide'> = {
  begin(world) {
    const { primary, spec, members } = world;
    if (spec.upgraded !== undefined)
      return end('refused', 'the last upgrade is not finished. Run: pgcm upgrade --finish');
    if (primary === '') return end('refused', 'the cluster has no primary. See: pgcm status');
    const old = present(world).filter((name) => (reportOf(world, name)?.knowsFormat ?? 1) < NEWEST_FORMAT);
    if (old.length > 0) return end('refused', `pgcm on ${named(old)} is too old for this. Upgrade it first`);
    const change: StepChange<OperationOf<'upgrade'>> = {
      from: primary,
      // A spared standby stops being synchronous, which a dry run must not cause.
      spared: world.operation.isDryRun ? '' : reserveOf(world),
      orders: orders(world, 'survey', present(world)),
    };
    return withObstacles(
      step(world, 'survey', `checking ${named(members)}`, change),
      clusterObstacles(world),
    );
  },

  survey(world) {
    const { operation, trial } = world;
    if (trial.kind === 'none') return startPause(world, true);
    if (trial.kind !== 'ended' || answers(world).length < operation.orders.length)
      return waitAtMost(world, SURVEY_LIMIT, 'all members are checked');
    const obstacles = [...trial.problems, ...foundByMembers(world)];
    const next =
      answerOf(world, operation.from)?.upgrade?.canRehearse === true
        ? step(world, 'rehearse', `doing a trial run on ${operation.from}, with a copy of the schema`, {
            orders: orders(world, 'rehearse', [operation.from]),
          })
        : step(world, 'decide', '');
    const notes = [...trial.notices, ...movedFiles(world)];
    return withObstacles({ ...next, lines: notes.map((text) => `Note: ${text}`) }, obstacles);
  },

  rehearse(world) {
    const { from } = world.operation;
    if (world.primary !== from) return end('refused', 'the primary has changed. Try again');
    const answer = answerOf(world, from);
    if (answer === undefined) return wait('the trial run has ended');
    const { predicted = 0 } = answer.upgrade ?? {};
    const { limit } = planOf(world);
    const advice = `--max-pause ${Math.ceil((1.5 * predicted) / 1_000)}s`;
    const tooLong = `clients would wait about ${formatSeconds(predicted)}, and the limit is ${formatSeconds(limit)}. If they can wait longer, add ${advice}`;
    const next = step(world, 'decide', '', { upgrade: { ...planOf(world), predicted } });
    return withObstacles(next, [...foundByMembers(world), ...(predicted > limit ? [tooLong] : [])]);
  },

  decide(world) {
    const { operation, members } = world;
    const { predicted, version } = planOf(world);
    const count = operation.obstacles ?? 0;
    if (count > 0)
      return end('refused', count === 1 ? 'there is one obstacle' : `there are ${count} obstacles`);
    const spared = world.operation.isDryRun ? reserveOf(world) : operation.spared;
    const reserve =
      spared === ''
        ? 'No member can keep the old version, so afterwards only a backup leads back'
        : `${spared} keeps the old version as a reserve`;
    const text = `the trial run for PostgreSQL ${version} has passed. Clients wait about ${formatSeconds(predicted)}. ${reserve}`;
    return world.operation.isDryRun
      ? end('done', text)
      : step(world, 'stage', text, { orders: orders(world, 'stage', members) });
  },
};

function withObstacles(next: PlannedStep<OperationOf<'upgrade'>>, found: readonly string[]): Next {
  const { operation, lines = [] } = next;
  return {
    ...next,
    operation: { ...operation, obstacles: (operation.obstacles ?? 0) + found.length },
    lines: [...lines, ...found.map((text) => OBSTACLE + text)],
  };
}

const foundByMembers = (world: WorldOf<'upgrade'>): readonly string[] =>
  listedOnce(world, ({ problem, upgrade }) => [problem, ...(upgrade?.lines ?? [])].filter(Boolean));

const movedFiles = (world: WorldOf<'upgrade'>): readonly string[] =>
  listedOnce(world, ({ upgrade }) =>
    upgrade?.moves === undefined
      ? []
      : [
          `the upgrade moves ${upgrade.moves} into the data directory, with the configuration files beside it`,
        ],
  );

/** Members often say the same, and it is listed once. */
function listedOnce(
  world: WorldOf<'upgrade'>,
  textsOf: (answer: Answer) => readonly string[],
): readonly string[] {
  const found = answers(world).flatMap((answer) =>
    textsOf(answer).map((text) => ({ member: answer.member, text })),
  );
  return [...new Set(found.map(({ text }) => text))].map(
    (text) => `${named(found.filter((one) => one.text === text).map(({ member }) => member))}: ${text}`,
  );
}

function clusterObstacles(world: WorldOf<'upgrade'>): readonly string[] {
  const { members, primary, spec } = world;
  const standbys = members.filter((name) => name !== primary);
  const ofMember = (name: string): string | false => {
    const report = reportOf(world, name);
    if (memberIn(spec, name).maintenance) return `it is in maintenance. Run: pgcm maintenance off ${name}`;
    if (report === undefined) return `pgcm supervise is down there. Start it, or run: pgcm remove ${name}`;
    if (!streams(world, name)) return 'it does not stream. See: pgcm status';
    return report.unfit !== undefined && `${report.unfit.text}. See: pgcm status`;
  };
  return [
    !standbys.some((name) => isPromotable(spec, name)) &&
      'no standby may be promoted, so the commits would be on one host only. Add a member: pgcm token',
    spec.restored !== undefined && 'data from before a restore is still kept. Run: pgcm restore --discard',
    ...standbys.map((name) => ofMember(name) && `${name}: ${ofMember(name)}`),
  ].filter((text) => text !== false);
}

/** The standby that is needed least. The primary and at least one standby must be upgraded. */
function reserveOf({ members, primary, entitled, spec }: WorldOf<'upgrade'>): string {
  const worth = (name: string): number =>
    2 * memberIn(spec, name).priority + (entitled.includes(name) ? 1 : 0);
  const standbys = members.filter((name) => name !== primary).sort((a, b) => worth(b) - worth(a));
  return standbys.length < 2 ? '' : (standbys.at(-1) ?? '');
}
