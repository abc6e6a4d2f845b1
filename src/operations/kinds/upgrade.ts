import type { Milliseconds } from '../../domain/time.js';
import { withSystem } from '../../domain/operations/upgrade.js';
import type { Upgraded } from '../../domain/operations/upgrade-state.js';
import { parsePosition } from '../../domain/replication/wal-position.js';
import {
  answerOf,
  answers,
  end,
  named,
  orders,
  problems,
  reportOf,
  step,
  wait,
  stoodStill,
  type WorldOf,
} from '../planning.js';
import { waitAtMost, type Next, type Planner, type World } from '../planning.js';
import { checks, planOf, startPause } from './upgrade-checks.js';
import { beginEnding, endings, returnToReserve } from './upgrade-endings.js';
import { formatSeconds } from '../../domain/spans.js';

/** The end of the pause is kept free for this long: for an undo, or for the start of the new version. */
const UNDO_TIME: Milliseconds = 3_000;

/** The longest time for which clients wait for rough statistics. */
const WARM_LIMIT: Milliseconds = 2_000;

const START_LIMIT: Milliseconds = 20_000;
const LONG: Milliseconds = 15 * 60_000;

/**
 * `pgcm upgrade`: pg_upgrade --link behind a pause. The step from `convert` to `start` is the commit, and replaces the
 * record in the same transaction. Members compare their data with the record, and so go forward or back by themselves.
 */
export const upgrade: Planner<'upgrade'> = {
  ...checks,
  ...endings,
  begin: (world) => (world.operation.action === 'upgrade' ? checks.begin(world) : beginEnding(world)),

  stage(world) {
    if (world.primary !== world.operation.from) return end('refused', 'the primary has changed. Try again');
    if (answers(world).length < world.operation.orders.length)
      return waitAtMost(world, LONG, 'the members are prepared');
    if (problems(world) !== '') return end('refused', problems(world));
    return step(world, 'pause', 'pausing the clients');
  },

  pause(world) {
    const { operation, pause, members } = world;
    const why = whyUndo(world);
    if (why !== undefined) return step(world, 'undone', '', { failure: why });
    if (pause.kind === 'none') return startPause(world, false);
    if (pause.kind !== 'paused') return wait('the clients are paused');
    const text = `running pg_upgrade on ${operation.from}, while the clients wait`;
    return step(world, 'convert', text, { orders: orders(world, 'convert', members) });
  },

  convert(world) {
    const { operation, pause, record } = world;
    const { limit } = planOf(world);
    const absent = operation.orders.map(({ member }) => member).filter((name) => !reportOf(world, name));
    const why =
      whyUndo(world) ??
      (problems(world) ||
        (absent.length > 0 && `pgcm supervise on ${named(absent)} is gone`) ||
        (pause.kind !== 'paused' && 'the member that held the pause was interrupted') ||
        (pause.kind === 'paused' &&
          pause.elapsed > limit - UNDO_TIME &&
          `the pause was about to exceed its limit of ${formatSeconds(limit)}. To allow more, use --max-pause`));
    if (why !== false) return undo(world, why);
    if (record === undefined || answers(world).length < operation.orders.length)
      return wait('the data is upgraded');
    return commit(world, record);
  },

  start(world) {
    const { spec, primary, record, operation } = world;
    if (spec.upgraded === undefined || record?.system !== spec.upgraded.system)
      return waitAtMost(world, LONG, 'this member knows the new record');
    if (primary !== '') return step(world, 'warm', '', { orders: orders(world, 'warm', [primary]) });
    const haveFailed = [...record.entitled.keys()].every(
      (name) => reportOf(world, name)?.problem !== undefined,
    );
    // No commit is acknowledged before a promotion is confirmed, so the reserve still has them all.
    const isUnused = record.timeline === 1 && reportOf(world, spec.upgraded.reserve) !== undefined;
    if (!isUnused || !(haveFailed || stoodStill(world) > START_LIMIT))
      return waitAtMost(world, LONG, `PostgreSQL ${spec.upgraded.to} has started`);
    const why = reportOf(world, operation.from)?.problem?.text ?? 'it took too long';
    const failure = `PostgreSQL ${spec.upgraded.to} did not start: ${why}. The other members take a base backup of ${spec.upgraded.reserve}. Afterwards, run: pgcm upgrade --finish`;
    return returnToReserve(world, 'undo', { failure, orders: orders(world, 'confirm', world.members) });
  },

  warm(world) {
    const { pause, primary, entitled, operation, waited } = world;
    const hasTime = pause.kind === 'paused' ? pause.elapsed < planOf(world).limit : waited < START_LIMIT;
    if (hasTime && (primary === '' || entitled.length === 0)) return wait('a standby has every commit');
    if (hasTime && answers(world).length === 0 && waited < WARM_LIMIT)
      return wait('there are rough statistics');
    return step(world, 'resume', '', { orders: operation.orders });
  },

  resume(world) {
    const { pause, primary, spec } = world;
    if (pause.kind === 'paused' || primary === '') return waitAtMost(world, LONG, 'the clients continue');
    const waited =
      pause.kind === 'ended'
        ? [`clients have waited ${formatSeconds(pause.elapsed)}`, ...pause.problems]
        : [];
    const text = `${primary} runs PostgreSQL ${spec.upgraded?.to ?? ''}. Rebuilding the planner's statistics`;
    const failure = pause.kind === 'ended' ? pause.problems.join('; ') : '';
    return {
      ...step(world, 'analyse', text, { failure, orders: orders(world, 'analyse', [primary]) }),
      lines: waited,
    };
  },

  analyse(world) {
    const { primary, operation, spec } = world;
    if (primary === '') return waitAtMost(world, LONG, 'the cluster has a primary');
    if (operation.orders[0]?.member !== primary)
      return step(world, 'analyse', '', { orders: orders(world, 'analyse', [primary]) });
    const answer = answerOf(world, primary);
    if (answer === undefined) return wait('the statistics are complete');
    const { to = 0, from = 0, reserve = '' } = spec.upgraded ?? {};
    const next = [
      `the cluster runs PostgreSQL ${to}`,
      ...(operation.failure === '' ? [] : [`But the pause has not ended in order: ${operation.failure}`]),
      ...(answer.problem === '' ? [] : [`But ANALYZE failed, so run it yourself: ${answer.problem}`]),
      ...(spec.backup?.isOn === true
        ? ['A new full backup begins. Save the recovery kit again: pgcm backup kit']
        : []),
      ...(reserve === '' ? [] : [`${reserve} is stopped, and keeps version ${from} for pgcm upgrade --back`]),
      'When all is well, run: pgcm upgrade --finish',
    ];
    return {
      ...end(answer.problem === '' && operation.failure === '' ? 'done' : 'stopped', next.join('. ')),
      lines: answer.upgrade?.lines ?? [],
    };
  },

  /** A member confirms only after its part has ended. Until then, a primary that works may be about to stop. */
  undo(world) {
    if (world.primary === '' || answerOf(world, world.primary) === undefined)
      return waitAtMost(world, LONG, 'the old version accepts writes');
    return step(world, 'undone', '');
  },

  undone(world) {
    const { pause, operation } = world;
    if (pause.kind === 'paused' || pause.kind === 'starting')
      return waitAtMost(world, LONG, 'the clients continue');
    const result = operation.isCancelled ? 'cancelled' : 'undone';
    const lines =
      pause.kind === 'ended' ? pause.problems.filter((text) => !operation.failure.includes(text)) : [];
    return {
      ...end(result, `${operation.failure}. The cluster runs its old version, and has lost nothing`),
      lines,
    };
  },
};

