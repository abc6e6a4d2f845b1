import { decisions, type Decision } from '../../src/member/decide/decide.js';
import { afterFailover, clusterLiveness, clusterModel, running } from './cluster.js';
import type { Exploration, Limits } from './explorer.js';
import { explore } from './explorer.js';
import { restless } from './native.js';
import { broken } from './properties.js';
import type { Rule } from './rules.js';
import { rulesWithout } from './rules.js';
import type { Names, State } from './state.js';
import type { Bounds, World } from './world.js';
import { noFaults } from './world.js';

/**
 * A scenario for the model checker: a small cluster and its possible faults. The checker (docs/developers/model.md) explores all
 * states that this cluster can reach, unless `limits` stops it earlier.
 */
export interface Arena {
  readonly about: string;
  readonly bounds: Bounds;
  /** The initial states of the search. Each state is given as the set of members that may be promoted. */
  readonly entitled: readonly Names[];
  /**
   * If this is true, the search starts after a failover, and does not use `entitled`. In that initial state, the
   * standbys have WAL that the new primary lacks.
   */
  readonly diverged?: boolean;
  /** Whether to check that the cluster can always get back to accepting commits. */
  readonly liveness: boolean;
  readonly limits: Limits;
  /** True if pgcm runs PostgreSQL itself, without Pacemaker. */
  readonly native?: boolean;
}

const toTheEnd: Limits = { states: 4_000_000, depth: Infinity };
const [alone, pair, three] = [0b1, 0b11, 0b111];
const small = { members: 2, standbys: 1, commits: 1, timelines: 2, strict: false };

