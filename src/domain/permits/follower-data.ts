import { grant } from './grant.js';
import type { Permit } from './permit.js';

export type FollowerPermit = Permit<'replace-follower-data'>;

export interface FollowerEvidence {
  /** Whether the follower has a whole copy of a backup. */
  readonly isComplete: boolean;
  readonly isGivenUp?: boolean;
  /** An administrator who has paused the replay needs the data as it is. */
  readonly isPaused?: boolean;
  /** What has taken the follower's last WAL out of the source's history. */
  readonly droppedBy?: 'failover' | 'restore';
  /** Whether the archive still has that WAL. */
  readonly isArchived?: boolean;
}

/** After a restore of the source, the follower may be where the administrator looks for what that has taken back. */
export function mayReplaceFollowerData({
  isComplete,
  isGivenUp,
  isPaused,
  droppedBy,
  isArchived,
}: FollowerEvidence): FollowerPermit | undefined {
  const act = 'replace-follower-data';
  if (isGivenUp === true) return grant(act, 'given-up', 'an administrator has given up the data');
  if (!isComplete) return grant(act, 'exists-elsewhere', 'the copy of the backup is not complete');
  if (droppedBy === 'failover' && isArchived === true && isPaused !== true)
    return grant(
      act,
      'exists-elsewhere',
      'a failover of the source has left out WAL, which stays in the archive',
    );
  return undefined;
}
