import type { Milliseconds } from '../../domain/time.js';
import { withSystem } from '../../domain/operations/upgrade.js';
import { parsePosition } from '../../domain/replication/wal-position.js';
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
import {
  refuseLayout,
  reportOf,
  step,
  streams,
  wait,
  waitAtMost,
  type Next,
  type Planner,
} from '../planning.js';
import type { OperationOf } from '../../domain/operations/operation.js';

/** `pgcm upgrade --finish` and `pgcm upgrade --back`. */

const LIMIT: Milliseconds = 15 * 60_000;

export function beginEnding(world: WorldOf<'upgrade'>): Next {
  const { spec, members, primary } = world;
  const { upgraded } = spec;
  // With --force, a second --finish deletes the old data of members that the first has left out.
  if (upgraded === undefined && !(world.operation.action === 'finish' && world.operation.isForced))
    return end('refused', 'there is no unfinished upgrade');
  const reserve = members.find((name) => name === upgraded?.reserve) ?? '';
  const refusal = refuseAbsent(world, members);
  if (refusal !== undefined) return refusal;
  if (upgraded !== undefined && world.operation.action === 'back') {
    const noCopy = world.operation.isForced ? undefined : refuseLayout(world, 'copy-source', [reserve]);
    if (noCopy !== undefined) return noCopy;
    // The others check their room. A build that reports no limits knows this order only as the reserve.
    const others = world.operation.isForced
      ? []
      : present(world).filter((name) => reportOf(world, name)?.limits !== undefined);
    return reportOf(world, reserve) === undefined
      ? end('refused', `no running member keeps version ${upgraded.from}, so only a backup leads back`)
      : step(world, 'vouch', '', { orders: orders(world, 'vouch', [reserve, ...others]) });
  }
  if (primary === '')
    return end(
      'refused',
      'the cluster has no primary, so the old data may still be needed. See: pgcm status',
    );
  const released = upgraded && {
    ...spec,
    upgraded: { ...upgraded, reserve: '' },
    revision: spec.revision + 1,
  };
  const reached = present({ ...world, spec: released ?? spec });
  if (world.operation.isDryRun) {
    const first = reached.includes(reserve) ? `upgrade ${reserve}, and ` : '';
    return end(
      'done',
      `pgcm would ${first}delete the data that is no longer used. Clients would notice nothing${unreached(world, reached)}`,
    );
  }
  return step(
    world,
    'rejoin',
    reached.includes(reserve) ? `upgrading ${reserve}` : '',
    { spared: reserve },
    released,
  );
}

/** Entitles only the reserve. The other members then set their data aside, and copy that of the reserve. */
export function returnToReserve(
  world: WorldOf<'upgrade'>,
  phase: 'return' | 'undo',
  change: StepChange<OperationOf<'upgrade'>>,
): Next {
  const { spec, record } = world;
  if (spec.upgraded === undefined || record === undefined) return wait('etcd has a valid record');
  const { reserve, from, former } = spec.upgraded;
  const { checkpoint, ...before } = former;
  const entitled = new Map([[reserve, parsePosition(checkpoint) ?? 0n]]);
  const backup = spec.backup && { ...spec.backup, fullAfter: world.now };
  const back = {
    ...spec,
    backup,
    upgraded: { ...spec.upgraded, reserve: '', isBack: true },
    revision: spec.revision + 1,
  };
  return {
    ...step(world, phase, `starting PostgreSQL ${from} on ${reserve}`, change, back),
    record: withSystem(record, { ...before, primary: reserve, entitled }),
  };
}

/** A member that goes down counts too. Otherwise it would keep the other version, and nothing would say so. */
const behind = (world: WorldOf<'upgrade'>): readonly string[] =>
  (world.operation.isForced ? present(world) : active(world)).filter(
    (name) =>
      name !== world.primary && !(streams(world, name) && reportOf(world, name)?.record === world.timeline),
  );

/** A sentence to append to a result, or ''. */
function unreached({ members }: WorldOf<'upgrade'>, reached: readonly string[]): string {
  const others = members.filter((name) => !reached.includes(name));
  return others.length === 0 ? '' : `. Left out, because down or in maintenance: ${named(others)}`;
}

function whoRuns(world: WorldOf<'upgrade'>, reached: readonly string[], version: number): string {
  const rest = unreached(world, reached);
  return rest === ''
    ? `all members run PostgreSQL ${version}`
    : `PostgreSQL ${version} runs on ${named(reached)}${rest}`;
}

export const endings: Pick<Planner<'upgrade'>, 'vouch' | 'return' | 'copy' | 'rejoin' | 'forget'> = {
  vouch(world) {
    const { reserve = '', from = 0 } = world.spec.upgraded ?? {};
    if (answers(world).length < world.operation.orders.length)
      return waitAtMost(world, LIMIT, `${reserve} has checked its data, and the others their disk space`);
    if (problems(world) !== '') return end('refused', problems(world));
    if (world.operation.isDryRun)
      return end(
        'done',
        `${reserve} would become the primary, with PostgreSQL ${from}. All clients would be disconnected`,
      );
    return returnToReserve(world, 'return', {});
  },

  return(world) {
    const { primary, record, spec } = world;
    const problem = reportOf(world, world.lastPrimary)?.problem?.text;
    if (primary === '' || record?.system !== spec.upgraded?.former.system)
      return waitAtMost(
        world,
        LIMIT,
        `the reserve is the primary${problem === undefined ? '' : ` (${problem})`}`,
      );
    return step(
      world,
      'copy',
      `${primary} is the primary, and clients can work again. The other members take a base backup`,
    );
  },

  copy(world) {
    if (behind(world).length > 0) return wait(`the WAL streams to ${named(behind(world))}`, behind(world));
    const { from = 0, to = 0 } = world.spec.upgraded ?? {};
    return end(
      'done',
      `${whoRuns(world, present(world), from)}. To delete the data of version ${to}, run: pgcm upgrade --finish`,
    );
  },

  rejoin(world) {
    if (behind(world).length > 0) return wait(`the WAL streams to ${named(behind(world))}`, behind(world));
    return step(world, 'forget', 'deleting the data that is no longer used', {
      orders: orders(world, 'forget', present(world)),
    });
  },

  forget(world) {
    if (answers(world).length < world.operation.orders.length)
      return waitAtMost(world, LIMIT, 'the data is deleted');
    if (problems(world) !== '') return end('stopped', problems(world));
    const { upgraded, ...spec } = world.spec;
    const reached = world.operation.orders.map(({ member }) => member);
    const rest = unreached(world, reached);
    const later = rest && '. To delete the old data there later, run: pgcm upgrade --finish --force';
    if (upgraded === undefined)
      return end('done', `no data of another version is left on ${named(reached)}${rest}${later}`);
    return end('done', whoRuns(world, reached, upgraded.isBack ? upgraded.from : upgraded.to) + later, {
      ...spec,
      revision: spec.revision + 1,
    });
  },
};
