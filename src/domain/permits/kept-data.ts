import type { Restored } from '../backup/backup.js';
import { isRefresh } from '../backup/refresh.js';
import type { Operation } from '../operations/operation.js';
import { isHarmless, type LostCommits } from '../replication/recovery.js';
import { grant } from './grant.js';
import type { Permit } from './permit.js';

/** The rules for data that pgcm keeps for the administrator: after a restore, an upgrade or a recovery. */

export interface KeeperEvidence {
  readonly member: string;
  /** The member has set its data aside for this restore already. */
  readonly isKept: boolean;
  readonly isEmpty: boolean;
  /** From the control file. Undefined if that cannot be read. */
  readonly timeline: number | undefined;
}

/** Whether the data may be what `pgcm restore --undo` needs, so that a repair must set it aside. */
export function mustKeep(
  { keeper, before }: Restored,
  { member, isKept, isEmpty, timeline }: KeeperEvidence,
): boolean {
  return member === keeper && !isKept && !isEmpty && (timeline === undefined || timeline <= before);
}

const CONSENT = { restore: 'discard', upgrade: 'finish' } as const;

export type KeptAfter = keyof typeof CONSENT;

export type KeptPermit = Permit<'drop-kept', KeptAfter>;

export function mayDropKept(after: KeptAfter, operation: Operation): KeptPermit | undefined {
  if (after === 'restore' && isRefresh(operation) && operation.phase === 'discard' && !operation.isDryRun)
    return grant(
      'drop-kept',
      'given-up',
      'an administrator has refreshed the clone with --discard-data',
      after,
    );
  return operation.kind === after && operation.action === CONSENT[after] && !operation.isDryRun
    ? grant('drop-kept', 'given-up', `an administrator has run pgcm ${after} --${CONSENT[after]}`, after)
    : undefined;
}

/** Allows `pgcm rejoin` to discard the data of a host that a recovery has declared lost. */
export type RejoinPermit = Permit<'discard-lost'>;

/** @param found undefined if the commits were not counted */
export function mayDiscardLost(
  found: LostCommits | undefined,
  isConfirmed: boolean,
): RejoinPermit | undefined {
  if (found !== undefined && isHarmless(found))
    return grant('discard-lost', 'exists-elsewhere', 'it had no commit that the cluster lacks');
  return isConfirmed ? grant('discard-lost', 'given-up', 'an administrator has given it up') : undefined;
}
