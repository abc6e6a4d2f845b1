import type { TimelineSwitch } from './wal-position.js';

/**
 * The tail of a crashed primary is its WAL beyond the fork. If the tail has reached no other file, removing it leaves a
 * primary that has crashed exactly at the fork, and that can follow the new timeline without pg_rewind.
 */

/** docs/developers/tail.md gives the reason for each rule. */
export type TailRule =
  | 'version'
  | 'layout'
  | 'checksums'
  | 'full-page-writes'
  | 'commit-timestamps'
  | 'promotion'
  | 'checkpoint'
  | 'history'
  | 'archive'
  | 'damage'
  | 'length'
  | 'record'
  | 'page'
  | 'map-bits'
  | 'transaction-status'
  | 'file-number'
  | 'file-list'
  | 'snapshot';

export interface RemovableTail {
  readonly kind: 'removable';
  /** The member's timeline, and where the primary's history leaves it. */
  readonly fork: TimelineSwitch;
  /** The end of the tail's last complete record. */
  readonly end: bigint;
  /** The timeline of the primary that the data was compared with. */
  readonly primaryTimeline: number;
}

export type TailVerdict =
  /** The member has not crashed as a primary, or has no complete record beyond a fork. */
  | { readonly kind: 'none' }
  | RemovableTail
  /** The tail may have reached other files, so only pg_rewind or a base backup can undo it. */
  | { readonly kind: 'stays'; readonly rule: TailRule; readonly why: string };
