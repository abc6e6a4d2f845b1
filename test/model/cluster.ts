import { agentSteps } from './agent.js';
import { environmentSteps } from './environment.js';
import type { Liveness, Model } from './explorer.js';
import { canonicalKey } from './symmetry.js';
import { managerSteps } from './manager.js';
import { nativeSteps } from './native.js';
import { postgresSteps } from './postgres.js';
import { acknowledges, shouldRecover } from './properties.js';
import { simplified } from './simplify.js';
import type { Member, Names, State } from './state.js';
import { barrier, bit, idle, nobody, ready } from './state.js';
import type { ModelStep, World } from './world.js';

/** Builds the model of a whole cluster for the model checker, with all processes and all faults. */
export function clusterModel(world: World, initial: readonly State[]): Model<State> {
  return { initial, steps: (state) => clusterSteps(world, state), key: canonicalKey };
}

function clusterSteps(world: World, state: State): readonly ModelStep[] {
  const steps: ModelStep[] = [];
  const add = ({ what, next, reliable }: ModelStep) =>
    steps.push({ what, next: simplified(world, next), reliable });
  for (const id of state.members.keys()) {
    postgresSteps(world, state, id).forEach(add);
    managerSteps(world, state, id).forEach(add);
    (world.native === undefined ? agentSteps : nativeSteps)(world, state, id).forEach(add);
  }
  environmentSteps(world, state).forEach(add);
  return steps;
}

/**
 * The liveness check: from every state that satisfies shouldRecover(), the cluster must be able to recover and
 * acknowledge commits again. Each scenario limits the number of timelines, but a recovery may need further promotions.
 * So this check allows two extra timelines.
 */
export function clusterLiveness(world: World): Liveness<State> {
  const timelines = world.bounds.timelines + 2;
  const wider: World = { ...world, bounds: { ...world.bounds, timelines } };
  return {
    shouldRecover,
    goal: (state) => acknowledges(world.rules, state),
    recovery: (state) => clusterSteps(wider, state).filter(({ reliable }) => reliable),
  };
}

/**
 * The state after a failover. Member A (index 0) is the new primary. The other members have two commits that A lacks.
 * The old primary never acknowledged these commits, because A was its synchronous standby and had not received them.
 */
export function afterFailover(world: World): State {
  const start = running(world, bit(0));
  const members = start.members.map((member, id): Member => {
    const { postgres } = member;
    const senders = postgres.senders.map(() => undefined);
    if (id === 0) return { ...member, postgres: { ...postgres, wal: '2', senders } };
    return { ...member, postgres: { ...postgres, wal: 'ab', upstream: nobody } };
  });
  return { ...start, members, issued: 2, record: { ...start.record, timeline: 2, highest: 2 } };
}

/**
 * A healthy cluster: member A (index 0) is the primary, and all others stream from it. The members in `entitled` may be
 * promoted.
 */
export function running({ rules, bounds }: World, entitled: Names): State {
  const standbys = entitled & ~bit(0);
  const names = standbys === 0 && bounds.strict ? barrier : standbys;
  const all = Array.from({ length: bounds.members }, (_, id) => id);
  const common = { manager: idle, frozen: undefined, agent: ready, lost: false };
  const none = all.map(() => undefined);
  const empty = { wal: '', waiting: 0, standbysAtCrash: 0 };
  const primary: Member = {
    ...common,
    manager: rules['5'] ? idle : { ...idle, session: true },
    postgres: {
      oldSenders: none,
      ...{ ...empty, run: 'primary', names, waits: names !== 0, upstream: nobody },
      senders: all.map((id) => (id === 0 ? undefined : { names, flushed: 0, diverged: false })),
    },
  };
  const standby: Member = {
    ...common,
    postgres: {
      oldSenders: none,
      ...{ ...empty, run: 'standby', names: rules['7'] ? barrier : 0, waits: false, upstream: 0 },
      senders: none,
    },
  };
  return {
    record: {
      primary: 0,
      timeline: 1,
      claimant: nobody,
      claimed: 0,
      entitled: entitled | bit(0),
      highest: 1,
    },
    late: [],
    backup: undefined,
    distrust: 0,
    members: all.map((id) => (id === 0 ? primary : standby)),
    issued: 0,
    acknowledged: 0,
  };
}
