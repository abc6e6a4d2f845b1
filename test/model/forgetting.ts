import { mayReplaceData } from '../../src/domain/permits/member-data.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import { tailOn, tailsAfter, unprovenAfter } from '../../src/domain/replication/lost-wal.js';
import { awaitedRivals, donorAmong, HEARING_LIMIT, type Rival } from '../../src/member/decide/rivals.js';
import { explore, type Exploration, type Step } from './explorer.js';

/**
 * The model of a disk that forgets (docs/developers/model.md). It calls pgcm's own rules for who waits, what the record
 * notes, and what may be rewound. A promotion and a change of the entitled members are single steps here: the main
 * model covers their parts.
 */
export const forgettingRules = {
  compare: 'a member that has restarted yields to an entitled member with more WAL',
  wait: 'it waits for an entitled member that is silent',
  limit: 'that wait has a limit',
  'catch-up': 'a standby that has restarted is in doubt until it has caught up',
  note: 'the record notes the promotion of a member in doubt',
  proof: 'it notes no other promotion',
  tail: 'it notes the WAL that a promotion leaves behind',
  fetch: 'a member in doubt fetches the longer WAL of a member that is not entitled',
  donor: 'it does not entitle that member instead',
} as const;

export type ForgettingRule = keyof typeof forgettingRules;

interface Member {
  readonly name: string;
  readonly run: 'down' | 'standby' | 'primary';
  /** A letter for each commit, and a digit for the beginning of each timeline. */
  readonly wal: string;
  readonly isProven: boolean;
}

export interface Forgetting extends Pick<Entitlement, 'primary' | 'timeline' | 'unproven' | 'tails'> {
  readonly members: readonly Member[];
  readonly entitled: readonly string[];
  /** A member that a standby has entitled. The primary does not wait for it. */
  readonly appointed?: string | undefined;
  readonly written: number;
  readonly acknowledged: string;
  readonly hasForgotten: boolean;
  /** A member in doubt was promoted beside a running one with more WAL. */
  readonly hasPassedOver?: true;
  /** A member has stayed away beyond the limit, or a promotion has taken damage for the end. */
  readonly wasLate: boolean;
  /** Only standbys that were not in doubt have been promoted. */
  readonly isOrdinary: boolean;
}

type Has = (rule: ForgettingRule) => boolean;
type Change = readonly [when: boolean, what: string, own: Partial<Member>, more?: Partial<Forgetting>];

const COMMITS = ['a', 'b'];
const TIMELINES = 3;

const commitsIn = (wal: string): readonly string[] => COMMITS.filter((one) => wal.includes(one));
const lacking = (own: string, other: string): number => commitsIn(own).filter((one) => !other.includes(one)).length; // oxfmt-ignore
const timelineOf = (wal: string): number => Number(wal.replace(/\D/g, '').at(-1));
const primaryOf = ({ members }: Forgetting): Member | undefined => members.find(({ run }) => run === 'primary'); // oxfmt-ignore

function recordOf({ primary, timeline, unproven, tails, entitled }: Forgetting): Entitlement {
  const fixed = { system: '7', counter: 1, claim: undefined, highest: timeline };
  return {
    ...fixed,
    primary,
    timeline,
    unproven,
    tails,
    entitled: new Map(entitled.map((name) => [name, 0n])),
  };
}

function mayRewind(state: Forgetting, { name, wal }: Member, source: Member): boolean {
  const missing = { name, count: lacking(wal, source.wal), first: undefined, last: undefined, doubt: '' };
  const timeline = timelineOf(wal);
  const isTailChecked = BigInt(wal.length) <= (tailOn(recordOf(state), timeline)?.fork ?? 0n);
  const data = { kind: 'read', timeline, hasDiverged: true, missing, isTailChecked } as const;
  const evidence = { member: name, source: source.name, record: recordOf(state), data, order: undefined };
  return typeof mayReplaceData(evidence) !== 'string';
}

const isCandidate = ({ entitled, timeline }: Forgetting, { name, run, wal }: Member): boolean =>
  run === 'standby' && entitled.includes(name) && wal.includes(String(timeline));

