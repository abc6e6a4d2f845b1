import type { Problem } from '../problems/problem.js';
import type { Cause, PlacedFinding } from './causes.js';
import { levelOf, rowOf, type LEVELS, type Severity } from './finding-kinds.js';
import { describeFinding, type Finding } from './finding.js';

export interface JudgedFinding extends PlacedFinding {
  readonly level: 'problem' | 'unknown' | 'note';
  readonly severity: Severity | 'none';
}

export type VerdictLevel = (typeof LEVELS)[number];

/** What a finding or a cause means for the verdict. */
export type CauseStanding = Exclude<VerdictLevel, 'well'> | 'note';

export type VerdictAnswer = Problem & { readonly level: VerdictLevel };

/** `index` is the finding's place in the list that was judged. */
export interface VerdictCause extends Cause<
  JudgedFinding & { readonly standing: CauseStanding; readonly index: number }
> {
  readonly standing: CauseStanding;
}

/** The health of a cluster, from `clusterVerdict`. */
export interface ClusterVerdict extends Record<'writes' | 'data' | 'failover', VerdictAnswer> {
  readonly level: VerdictLevel;
  readonly headline: Problem;
  /** What the headline names: the worst cause, or the work that explains all causes. Undefined if all is well. */
  readonly cause: Problem | undefined;
  /** The members that may be promoted, if that is known. */
  readonly successors: Problem | undefined;
  /** The worst comes first, and the notes last. */
  readonly causes: readonly VerdictCause[];
  readonly members: ReadonlyMap<string, VerdictLevel>;
}

export const labelledAnswers = (verdict: ClusterVerdict): readonly (readonly [string, VerdictAnswer])[] =>
  Object.entries({ Writes: verdict.writes, Data: verdict.data, Failover: verdict.failover });

/** The findings, each with its level and severity. */
export interface HealthVerdict {
  readonly findings: readonly JudgedFinding[];
  /** The findings of each level, as lines. */
  readonly wrong: readonly string[];
  readonly unknown: readonly string[];
  readonly notes: readonly string[];
}

export function judge(all: readonly PlacedFinding[], isPlanned?: (found: Finding) => boolean): HealthVerdict {
  const findings = all.map((one): JudgedFinding => {
    const [level, { status, alert }] = [levelOf(one), rowOf(one.kind)];
    const isHarmless = (level === 'note' && status !== 'note') || isPlanned?.(one) === true;
    return { ...one, level, severity: typeof alert === 'string' && !isHarmless ? alert : 'none' };
  });
  return {
    findings,
    wrong: findings.filter(({ level }) => level === 'problem').map(describeFinding),
    unknown: findings.filter(({ level }) => level === 'unknown').map(({ text }) => text),
    notes: findings.filter(({ level }) => level === 'note').map(describeFinding),
  };
}

export const isDueToPlannedWork = ({ kind, level, severity }: JudgedFinding): boolean =>
  level !== 'note' && severity === 'none' && rowOf(kind).planned === true;

export const isRunningJob = ({ kind, isRunning = false }: Finding): boolean =>
  isRunning || kind === 'turn' || kind === 'ca-change' || kind === 'moving';

export const isOfReaders = ({ kind, values }: Finding): boolean =>
  kind === 'clients-wait' && values['endpoint'] === 'read-only';

export function byUrgency<F extends JudgedFinding>(findings: readonly F[]): readonly F[] {
  const rankOf = (one: JudgedFinding): number => {
    const { kind, code, level, severity } = one;
    if (level === 'note') return 4;
    if (kind === 'moving' || rowOf(kind).harms === 'writes') return 0;
    if (code === 'check-outdated') return 3;
    return severity === 'critical' && !isOfReaders(one) ? 1 : 2;
  };
  return [...findings].sort((a, b) => rankOf(a) - rankOf(b));
}
