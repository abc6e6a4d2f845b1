import { ancestorsIn, forkOf, OPEN_END, type Lineage } from '../../src/domain/replication/ancestry.js';
import type { Entitlement } from '../../src/domain/replication/entitlement.js';
import {
  adoptionsFor,
  firstTwin,
  isOutsideRecord,
  lastCommonNumber,
  pastIn,
  unsureSince,
  withClaim,
  type KnownPast,
} from '../../src/domain/replication/known-past.js';
import {
  timelineInDoubt,
  unprovenAfter,
  withUnprovenPromotion,
} from '../../src/domain/replication/lost-wal.js';
import { explore, type Exploration, type Step } from './explorer.js';

/**
 * The model of twin timelines (docs/developers/model.md). It calls pgcm's own rules for which timeline numbers count,
 * and for what the record leaves in doubt. At most one primary runs at a time, and it acknowledges each commit at once.
 */
export const twinRules = {
  adoption: 'the record notes an adoption, and each member that has missed it is compared',
  carry: 'a further adoption keeps the earlier ones',
  ancestors: 'an adoption covers each timeline that the data has reached without pgcm',
  note: 'a member is compared on each timeline to which pgcm has not led it',
  alone: 'a member that was promoted by hand counts its commits, whatever the record says',
  gone: 'WAL that cannot be compared counts as different',
  claims: "a member that remembers other claims than the record's is compared, and counts its commits",
  unlisted: 'so is a member whose last claim, or a later one, is not in the record',
  bytes: 'equal WAL clears a member',
} as const;

export type TwinRule = keyof typeof twinRules;

interface Member {
  readonly name: string;
  /** A letter for each commit. A timeline begins with its number and the name of the promoted member. */
  readonly wal: readonly string[];
  readonly past: KnownPast;
}

export interface Twins {
  readonly members: readonly Member[];
  readonly record: Entitlement;
  /** An older copy of the record, which can return once. */
  readonly backup?: Entitlement | undefined;
  readonly primary: string | undefined;
  readonly byHand: number;
  readonly byPgcm: number;
  readonly written: number;
  readonly harm?: string;
}

export interface TwinBounds {
  readonly byHand: number;
  readonly byPgcm: number;
  readonly commits: number;
  /** How many timeline numbers a promotion by hand skips. */
  readonly skipped?: number;
  /** Whether etcd can return to its first record. Only then do the counter and the claims matter. */
  readonly restores?: boolean;
  /** Whether a promotion can be missing from `claims`: a daemon of 0.6.0 lists none, and only the last ones are kept. */
  readonly forgets?: boolean;
}

type Has = (rule: TwinRule) => boolean;
type Change = readonly [when: boolean, what: string, own: Partial<Member>, more?: Partial<Twins>];
type Wal = Member['wal'];

const COMMITS = ['a', 'b'];

const isPrefix = (own: Wal, other: Wal): boolean => own.every((one, i) => one === other[i]);
const commitsIn = (wal: Wal): Wal => wal.filter((one) => COMMITS.includes(one));
const timelineOf = (wal: Wal): number => lineageIn(wal).at(-1)?.timeline ?? 0;

/** What the history files show: numbers and positions, but not who was promoted. */
function lineageIn(wal: Wal): Lineage {
  const starts = wal.flatMap((one, i) => (COMMITS.includes(one) ? [] : [i]));
  return starts.map((start, i) => ({
    timeline: Number.parseInt(wal[start] ?? ''),
    position: i + 1 < starts.length ? BigInt(starts[i + 1] ?? 0) : OPEN_END,
  }));
}

