import { decide, decisions, type Decision, type View } from '../../src/member/decide/decide.js';
import { explore, type Exploration, type Step } from './explorer.js';

/** The model of a major upgrade of one member, between the operation and the record in etcd (docs/developers/model.md). */
export const upgradeRules = {
  mark: 'the member marks its disk before it begins to convert',
  ready: 'the commit waits until the new data is complete',
  fence: 'the commit is written only if the operation is still in its phase',
  order: 'the member reads the operation before the record',
  unused: 'pgcm returns to the reserve by itself only before the new version has confirmed a promotion',
} as const;

export type UpgradeRule = keyof typeof upgradeRules;

export interface Upgrade {
  readonly isOrdered: boolean;
  /** A commit that was sent, and that etcd may apply at any time. */
  readonly isInFlight: boolean;
  readonly record: 'old' | 'new' | 'back';
  readonly staged: 'none' | 'partial' | 'ready';
  readonly data: 'old' | 'new' | 'none';
  readonly isMarked: boolean;
  readonly runs: boolean;
  readonly hasNewCommits: boolean;
  /** What the member has read so far, in order to go forward or back. */
  readonly sawEnd: boolean;
  readonly saw: Upgrade['record'] | 'nothing';
}

type Change = readonly [when: boolean, what: string, change: Partial<Upgrade>, kind?: 'may'];

const standby: View = {
  ...{ maintenance: false, record: 'good', local: 'standby', isConfirmed: false, isCutOff: false },
  ...{ primary: 'unknown', stream: 'fits', isPromotable: false, needsRestart: false },
  ...{ isClaimed: false, isRequested: false },
};

function changes(
  state: Upgrade,
  has: (rule: UpgradeRule) => boolean,
  table: readonly Decision[],
): readonly Change[] {
  const { isOrdered, isInFlight, record, staged, data, isMarked, runs, hasNewCommits, sawEnd, saw } = state;
  const local = data === 'none' ? 'unfinished' : runs ? 'standby' : 'stopped';
  const hasEnded = isMarked || (data === 'new' && record === 'back');
  const { action } = decide(
    { ...standby, local, upgrade: isOrdered ? 'converting' : hasEnded ? 'ended' : undefined },
    table,
  );
  const blind = decide(
    { ...standby, local, record: 'unreadable', upgrade: isMarked ? 'ended' : undefined },
    table,
  ).action;
  const wanted = saw === 'new' ? 'new' : 'old';
  const decided = sawEnd && saw !== 'nothing';
  const forget = { sawEnd: false, saw: 'nothing' } as const;
  return [
    [isOrdered && staged === 'none', 'the member stops, and begins to link', { runs: false, staged: 'partial', isMarked: has('mark') }],
    [isOrdered && staged === 'partial', 'the new data is complete', { staged: 'ready' }, 'may'],
    [isOrdered && (staged === 'ready' || (!has('ready') && staged === 'partial')), 'the commit is sent', { isInFlight: true }, 'may'],
    [isInFlight && record === 'old' && (isOrdered || !has('fence')), 'etcd applies the commit', { record: 'new', isOrdered: false }, 'may'],
    [isOrdered, 'the upgrade is undone or cancelled', { isOrdered: false }],
    [hasEnded && !isOrdered && !sawEnd, 'the member reads that the order is gone', { sawEnd: true }],
    [hasEnded && saw === 'nothing' && (sawEnd || !has('order')), 'the member reads the record', { saw: record }],
    [action === 'settle' && decided && data === wanted, 'the member keeps its data', { staged: 'none', isMarked: false, ...forget }],
    [action === 'settle' && decided && data !== wanted && data !== 'none', 'the data is set aside', { data: 'none', runs: false, isMarked: true }],
    [action === 'settle' && decided && data === 'none' && wanted === 'new' && staged === 'ready', 'the new data takes its place', { data: 'new', staged: 'none' }],
    [action === 'settle' && decided && data === 'none' && wanted === 'old', "the member copies the reserve's data", { data: 'old', staged: 'none' }],
    [action === 'start', 'PostgreSQL starts', { runs: true }],
    [blind === 'start' && !runs && data !== 'none', 'PostgreSQL starts while etcd does not answer', { runs: true }, 'may'],
    [runs && data === 'new' && record === 'new', 'the promotion is confirmed, and clients commit', { hasNewCommits: true }, 'may'],
    [record === 'new' && (!hasNewCommits || !has('unused')), 'pgcm returns to the reserve', { record: 'back' }, 'may'],
    [true, 'the host crashes', { runs: false, ...forget }, 'may'],
  ]; // oxfmt-ignore
}

function broken({ runs, data, staged, record, hasNewCommits }: Upgrade): string | undefined {
  if (runs && data === 'old' && staged !== 'none') return 'the old version runs on linked files';
  if (record === 'new' && data !== 'new' && staged !== 'ready')
    return 'an entitled member lacks the new data';
  return record === 'back' && hasNewCommits ? 'an acknowledged commit is lost' : undefined;
}

export function exploreUpgrade(
  without?: UpgradeRule,
  table: readonly Decision[] = decisions,
): Exploration<Upgrade> {
  const initial: Upgrade = {
    ...{ isOrdered: true, isInFlight: false, record: 'old', staged: 'none', data: 'old' },
    ...{ isMarked: false, runs: true, hasNewCommits: false, sawEnd: false, saw: 'nothing' },
  };
  const steps = (state: Upgrade): readonly Step<Upgrade>[] =>
    changes(state, (rule) => rule !== without, table)
      .filter(([when]) => when)
      .map(([, what, change, kind]) => ({ what, next: { ...state, ...change }, reliable: kind !== 'may' }));
  const liveness = {
    shouldRecover: () => true,
    goal: ({ runs, isOrdered, data, record }: Upgrade) =>
      runs && !isOrdered && data === (record === 'new' ? 'new' : 'old'),
    recovery: (state: Upgrade) => steps(state).filter(({ reliable }) => reliable),
  };
  const model = { initial: [initial], steps, key: (state: Upgrade) => JSON.stringify(state) };
  return explore(model, { broken, liveness }, { states: 100_000, depth: Infinity });
}
