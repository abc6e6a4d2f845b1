import type { Entitlement } from '../replication/entitlement.js';
import { grant } from './grant.js';
import type { Permit } from './permit.js';

/** Allows a rewind of a member's data, and its replacement by complete new data. */
export type ReplacePermit = Permit<'replace-data'>;

export interface ReplaceEvidence {
  readonly member: string;
  /** The member whose data it gets. */
  readonly source: string;
  /** Undefined unless the member trusts it. */
  readonly record: Entitlement | undefined;
  /** An administrator has run `pgcm rebuild` for this member. */
  readonly isOrdered: boolean;
}

/** @returns the permit, or why there is none */
export function mayReplaceData({
  member,
  source,
  record,
  isOrdered,
}: ReplaceEvidence): ReplacePermit | string {
  if (source === member || record?.primary !== source)
    return `the record in etcd does not confirm ${source} as its primary`;
  if (record.entitled.has(member) || record.claim?.member === member)
    return 'the record in etcd still allows its promotion';
  return isOrdered
    ? grant('replace-data', 'given-up', 'an administrator has ordered a rebuild')
    : grant(
        'replace-data',
        'exists-elsewhere',
        `${source} is the confirmed primary of timeline ${record.timeline}`,
      );
}
