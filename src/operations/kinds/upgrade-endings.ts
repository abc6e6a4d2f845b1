import type { Progress } from '../../domain/operations/operation.js';
import type { Milliseconds } from '../../domain/time.js';
import { withSystem } from '../../domain/operations/upgrade.js';
import { parsePosition } from '../../domain/replication/wal-position.js';
import { active, answers, end, has, named, orders, present, problems, refuseAbsent } from '../planning.js';
import {
  reportOf,
  step,
  streams,
  wait,
  waitAtMost,
  type Next,
  type Planner,
  type World,
} from '../planning.js';

/** `pgcm upgrade --finish` and `pgcm upgrade --back`. */

const LIMIT: Milliseconds = 15 * 60_000;

export function beginEnding(world: World): Next {
  const { spec, members, primary } = world;
  const { upgraded } = spec;
  if (upgraded === undefined) return end('refused', 'there is no unfinished upgrade');
  const reserve = members.includes(upgraded.reserve) ? upgraded.reserve : '';
  const refusal = refuseAbsent(world, members);
  if (refusal !== undefined) return refusal;
  if (has(world, 'back')) {
    // The others check their room. A build that reports no limits knows this order only as the reserve.
    const others = has(world, 'force')
      ? []
      : present(world).filter((name) => reportOf(world, name)?.limits !== undefined);
    return reportOf(world, reserve) === undefined
      ? end('refused', `no running member keeps version ${upgraded.from}, so only a backup leads back`)
      : step('vouch', '', { orders: orders(world, 'vouch', [reserve, ...others]) });
  }
  if (primary === '')
    return end(
      'refused',
      'the cluster has no primary, so the old data may still be needed. See: pgcm status',
    );
  if (has(world, 'dry-run')) {
    const first = reserve === '' ? '' : `upgrade ${reserve}, and `;
    return end(
      'done',
      `pgcm would ${first}delete the data that is no longer used. Clients would notice nothing`,
    );
  }
  const released = { ...spec, upgraded: { ...upgraded, reserve: '' }, revision: spec.revision + 1 };
  return step('rejoin', reserve && `upgrading ${reserve}`, { spared: reserve }, released);
}

/** Entitles only the reserve. The other members then set their data aside, and copy that of the reserve. */
export function returnToReserve(world: World, phase: string, change: Partial<Progress>): Next {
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
    ...step(phase, `starting PostgreSQL ${from} on ${reserve}`, change, back),
    record: withSystem(record, { ...before, primary: reserve, entitled }),
  };
}

/** A member that goes down counts too. Otherwise it would keep the other version, and nothing would say so. */
const behind = (world: World): readonly string[] =>
  (has(world, 'force') ? present(world) : active(world)).filter(
    (name) =>
      name !== world.primary && !(streams(world, name) && reportOf(world, name)?.record === world.timeline),
  );

export const endings: Omit<Planner, 'begin'> = {
  vouch(world) {
    const { reserve = '', from = 0 } = world.spec.upgraded ?? {};
    if (answers(world).length < world.operation.orders.length)
      return waitAtMost(world, LIMIT, `${reserve} has checked its data, and the others their room`);
    if (problems(world) !== '') return end('refused', problems(world));
    if (has(world, 'dry-run'))
      return end(
        'done',
        `${reserve} would become the primary, with PostgreSQL ${from}. All clients would be disconnected`,
      );
    return returnToReserve(world, 'return', {});
  },

  return(world) {
    const { primary, record, spec } = world;
    const problem = reportOf(world, world.lastPrimary)?.problem;
    if (primary === '' || record?.system !== spec.upgraded?.former.system)
      return waitAtMost(
        world,
        LIMIT,
        `the reserve is the primary${problem === undefined ? '' : ` (${problem})`}`,
      );
    return step(
      'copy',
      `${primary} is the primary, and clients can work again. The other members copy its data`,
    );
  },

  copy(world) {
    if (behind(world).length > 0) return wait(`the WAL streams to ${named(behind(world))}`);
    const { from = 0, to = 0 } = world.spec.upgraded ?? {};
    return end(
      'done',
      `all members run PostgreSQL ${from}. To delete the data of version ${to}, run: pgcm upgrade --finish`,
    );
  },

  rejoin(world) {
    if (behind(world).length > 0) return wait(`the WAL streams to ${named(behind(world))}`);
    return step('forget', 'deleting the data that is no longer used', {
      orders: orders(world, 'forget', present(world)),
    });
  },

  forget(world) {
    if (answers(world).length < world.operation.orders.length)
      return waitAtMost(world, LIMIT, 'the data is deleted');
    if (problems(world) !== '') return end('stopped', problems(world));
    const { upgraded, ...spec } = world.spec;
    const version = upgraded?.isBack === true ? upgraded.from : upgraded?.to;
    return end('done', `all members run PostgreSQL ${version ?? ''}`, {
      ...spec,
      revision: spec.revision + 1,
    });
  },
};