function whyUndo({ operation, pause, record }: WorldOf<'upgrade'>): string | undefined {
  if (operation.isCancelled) return 'an administrator has cancelled the upgrade';
  if (record !== undefined && (record.primary !== operation.from || record.claim !== undefined))
    return 'there was a failover';
  return pause.kind === 'ended' ? pause.problems.join('; ') || 'the pause has ended too early' : undefined;
}

function undo(world: WorldOf<'upgrade'>, failure: string): Next {
  return step(world, 'undo', 'going back to the old version', {
    failure,
    orders: orders(world, 'confirm', world.members),
  });
}

function commit(world: WorldOf<'upgrade'>, record: NonNullable<World['record']>): Next {
  const { operation, spec, now } = world;
  const {
    system = '',
    checkpoint = '',
    version = 0,
    ...final
  } = answerOf(world, operation.from)?.upgrade ?? {};
  // The final checkpoint has every commit only if no other member has been the primary since.
  if (final.finalTimeline !== record.timeline) return undo(world, 'there was a failover');
  const { timeline, highest } = record;
  const upgraded: Upgraded = {
    id: operation.id,
    at: now,
    from: version,
    to: planOf(world).version,
    system,
    isBack: false,
    former: { system: record.system, timeline, highest, checkpoint: final.finalCheckpoint ?? '' },
    reserve: operation.spared,
  };
  const members = operation.orders.map(({ member }) => member).filter((name) => name !== operation.spared);
  const entitled = new Map(members.map((name) => [name, parsePosition(checkpoint) ?? 0n]));
  return {
    ...step(
      world,
      'start',
      `starting PostgreSQL ${upgraded.to} on ${named(members)}`,
      {},
      { ...spec, upgraded, revision: spec.revision + 1 },
    ),
    record: withSystem(record, { system, primary: operation.from, timeline: 1, highest: 1, entitled }),
  };
}