/** What pgcm does with a member that returns to the confirmed primary. */
function returns({ record }: Twins, member: Member, primary: Member, isGone: boolean, has: Has): Change {
  const { name, wal, past } = member;
  const [own, theirs, timeline] = [lineageIn(wal), lineageIn(primary.wal), timelineOf(wal)];
  const told = {
    ...record,
    // The rule spares a past that an administrator has given up.
    ...(!has('unlisted') && { adopted: Infinity }),
    adoptions: has('adoption') ? record.adoptions : past.adoptions,
    ...(!has('claims') && { claims: [], adopted: Infinity }),
  };
  const since = unsureSince({ ...past, ...(!has('note') && { timeline: Infinity }) }, told);
  const fork = Math.min(Number(forkOf(own, theirs) ?? 0n), wal.length, primary.wal.length);
  const isEqual = isGone ? !has('gone') : has('bytes') && isPrefix(wal.slice(0, fork), primary.wal);
  const twin = timeline < since ? undefined : firstTwin(own, theirs, since, isEqual);
  const hasDiverged = fork < wal.length;
  const isByHand =
    has('alone') && timeline > past.timeline && (past.beyond === 'promoted' || timeline > record.highest);
  const isAlone = isOutsideRecord({ ...past, beyond: isByHand ? 'promoted' : undefined }, told);
  const isCounted =
    twin !== undefined || isAlone || timelineInDoubt(record, timeline, hasDiverged) !== undefined;
  const from = twin === undefined ? fork : Number(forkOf(own, ancestorsIn(theirs, twin)) ?? 0n);
  const how = `returns${isGone ? ' after the primary has recycled its WAL' : ''}`;
  const isHarmless = commitsIn(wal).every((one) => primary.wal.includes(one));
  if (isCounted && commitsIn(wal.slice(from)).length > 0) {
    const isNeedless = isHarmless && !isGone && isPrefix(wal, primary.wal);
    return [
      isNeedless,
      `${how}, and keeps its data`,
      {},
      { harm: `${name} is harmless, but needs an administrator` },
    ];
  }
  // Neither a stream nor pg_rewind changes what lies before the fork that the numbers show.
  const isMixed = twin === undefined && !isPrefix(wal.slice(0, fork), primary.wal);
  const isOverwritten =
    twin === undefined && timeline === timelineOf(primary.wal) && lastCommonNumber(own, theirs) < timeline;
  const harm = isMixed || isOverwritten ? { harm: `${name} has WAL of two timelines with one number` } : {};
  return [true, `${how}, and follows`, { wal: primary.wal, past: pastIn(record) }, harm];
}

function promotions(state: Twins, { name, wal, past }: Member, bounds: TwinBounds): readonly Change[] {
  const { record, byHand, byPgcm } = state;
  const next = Math.max(record.highest, timelineOf(wal)) + 1;
  const confirmed: Entitlement = {
    ...(bounds.restores === true
      ? { ...withClaim(record, name), counter: record.counter + 2, claim: undefined }
      : record),
    ...{ primary: name, timeline: next, highest: next, entitled: new Map([[name, 0n]]) },
    // A promotion by hand begins with a restart of all members.
    unproven: unprovenAfter(record, { member: name, timeline: next, isProven: bounds.byHand === 0 }),
  };
  const isPromoted =
    byPgcm < bounds.byPgcm && record.entitled.has(name) && (past.counter ?? 0) <= record.counter;
  const promoted = (when: boolean, what: string, after: Entitlement): Change => [
    when,
    what,
    { wal: [...wal, `${next}${name}`], past: pastIn(after) },
    { primary: name, byPgcm: byPgcm + 1, record: after },
  ];
  const forgets = isPromoted && bounds.forgets === true;
  return [
    [name === 'A' && state.backup !== undefined, 'restores etcd', {}, { record: state.backup ?? record, backup: undefined }],
    [byHand < bounds.byHand, 'is promoted by hand', { wal: [...wal, `${timelineOf(wal) + 1 + (bounds.skipped ?? 0)}${name}`], past: { ...past, beyond: 'promoted' } }, { primary: name, byHand: byHand + 1 }],
    promoted(isPromoted, 'is promoted by pgcm', confirmed),
    promoted(forgets, 'is promoted by pgcm 0.6.0', { ...confirmed, claims: record.claims }),
    promoted(forgets, 'is promoted, and the earlier claims are forgotten', { ...confirmed, claims: confirmed.claims?.slice(-1) }),
  ]; // oxfmt-ignore
}

