import { slotOf } from '../../src/domain/replication/entitlement.js';
import { CLOSED_GATE, gateFor } from '../../src/domain/replication/failover-slots.js';
import { barrierAround, listOf } from '../../src/domain/replication/synchronous-names.js';
import { explore, type Exploration, type Step } from './explorer.js';

/**
 * The model of the consumer of a failover slot (docs/developers/model.md), with one primary and two standbys. WAL is a count of
 * records. The gate is synchronized_standby_slots. Any standby may stop for good, and any entitled one may be promoted
 * at any time. After the confirmation, the new primary is in an initial state again: it has no entitled standby.
 */
export const consumerRules = {
  barrier: 'the gate is closed while the barrier is set',
  record: 'a standby leaves the record before it leaves the gate',
  standby: 'a standby closes its own gate before it copies a slot',
  flush: 'copying begins after the entitled standbys have all WAL from before the gate',
  repair: 'a gate that does not match synchronous_standby_names is corrected',
  release: 'the gate opens when no standby is entitled',
} as const;

export type ConsumerRule = keyof typeof consumerRules;

const STANDBYS = ['b', 'c'] as const;
type Standby = (typeof STANDBYS)[number];
type List = readonly Standby[];

const LISTS: readonly List[] = [[], ['b'], ['c'], ['b', 'c']];

type Manager =
  | { readonly at: 'idle' }
  | { readonly at: 'list' | 'close' | 'note' | 'write' | 'open'; readonly list: List }
  | { readonly at: 'prove'; readonly list: List; readonly position: number }
  | { readonly at: 'announce'; readonly position: number };

export interface Consumers {
  readonly written: number;
  readonly flushed: Readonly<Record<Standby, number>>;
  readonly entitled: List;
  /** A write of the record that got no answer. It can take effect until the next write. */
  readonly inDoubt: List | undefined;
  readonly names: string;
  /** Undefined until pgcm has noticed the slot. */
  readonly gate: string | undefined;
  readonly manager: Manager;
  /** Whether the primary has told the standbys to copy the slot. In the worst case, they all have a copy at once. */
  readonly isAnnounced: boolean;
  readonly seen: number;
  readonly hasSeenNewTimeline: boolean;
}

const MAX_WRITES = 1;
const IDLE: Manager = { at: 'idle' };

const initial = LISTS.map((entitled): Consumers => ({
  ...{ written: 0, flushed: { b: 0, c: 0 }, entitled, inDoubt: undefined },
  ...{ names: listOf(entitled), gate: undefined, manager: IDLE, isAnnounced: false },
  ...{ seen: 0, hasSeenNewTimeline: false },
}));

type Has = (rule: ConsumerRule) => boolean;
type Change = readonly [when: boolean, what: string, change: Partial<Consumers>, kind?: 'may' | undefined];

const have = ({ flushed }: Consumers, list: List, position: number): boolean =>
  list.every((name) => flushed[name] >= position);

function isOpen(state: Consumers, gate: string): boolean {
  const passes = (slot: string): boolean =>
    STANDBYS.some((name) => slotOf(name) === slot && state.flushed[name] >= state.written);
  return gate === '' || gate.split(',').every(passes);
}

function postgres(state: Consumers): readonly Change[] {
  const { written, gate = '', seen, inDoubt } = state;
  return [
    [written < MAX_WRITES, 'a client commits', { written: written + 1 }, 'may'],
    [seen < written && isOpen(state, gate), 'the consumer reads all changes', { seen: written }],
    [inDoubt !== undefined, 'a write in doubt takes effect', { entitled: inDoubt ?? [], inDoubt: undefined }, 'may'],
  ]; // oxfmt-ignore
}

function standby(state: Consumers, name: Standby, has: Has): readonly Change[] {
  const { written, flushed, entitled, isAnnounced } = state;
  const isOwnGateOpen = isOpen(state, has('standby') ? CLOSED_GATE : '');
  return [
    [flushed[name] < written, `${name} flushes WAL`, { flushed: { ...flushed, [name]: flushed[name] + 1 } }, 'may'],
    [entitled.includes(name) && isAnnounced && isOwnGateOpen, `${name} is promoted, and serves the consumer`, { hasSeenNewTimeline: true }, 'may'],
  ]; // oxfmt-ignore
}

/** Sets the gate, and then the names. supervise can die between the two. */
function setNames(state: Consumers, names: string, gate: string, manager: Manager): Change {
  return state.gate === undefined || state.gate === gate
    ? [true, `the names become '${names}'`, { names, manager }]
    : [true, `the gate becomes '${gate}'`, { gate }];
}

