import { rowOf, type Severity } from './finding-kinds.js';
import { describeFinding, type Finding } from './finding.js';

export interface JudgedFinding extends Finding {
  readonly level: 'problem' | 'unknown' | 'note';
  readonly severity: Severity | 'none';
}

/** The health of a cluster. Everything that shows or reports it starts from here. */
export interface HealthVerdict {
  readonly findings: readonly JudgedFinding[];
  /** The findings of each level, as lines. */
  readonly wrong: readonly string[];
  readonly unknown: readonly string[];
  readonly notes: readonly string[];
}

export function levelOf({ kind, weight }: Finding): JudgedFinding['level'] {
  const { status = 'note' } = rowOf(kind);
  return weight === 'notice' ? 'note' : status === 'needed' ? 'problem' : status;
}

export function judge(all: readonly Finding[], isPlanned?: (found: Finding) => boolean): HealthVerdict {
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

export const isWell = ({ wrong, unknown }: HealthVerdict): boolean => wrong.length + unknown.length === 0;
