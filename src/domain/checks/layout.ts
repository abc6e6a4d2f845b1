/** The commands that depend on a member's disks. `copy-source` means a rebuild or a join of another member. */
export const layoutUses = ['rebuild', 'copy-source', 'restore', 'upgrade'] as const;

export type LayoutUse = (typeof layoutUses)[number];

/** Something about a member's disks or host that rules out a command. */
export interface LayoutLimit {
  readonly prevents: readonly (LayoutUse | 'unknown')[];
  /** Says what does not work, why, and what to do. */
  readonly text: string;
  /** Set if new data has not got the layout of the old data. */
  readonly isLoss?: boolean | undefined;
}

/** A report must stay small. */
export const MOST_LIMITS = 5;