/** @param absence for how long the others have been silent, if they are down or cut off */
function contest(state: Forgetting, member: Member, has: Has, absence: number) {
  const rivals = state.members.flatMap((one): Rival[] => {
    const { name, run, wal } = one;
    const walEnd = BigInt(timelineOf(wal) === state.timeline ? wal.length : 0);
    if (one === member) return [];
    if (!state.entitled.includes(name))
      return run === 'standby' && has('fetch') ? [{ name, kind: 'donor', walEnd, quiet: 0 }] : [];
    if (run === 'standby') return has('compare') ? [{ name, kind: 'candidate', walEnd, quiet: 0 }] : [];
    return has('wait') ? [{ name, kind: 'candidate', walEnd: undefined, quiet: absence }] : [];
  });
  const wasPrimary = state.primary === member.name;
  const own = { walEnd: BigInt(member.wal.length), isReady: true, wasPrimary, quiet: 0 };
  const awaited = member.isProven ? [] : awaitedRivals(own, rivals);
  return { mayPromote: awaited.length === 0, donor: donorAmong(own, awaited)?.name };
}

/** The primary may only seem lost, so these steps are possible at any time. */
function fetches(state: Forgetting, member: Member, has: Has): readonly Change[] {
  const name = isCandidate(state, member) ? contest(state, member, has, 0).donor : undefined;
  const donor = state.members.find((one) => one.name === name);
  if (donor === undefined) return [];
  return [
    [has('donor'), `fetches WAL from ${donor.name}`, { wal: donor.wal.slice(0, member.wal.length + 1) }],
    [!has('donor'), `entitles ${donor.name}`, {}, { entitled: [...state.entitled, donor.name].sort(), appointed: name }],
  ]; // oxfmt-ignore
}

function promotions(state: Forgetting, member: Member, has: Has): readonly Change[] {
  if (!isCandidate(state, member)) return [];
  const { name, wal, isProven } = member;
  const mayAfter = (absence: number): boolean => contest(state, member, has, absence).mayPromote;
  const timeline = state.timeline + 1;
  const promoted = { member: name, timeline, isProven: isProven && has('proof') };
  const isPassedOver = (one: Member): boolean =>
    one.run !== 'down' && !state.entitled.includes(one.name) && one.wal !== wal && one.wal.startsWith(wal);
  const next = {
    ...{ primary: name, timeline, entitled: [name], appointed: undefined },
    unproven: has('note') ? unprovenAfter(recordOf(state), promoted) : undefined,
    isOrdinary: state.isOrdinary && isProven,
    ...(!isProven && state.members.some(isPassedOver) && { hasPassedOver: true as const }),
  };
  const own = { run: 'primary', wal: `${wal}${timeline}`, isProven: true } as const;
  const tail = { fork: BigInt(wal.length - 1), received: BigInt(wal.length) };
  const tails = has('tail') ? tailsAfter(recordOf(state), timeline, tail) : undefined;
  const misread = { ...next, tails, hasForgotten: true, wasLate: true, isOrdinary: false };
  const mayMisread = isProven && !state.hasForgotten && state.entitled.length > 1 && /\D$/.test(wal);
  return [
    [mayAfter(0), 'is promoted', own, next],
    [!mayAfter(0) && mayAfter(HEARING_LIMIT) && has('limit'), 'is promoted after its wait', own, { ...next, wasLate: true }],
    [mayMisread, 'is promoted, and takes a damaged commit for half a record', { ...own, wal: `${wal.slice(0, -1)}${timeline}` }, misread],
  ]; // oxfmt-ignore
}

function replication(state: Forgetting, member: Member, primary: Member, has: Has): readonly Change[] {
  const { members, entitled, written, acknowledged } = state;
  const { name, run, wal, isProven } = member;
  if (member === primary) {
    const haveAll = members.every(
      (one) => !entitled.includes(one.name) || one.name === state.appointed || one.wal === wal,
    );
    return [
      [written < COMMITS.length, 'writes a commit', { wal: wal + (COMMITS[written] ?? '') }, { written: written + 1 }],
      [haveAll, 'acknowledges its commits', {}, { acknowledged: commitsIn(acknowledged + wal).join('') }],
    ]; // oxfmt-ignore
  }
  const [isEntitled, fits] = [entitled.includes(name), primary.wal.startsWith(wal)];
  if (run === 'down')
    return [[isEntitled, 'leaves the record', {}, { entitled: entitled.filter((one) => one !== name) }]];
  const hasCaughtUp = wal === primary.wal;
  return [
    [fits, 'streams', { wal: primary.wal.slice(0, wal.length + 1) }],
    [!isProven && (!isEntitled || hasCaughtUp || !has('catch-up')), 'is no longer in doubt', { isProven: true }],
    [!isEntitled && hasCaughtUp, 'becomes entitled', {}, { entitled: [...entitled, name].sort() }],
    [!fits && mayRewind(state, member, primary), 'is rewound', { wal: primary.wal }],
  ]; // oxfmt-ignore
}

