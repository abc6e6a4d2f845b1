import { decide, decisions, type Decision, type View } from '../../src/member/decide/decide.js';
import { explore, type Exploration, type Step } from './explorer.js';

/**
 * The model of a primary that restarts in place (docs/developers/model.md), with one standby and one commit. The standby
 * may lose its stream, or take the primary for lost, at any step. A crash may also roll the primary's disk back.
 */
export const inPlaceRules = {
  own: 'only a shutdown that pgcm has noted since the last boot lets PostgreSQL start as the primary',
  drop: 'a standby that lacks the last WAL leaves the record first',
  fence: 'that write removes an expired claim, so that its promotion fails',
  barrier: 'commits wait after the start, until the replication manager has read the record',
} as const;

export type InPlaceRule = keyof typeof inPlaceRules;

export interface InPlace {
  readonly run: 'primary' | 'stopped' | 'standby';
  /** The note has `stopped`. Only the memory of pgcm has `fenced`. */
  readonly stage: 'none' | 'stopped' | 'fenced';
  readonly hasRestarted: boolean;
  readonly commitsWait: 'for the standby' | 'for nobody' | 'for ever';
  /** A commit that has waited in vain is visible after a restart. */
  readonly commit: 'none' | 'written' | 'seen';
  readonly primaryHasIt: boolean;
  readonly standbyHasIt: boolean;
  readonly record: 'both' | 'alone' | 'claimed' | 'expired' | 'replaced';
  readonly hasUnloggedRows: boolean;
  readonly hasCrashed: boolean;
}

type Change = readonly [when: boolean, what: string, change: Partial<InPlace>, kind?: 'may'];

const stopped: View = {
  ...{ maintenance: false, record: 'good', local: 'stopped', isConfirmed: false, isCutOff: false },
  ...{ primary: 'lost', stream: 'fits', isPromotable: false, needsRestart: false },
  ...{ isClaimed: false, isRequested: false },
};

function changes(
  state: InPlace,
  has: (rule: InPlaceRule) => boolean,
  table: readonly Decision[],
): readonly Change[] {
  const { run, stage, hasRestarted, commitsWait, commit, primaryHasIt, standbyHasIt, record } = state;
  const [runs, isStopped] = [run === 'primary', run === 'stopped'];
  const isOwn = record === 'both' || record === 'alone';
  const hasClaim = record === 'claimed' || record === 'expired';
  const mayResume = (stage !== 'none' || !has('own')) && record !== 'replaced';
  const { action } = decide({ ...stopped, mayResume, isClaimed: record === 'claimed' }, table);
  const lacks = has('drop') && primaryHasIt && !standbyHasIt;
  const fenced = hasClaim && !has('fence') ? record : lacks || record === 'alone' ? 'alone' : 'both';
  const isAnswered = commitsWait === 'for nobody' || (commitsWait === 'for the standby' && standbyHasIt);
  const visible = primaryHasIt ? 'seen' : commit;
  const crash = { run: 'stopped', stage: 'none', hasCrashed: true } as const;
  return [
    [runs && commit === 'none', 'a client commits', { commit: 'written', primaryHasIt: true }, 'may'],
    [runs && primaryHasIt && isOwn, 'the standby receives the commit', { standbyHasIt: true }, 'may'],
    [runs && primaryHasIt && isAnswered, 'the commit is acknowledged', { commit: 'seen' }, 'may'],
    [runs && !hasRestarted, 'pgcm shuts the primary down', { run: 'stopped', stage: 'stopped', hasRestarted: true }, 'may'],
    [isStopped && stage !== 'fenced' && action === 'resume', 'pgcm writes the record', { stage: 'fenced', record: fenced }],
    [isStopped && stage === 'fenced', 'PostgreSQL starts as the primary', { run: 'primary', stage: 'none', commit: visible, commitsWait: has('barrier') ? 'for ever' : 'for nobody' }],
    [isStopped && stage !== 'fenced' && action === 'start', 'PostgreSQL starts as a standby', { run: 'standby', stage: 'none', hasUnloggedRows: false }],
    [runs && isOwn, 'the replication manager lets commits go on', { commitsWait: record === 'both' ? 'for the standby' : 'for nobody' }],
    [record === 'both', 'the standby claims a promotion', { record: 'claimed' }, run === 'standby' ? undefined : 'may'],
    [record === 'claimed', 'the claim expires', { record: 'expired' }, 'may'],
    [hasClaim, 'the standby is confirmed', { record: 'replaced' }],
    [stage === 'fenced', 'pgcm restarts', { stage: 'stopped' }, 'may'],
    [true, 'the host crashes', crash, 'may'],
    [record === 'both', 'the host returns to a snapshot', { ...crash, primaryHasIt: false }, 'may'],
  ] as readonly Change[]; // oxfmt-ignore
}

function broken(state: InPlace): string | undefined {
  const { run, commit, primaryHasIt, standbyHasIt, record, hasUnloggedRows, hasCrashed } = state;
  if (commit === 'seen' && record !== 'alone' && !standbyHasIt)
    return 'an entitled standby lacks a commit that a client has seen';
  if (run === 'primary' && standbyHasIt && !primaryHasIt) return 'one timeline has two histories';
  const isUndisturbed = !hasCrashed && record !== 'replaced';
  return isUndisturbed && !hasUnloggedRows ? 'unlogged tables are emptied without a fault' : undefined;
}

export function exploreInPlace(
  without?: InPlaceRule,
  table: readonly Decision[] = decisions,
): Exploration<InPlace> {
  const initial: InPlace = {
    ...{ run: 'primary', stage: 'none', hasRestarted: false, commitsWait: 'for the standby' },
    ...{ commit: 'none', primaryHasIt: false, standbyHasIt: false, record: 'both' },
    ...{ hasUnloggedRows: true, hasCrashed: false },
  };
  const steps = (state: InPlace): readonly Step<InPlace>[] =>
    changes(state, (rule) => rule !== without, table)
      .filter(([when]) => when)
      .map(([, what, change, kind]) => ({ what, next: { ...state, ...change }, reliable: kind !== 'may' }));
  const liveness = {
    shouldRecover: () => true,
    // A standby that is the only entitled member is promoted as after any crash, which the main model covers.
    goal: ({ run, commitsWait, record }: InPlace) =>
      record === 'replaced' ||
      (run === 'primary' && commitsWait !== 'for ever') ||
      (run === 'standby' && record === 'alone'),
    recovery: (state: InPlace) => steps(state).filter(({ reliable }) => reliable),
  };
  const model = { initial: [initial], steps, key: (state: InPlace) => JSON.stringify(state) };
  return explore(model, { broken, liveness }, { states: 100_000, depth: Infinity });
}