function begin(state: Consumers, has: Has): readonly Change[] {
  const { entitled, names, gate, isAnnounced, written } = state;
  const isSettled = names === listOf(entitled);
  const wanted = gateOf(names, has);
  const changes = LISTS.map((list): Change => {
    const at = list.some((name) => !entitled.includes(name)) ? 'close' : 'write';
    const isChange = !isSettled || list.join() !== entitled.join();
    const what = `the manager chooses [${list.join()}]`;
    return [isChange, what, { manager: { at, list } }, list.length > 0 ? 'may' : undefined];
  });
  return [
    ...changes,
    ...STANDBYS.map((name): Change => [names === '' && isSettled, `the manager chooses ${name}, without the barrier`, { manager: { at: 'list', list: [name] } }, 'may']),
    [isSettled && gate !== wanted && (gate === undefined || has('repair')), `the gate is set to '${wanted}'`, { gate: wanted }],
    [isSettled && gate === wanted && !isAnnounced, 'the manager notes the position', { manager: { at: 'announce', position: written } }],
  ]; // oxfmt-ignore
}

function gateOf(names: string, has: Has): string {
  return names === '' && !has('release') ? CLOSED_GATE : gateFor(names);
}

function proceed(state: Consumers, has: Has): readonly Change[] {
  const { manager, written, entitled, gate } = state;
  switch (manager.at) {
    case 'idle':
      return begin(state, has);
    case 'announce': {
      const isSafe = have(state, entitled, manager.position) || !has('flush');
      return [[isSafe, 'the standbys are told to copy the slot', { isAnnounced: true, manager: IDLE }]];
    }
    case 'list': {
      const names = listOf(manager.list);
      return [setNames(state, names, gateFor(names), { ...manager, at: 'note' })];
    }
    case 'close': {
      const barrier = barrierAround(manager.list);
      return [setNames(state, barrier, has('barrier') ? gateFor(barrier) : (gate ?? ''), { ...manager, at: 'note' })]; // oxfmt-ignore
    }
    case 'note':
      return [[true, 'the manager notes the position', { manager: { ...manager, at: 'prove', position: written } }]]; // oxfmt-ignore
    case 'prove': {
      const { list, position } = manager;
      return [[have(state, list, position), 'the proof succeeds', { manager: { at: 'write', list } }]];
    }
    case 'write': {
      const { list } = manager;
      const early = gateOf(listOf(list), has);
      return [
        [true, `the record entitles [${list.join()}]`, { entitled: list, inDoubt: undefined, manager: { at: 'open', list } }],
        [true, 'the write of the record gets no answer', { inDoubt: list, manager: IDLE }, 'may'],
        [!has('record') && gate !== undefined, `the gate becomes '${early}'`, { gate: early }, 'may'],
      ]; // oxfmt-ignore
    }
    case 'open':
      return [setNames(state, listOf(manager.list), gateOf(listOf(manager.list), has), IDLE)];
  }
}

function manage(state: Consumers, has: Has): readonly Change[] {
  const { at } = state.manager;
  // The two waits have a time limit. Any other step ends early only if supervise dies.
  const giveUp: Change =
    at === 'prove' || at === 'announce'
      ? [true, 'the manager gives up', { manager: IDLE }]
      : [at !== 'idle', 'supervise dies, and starts again', { manager: IDLE }, 'may'];
  return [...proceed(state, has), giveUp];
}

/** A member without a copy does not count: after its promotion, the consumer stops with an error. */
function broken({ entitled, isAnnounced, flushed, seen, hasSeenNewTimeline }: Consumers): string | undefined {
  if (hasSeenNewTimeline) return 'the consumer has seen a timeline that is not confirmed';
  const behind = entitled.find((name) => isAnnounced && flushed[name] < seen);
  return behind && `${behind} may be promoted, but lacks a change that the consumer has seen`;
}

export function exploreConsumers(
  without?: ConsumerRule,
  isForbidden: (state: Consumers) => string | undefined = broken,
): Exploration<Consumers> {
  const has: Has = (rule) => rule !== without;
  const steps = (state: Consumers): readonly Step<Consumers>[] =>
    [...postgres(state), ...STANDBYS.flatMap((name) => standby(state, name, has)), ...manage(state, has)]
      .filter(([when]) => when)
      .map(([, what, change, kind]) => ({ what, next: { ...state, ...change }, reliable: kind !== 'may' }));
  const liveness = {
    shouldRecover: () => true,
    goal: ({ seen, written }: Consumers) => seen === written,
    recovery: (state: Consumers) => steps(state).filter(({ reliable }) => reliable),
  };
  const model = { initial, steps, key: (state: Consumers) => JSON.stringify(state) };
  return explore(model, { broken: isForbidden, liveness }, { states: 100_000, depth: Infinity });
}
