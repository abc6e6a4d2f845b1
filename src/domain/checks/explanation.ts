import type { FindingKind } from './finding-kinds.js';

/** What `pgcm explain` and docs/reference/findings.md say about a kind of finding. */
export interface Explanation {
  readonly means: string;
  readonly risk: string;
  readonly cure: string;
  /** Pages or sections of the manual, relative to its folder. */
  readonly see?: readonly string[];
}

/** One section of the list of findings. */
export interface ExplainedGroup {
  readonly title: string;
  readonly intro?: string;
  readonly kinds: Readonly<Partial<Record<FindingKind, Explanation>>>;
  /** For a cluster manager: how it differs in the kinds that other groups explain. */
  readonly remarks?: Readonly<Partial<Record<FindingKind, string>>>;
}