function faults(state: Forgetting, { name, run, wal }: Member): readonly Change[] {
  // No rule can help if this disk has the only copy.
  const mayForget = run === 'down' && !state.hasForgotten && state.entitled.some((one) => one !== name);
  const lengths = Array.from({ length: wal.length - 1 }, (_, i) => i + 1);
  return [
    [run !== 'down', 'crashes', { run: 'down', isProven: false }],
    [run === 'down', 'starts', { run: 'standby' }],
    ...lengths.map((length): Change => [mayForget, 'loses WAL', { wal: wal.slice(0, length) }, { hasForgotten: true }]),
  ]; // oxfmt-ignore
}

function stepsOf(state: Forgetting, has: Has, timelines: number): readonly Step<Forgetting>[] {
  const primary = primaryOf(state);
  return state.members.flatMap((member) => {
    const steps = (changes: readonly Change[], reliable: boolean): readonly Step<Forgetting>[] =>
      changes
        .filter(([when]) => when)
        .map(([, what, own, more]) => {
          const members = state.members.map((one) => (one === member ? { ...one, ...own } : one));
          return { what: `${member.name} ${what}`, next: { ...state, ...more, members }, reliable };
        });
    const mayPromote = primary === undefined && state.timeline < timelines;
    return [
      ...steps(primary === undefined ? [] : replication(state, member, primary, has), true),
      ...steps(mayPromote ? promotions(state, member, has) : [], true),
      ...steps(fetches(state, member, has), true),
      ...steps(faults(state, member), false),
    ];
  });
}

function broken(state: Forgetting): string | undefined {
  const { members, acknowledged, wasLate, isOrdinary } = state;
  if (lacking(acknowledged, members.map(({ wal }) => wal).join()) > 0)
    return 'the last copy of an acknowledged commit is destroyed';
  const primary = primaryOf(state);
  if (primary === undefined) return undefined;
  if (!wasLate && lacking(acknowledged, primary.wal) > 0)
    return 'the primary lacks an acknowledged commit, although nobody was late';
  if (state.hasPassedOver) return 'a member that was back in time has more WAL than the primary';
  const isStuck = (one: Member): boolean => !primary.wal.startsWith(one.wal) && !mayRewind(state, one, primary); // oxfmt-ignore
  return isOrdinary && members.some(isStuck) ? 'an ordinary failover needs an administrator' : undefined;
}

export function exploreForgetting(
  size: number,
  without: readonly ForgettingRule[] = [],
  timelines = TIMELINES,
  commits = size === 2 ? 2 : 1,
): Exploration<Forgetting> {
  const has: Has = (rule) => !without.includes(rule);
  const initial: Forgetting = {
    members: ['A', 'B', 'C']
      .slice(0, size)
      .map((name) => ({ name, run: name === 'A' ? 'primary' : 'standby', wal: '1', isProven: true })),
    ...{
      primary: 'A',
      timeline: 1,
      unproven: undefined,
      entitled: ['A', 'B'],
      written: COMMITS.length - commits,
      acknowledged: '',
    },
    ...{ hasForgotten: false, wasLate: false, isOrdinary: true },
  };
  const liveness = {
    // A member that is down may stay so.
    shouldRecover: ({ members, entitled, timeline }: Forgetting) =>
      members.some(({ name, run, wal }) => run !== 'down' && entitled.includes(name) && wal.includes(String(timeline))), // oxfmt-ignore
    goal: (state: Forgetting) => primaryOf(state) !== undefined,
    recovery: (state: Forgetting) => stepsOf(state, has, Infinity).filter(({ reliable }) => reliable),
  };
  const steps = (state: Forgetting): readonly Step<Forgetting>[] => stepsOf(state, has, timelines);
  const key = (state: Forgetting): string =>
    JSON.stringify(state, (_name, value: unknown) => (typeof value === 'bigint' ? Number(value) : value));
  const model = { initial: [initial], steps, key };
  return explore(model, { broken, liveness }, { states: 300_000, depth: Infinity });
}
