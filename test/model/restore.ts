import { decide, decisions, type Decision, type View } from '../../src/member/decide/decide.js';
import { explore, type Exploration, type Step } from './explorer.js';

/**
 * The model of a restore of the whole cluster (docs/developers/model.md). One member has built the restored data, and is called the
 * restorer. It or the other member was the last primary, and only that one is known to have every commit.
 */
export const restoreRules = {
  halt: 'the restorer swaps its data only after its PostgreSQL has stopped',
  record: 'the record entitles only the restorer before its data is swapped',
  aside: 'the restorer moves its data aside instead of deleting it',
  keeper: 'the last primary moves its data aside before it is repaired',
} as const;

export type RestoreRule = keyof typeof restoreRules;

type Data = 'complete' | 'partial' | 'restored' | 'none';

export interface Restore {
  readonly phase: 'halt' | 'swap' | 'over';
  /** `both` is the record from before the restore. */
  readonly entitled: 'both' | 'restorer';
  readonly data: Data;
  readonly kept: Data;
  readonly hasPrepared: boolean;
  readonly runs: boolean;
  readonly isPrimary: boolean;
  readonly other: Data;
  readonly otherKept: Data;
  readonly isSpoilt: boolean;
}

type Change = readonly [when: boolean, what: string, change: Partial<Restore>, kind?: 'may'];

const standby: View = {
  ...{ maintenance: false, record: 'good', local: 'standby', isConfirmed: false, isCutOff: false },
  ...{ primary: 'lost', stream: 'fits', isPromotable: true, needsRestart: false },
  ...{ isClaimed: false, isRequested: false },
};

/** Every step is durable by itself, and none depends on memory. So a crash only stops PostgreSQL. */
function changes(
  state: Restore,
  has: (rule: RestoreRule) => boolean,
  table: readonly Decision[],
): readonly Change[] {
  const { phase, entitled, data, kept, hasPrepared, runs, isPrimary, other } = state;
  const local = data === 'none' ? 'unfinished' : runs ? 'standby' : 'stopped';
  const { action } = decide({ ...standby, local, isHalted: phase !== 'over' }, table);
  const swaps = phase === 'swap' && hasPrepared;
  const mayMove = swaps && (entitled === 'restorer' || !has('record'));
  const isAhead = isPrimary && data === 'restored' && other !== 'restored';
  return [
    [runs && action === 'restart', 'the restorer stops', { runs: false }],
    [action === 'start', 'the restorer starts', { runs: true }],
    [!isPrimary && action === 'promote', 'the restorer is promoted', { isPrimary: true }],
    [runs, 'the restorer crashes', { runs: false, isPrimary: false }, 'may'],
    [phase === 'halt' && (!runs || !has('halt')), 'the swap is ordered', { phase: 'swap' }],
    [swaps && entitled === 'both', 'the record entitles only the restorer', { entitled: 'restorer' }],
    [mayMove && data !== 'none', 'the present data is moved aside', { data: 'none', kept: has('aside') ? data : kept, isSpoilt: runs }],
    [mayMove && data === 'none', 'the restored data takes its place', { data: 'restored', hasPrepared: false }],
    [phase === 'swap' && !hasPrepared, 'the orders end', { phase: 'over' }],
    [phase !== 'over', 'an administrator cancels', { phase: 'over' }, 'may'],
    [phase === 'over' && hasPrepared, 'the prepared data is deleted', { hasPrepared: false }],
    [phase === 'over' && data === 'none' && kept !== 'none', 'pgcm restore --undo', { data: kept, kept: 'none' }],
    [isAhead, 'the other member is repaired', { other: 'restored', otherKept: has('keeper') ? other : 'none' }],
  ]; // oxfmt-ignore
}

function broken({ entitled, data, kept, other, otherKept, isSpoilt }: Restore): string | undefined {
  if (isSpoilt) return 'the data is moved under a running server';
  if (entitled === 'both' && data === 'restored') return 'restored data may be promoted under the old record';
  return [data, kept, other, otherKept].includes('complete')
    ? undefined
    : 'the only copy of a commit is destroyed';
}

export function exploreRestore(
  without?: RestoreRule,
  table: readonly Decision[] = decisions,
): Exploration<Restore> {
  const begun: Omit<Restore, 'data' | 'other'> = {
    ...{ phase: 'halt', entitled: 'both', kept: 'none', otherKept: 'none' },
    ...{ hasPrepared: true, runs: true, isPrimary: false, isSpoilt: false },
  };
  const initial: readonly Restore[] = [
    { ...begun, data: 'complete', other: 'partial' },
    { ...begun, data: 'partial', other: 'complete' },
  ];
  const steps = (state: Restore): readonly Step<Restore>[] =>
    changes(state, (rule) => rule !== without, table)
      .filter(([when]) => when)
      .map(([, what, change, kind]) => ({ what, next: { ...state, ...change }, reliable: kind !== 'may' }));
  const liveness = {
    shouldRecover: () => true,
    goal: ({ isPrimary }: Restore) => isPrimary,
    recovery: (state: Restore) => steps(state).filter(({ reliable }) => reliable),
  };
  const model = { initial, steps, key: (state: Restore) => JSON.stringify(state) };
  return explore(model, { broken, liveness }, { states: 100_000, depth: Infinity });
}