function adopted({ record, byHand }: Twins, { name, wal, past }: Member, has: Has): Entitlement {
  const timeline = timelineOf(wal);
  const known = {
    timeline: has('ancestors') ? past.timeline : timeline - 1,
    adoptions: has('carry') ? past.adoptions : [],
  };
  const adoptions = adoptionsFor(known, timeline, String(byHand));
  const highest = Math.max(record.highest, timeline);
  const fresh = { ...record, primary: name, timeline, highest, entitled: new Map([[name, 0n]]), adoptions };
  return withUnprovenPromotion(fresh, record);
}

function withEntitled(
  record: Entitlement,
  entitled: Entitlement['entitled'],
  { restores }: TwinBounds,
): Entitlement {
  const isCounted = restores === true && entitled.size !== record.entitled.size;
  return { ...record, entitled, counter: record.counter + (isCounted ? 1 : 0) };
}

function changes(state: Twins, member: Member, bounds: TwinBounds, has: Has): readonly Change[] {
  const { members, record, written } = state;
  const primary = members.find(({ name }) => name === state.primary);
  if (primary === undefined) return promotions(state, member, bounds);
  const { name, wal, past } = member;
  const isConfirmed = record.primary === primary.name && record.timeline === timelineOf(primary.wal);
  if (member === primary) {
    const next = adopted(state, member, has);
    const alone = withEntitled(record, new Map([[name, 0n]]), bounds);
    return [
      [written < bounds.commits, 'acknowledges a commit', { wal: [...wal, COMMITS[written] ?? ''], ...(isConfirmed && { past: pastIn(alone) }) }, { written: written + 1, record: isConfirmed ? alone : record }],
      [true, 'loses its power', {}, { primary: undefined }],
      [!isConfirmed, 'is adopted', { past: pastIn(next) }, { record: next }],
    ]; // oxfmt-ignore
  }
  const isCurrent = wal.length === primary.wal.length && isPrefix(wal, primary.wal);
  const entitled = new Map([...record.entitled, [name, 0n] as const].sort());
  if (!isConfirmed)
    return [[isPrefix(wal, primary.wal), 'streams without pgcm', { wal: primary.wal, past: { ...past, beyond: undefined } }]]; // oxfmt-ignore
  return [
    returns(state, member, primary, false, has),
    returns(state, member, primary, true, has),
    [
      isCurrent && past.timeline === record.timeline,
      'becomes entitled',
      {},
      { record: withEntitled(record, entitled, bounds) },
    ],
  ];
}

function broken({ members, written, harm }: Twins): string | undefined {
  const isLost = COMMITS.slice(0, written).some((one) => !members.some(({ wal }) => wal.includes(one)));
  return isLost ? 'the last copy of an acknowledged commit is destroyed' : harm;
}

export function exploreTwins(bounds: TwinBounds, without: readonly TwinRule[] = []): Exploration<Twins> {
  const has: Has = (rule) => !without.includes(rule) && (rule !== 'unlisted' || bounds.restores === true);
  const record: Entitlement = {
    ...{ system: '7', counter: 1, primary: 'A', timeline: 1, highest: 1, claim: undefined },
    entitled: new Map([['A', 0n], ['B', 0n]]), // oxfmt-ignore
  };
  const members = ['A', 'B', 'C'].map((name) => ({ name, wal: ['1A'], past: pastIn(record) }));
  const steps = (state: Twins): readonly Step<Twins>[] =>
    state.members.flatMap((member) =>
      changes(state, member, bounds, has)
        .filter(([when]) => when)
        .map(([, what, own, more]) => ({
          what: `${member.name} ${what}`,
          next: {
            ...state,
            ...more,
            members: state.members.map((one) => (one === member ? { ...one, ...own } : one)),
          },
          reliable: false,
        })),
    );
  const key = (state: Twins): string =>
    JSON.stringify(state, (_name, value: unknown) => (value instanceof Map ? [...value.keys()] : value));
  const counts = { byHand: 0, byPgcm: 0, written: 0 };
  const initial = [
    {
      members,
      record,
      ...counts,
      ...(bounds.restores === true ? { primary: 'A', backup: record } : { primary: undefined }),
    },
  ];
  return explore({ initial, steps, key }, { broken }, { states: 300_000, depth: Infinity });
}
