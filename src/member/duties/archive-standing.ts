import type { ArchiveStanding } from '../../domain/backup/archive.js';
import type { SharedState } from '../shared.js';

/** Returns undefined until the entitlement record has been read from etcd. */
export function archiveStanding(
  shared: SharedState,
  member: string,
  isUncompared: boolean,
): ArchiveStanding | undefined {
  if (shared.record === undefined) return undefined;
  const { timeline, primary, entitled, claim } = shared.trusted ?? {};
  return {
    timeline,
    isUncompared,
    managedSystem: shared.maintenance ? undefined : shared.seen?.system,
    isPrimary: primary === member,
    isEntitled: entitled?.has(member) === true,
    isClaiming: claim?.member === member && shared.isClaimed,
    hasOtherPrimary:
      primary !== undefined && primary !== member && shared.report(primary)?.primaryOf === timeline,
  };
}