export const arenas = {
  pair: {
    about: 'two members, with process failures, broken connections, and unanswered writes to etcd',
    bounds: {
      ...small,
      faults: {
        ...noFaults,
        crash: true,
        orphans: true,
        cut: true,
        doubt: 1,
        successor: true,
        unfenced: true,
      },
    },
    entitled: [pair, alone],
    liveness: true,
    limits: toTheEnd,
  },
  numbers: {
    about: 'two members and two commits, so each timeline can have a commit that the other lacks',
    bounds: { ...small, commits: 2, faults: { ...noFaults, crash: true, unfenced: true } },
    entitled: [pair],
    liveness: true,
    limits: toTheEnd,
  },
  failovers: {
    about: 'two members and several failovers',
    bounds: { ...small, timelines: 3, faults: { ...noFaults, crash: true, unfenced: true } },
    entitled: [pair],
    liveness: true,
    limits: toTheEnd,
  },
  diverged: {
    about: 'two members after a failover; the standby has WAL that the new primary lacks',
    bounds: {
      ...small,
      commits: 3,
      timelines: 3,
      faults: { ...noFaults, crash: true, cut: true, unfenced: true },
    },
    entitled: [],
    diverged: true,
    liveness: true,
    limits: toTheEnd,
  },
  moves: {
    about: 'two members with planned switchovers; one of the members can be lost permanently',
    bounds: {
      ...small,
      faults: { ...noFaults, crash: true, cut: true, unfenced: true, move: true, losses: 1 },
    },
    entitled: [pair],
    liveness: true,
    limits: toTheEnd,
  },
  strict: {
    about: 'two members with sync-mode=strict',
    bounds: { ...small, strict: true, faults: { ...noFaults, crash: true, cut: true, unfenced: true } },
    entitled: [pair, alone],
    liveness: true,
    limits: toTheEnd,
  },
  swap: {
    about:
      'three members on one timeline with sync-standbys 1; if the synchronous standby is lost, the third member replaces it',
    bounds: { ...small, members: 3, timelines: 1, faults: { ...noFaults, crash: true, cut: true, doubt: 1 } },
    entitled: [pair],
    liveness: true,
    limits: toTheEnd,
  },
  two: {
    about: 'three members on one timeline with sync-standbys 2',
    bounds: { ...small, members: 3, standbys: 2, timelines: 1, faults: { ...noFaults, cut: true, doubt: 1 } },
    entitled: [three],
    liveness: true,
    limits: toTheEnd,
  },
  trio: {
    about: 'three members with failovers and sync-standbys 1',
    bounds: { ...small, members: 3, faults: { ...noFaults, crash: true, unfenced: true } },
    entitled: [pair],
    liveness: false,
    limits: { states: 60_000, depth: Infinity },
  },
  quartet: {
    about:
      'four members on one timeline with sync-standbys 3; standbys join and leave the set of synchronous standbys',
    bounds: { ...small, members: 4, standbys: 3, timelines: 1, faults: { ...noFaults, cut: true } },
    entitled: [three],
    liveness: false,
    limits: { states: 60_000, depth: Infinity },
  },
  'native-pair': {
    about:
      'two members without Pacemaker, with process failures, broken connections, and unanswered writes to etcd',
    bounds: {
      ...small,
      faults: {
        ...noFaults,
        crash: true,
        orphans: true,
        cut: true,
        doubt: 1,
        successor: true,
        unfenced: true,
      },
    },
    entitled: [pair, alone],
    native: true,
    liveness: true,
    limits: toTheEnd,
  },
  'native-failovers': {
    about: 'two members without Pacemaker, with several failovers',
    bounds: { ...small, timelines: 3, faults: { ...noFaults, crash: true, unfenced: true } },
    entitled: [pair],
    native: true,
    liveness: true,
    limits: toTheEnd,
  },
  'native-diverged': {
    about: 'two members without Pacemaker after a failover; the standby has WAL that the new primary lacks',
    bounds: {
      ...small,
      commits: 3,
      timelines: 3,
      faults: { ...noFaults, crash: true, cut: true, unfenced: true },
    },
    entitled: [],
    diverged: true,
    native: true,
    liveness: true,
    limits: toTheEnd,
  },
  'native-strict': {
    about: 'two members without Pacemaker, with sync-mode=strict',
    bounds: { ...small, strict: true, faults: { ...noFaults, crash: true, cut: true, unfenced: true } },
    entitled: [pair, alone],
    native: true,
    liveness: true,
    limits: toTheEnd,
  },
  'native-restore': {
    about: 'two members without Pacemaker; etcd is restored from a backup',
    bounds: { ...small, faults: { ...noFaults, crash: true, unfenced: true, restore: true } },
    entitled: [pair],
    native: true,
    liveness: true,
    limits: toTheEnd,
  },
  'native-orders': {
    about:
      'two members without Pacemaker; either may be ordered at any time to restart or to replace its data',
    bounds: { ...small, faults: { ...noFaults, crash: true, unfenced: true, orders: true } },
    entitled: [pair],
    native: true,
    liveness: true,
    limits: toTheEnd,
  },
  'native-moves': {
    about: 'two members without Pacemaker, with switchovers; one of the members can be lost permanently',
    bounds: {
      ...small,
      faults: { ...noFaults, crash: true, cut: true, unfenced: true, move: true, losses: 1 },
    },
    entitled: [pair],
    native: true,
    liveness: true,
    limits: toTheEnd,
  },
} as const satisfies Record<string, Arena>;

export type ArenaName = keyof typeof arenas;

export function isArena(text: string): text is ArenaName {
  return Object.hasOwn(arenas, text);
}

export interface Run {
  readonly world: World;
  readonly exploration: Exploration<State>;
  readonly ms: number;
}

/**
 * Explores a scenario.
 * `without` lists the safety rules to disable.
 * `table` is used only in a native cluster: `pgcm supervise` chooses its next action from this decision table.
 */
export function runArena(
  arena: Arena,
  without: readonly Rule[],
  table: readonly Decision[] = decisions,
): Run {
  const native = arena.native === true ? table : undefined;
  const world: World = { rules: rulesWithout(...without), bounds: arena.bounds, native };
  const initial =
    arena.diverged === true
      ? [afterFailover(world)]
      : arena.entitled.map((entitled) => running(world, entitled));
  const model = clusterModel(world, initial);
  const liveness = arena.liveness ? { liveness: clusterLiveness(world) } : {};
  const start = performance.now();
  const wrong = (state: State) => broken(state) ?? (native && restless(world, state));
  const exploration = explore(model, { broken: wrong, ...liveness }, arena.limits);
  return { world, exploration, ms: performance.now() - start };
}
