import { grant } from './grant.js';
import type { ReplacePermit } from './member-data.js';
import type { Permit } from './permit.js';

/** Allows deleting or overwriting a member's data before its successor is complete. */
export type EarlyPermit = Permit<'drop-early'>;

export type EarlyEvidence =
  /** `pgcm rebuild --discard-data`. Unless all data of the primary was read, the member may have the only good page. */
  | { readonly kind: 'discarded'; readonly isPrimaryRead: boolean }
  /** The work that has marked the data as unusable, if any. */
  | { readonly kind: 'marked'; readonly unfinished: string | undefined }
  /** The data ends at `end`, and has no commit that the primary lacks. */
  | { readonly kind: 'behind'; readonly end: bigint; readonly backupEnd: bigint };

/** A refused rewind is not among these: it leaves the data intact, perhaps with commits that no other member has. */
const SPOILING: readonly (string | undefined)[] = ['create', 'rewind', 'copy'];

export function mayDropEarly({ ground }: ReplacePermit, evidence: EarlyEvidence): EarlyPermit | undefined {
  switch (evidence.kind) {
    case 'discarded':
      return evidence.isPrimaryRead
        ? grant(
            'drop-early',
            'given-up',
            "an administrator has given it up, and the primary's data can be read",
          )
        : undefined;
    case 'marked':
      return SPOILING.includes(evidence.unfinished)
        ? grant('drop-early', ground, 'unfinished work had left it unusable')
        : undefined;
    case 'behind':
      return evidence.backupEnd > evidence.end
        ? grant('drop-early', 'exists-elsewhere', 'the newest backup has all its commits')
        : undefined;
  }
}

/** Allows putting the data of a new cluster into the data directory. */
export type CreatePermit = Permit<'create-data'>;

export function mayCreateData(isEmpty: boolean, unfinished: string | undefined): CreatePermit | undefined {
  return isEmpty || unfinished === 'create'
    ? grant('create-data', 'never-acknowledged', 'the data directory has nothing that a client has written')
    : undefined;
}
