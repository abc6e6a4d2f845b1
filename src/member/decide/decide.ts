import type { Order } from '../../domain/operations/operation.js';
import { IDLE_PRIMARY, IDLE_STANDBY } from '../../domain/cluster/doing.js';

/** What a member knows about the cluster when it decides what to do next. */
export interface View {
  /** An administrator has run `pgcm maintenance on`. */
  readonly maintenance: boolean;
  /**
   * The state of the entitlement record ("the record") in etcd. The record names the primary. It also lists the members
   * that may be promoted.
   * - `unreadable`: etcd does not answer.
   * - `missing`: this member has never seen a record.
   * - `untrusted`: the record is lost, is damaged, belongs to another cluster, or is older than one that this member
   *   has seen. In the last case, etcd was probably restored from a backup.
   */
  readonly record: 'good' | 'unreadable' | 'missing' | 'untrusted';
  /**
   * The state of the local PostgreSQL.
   * - `empty`: there is no data yet.
   * - `vanished`: there was data, and now the directory is empty.
   * - `foreign`: the data belongs to another cluster.
   * - `unfinished`: a copy or a rewind was interrupted.
   * - `remains`: the postmaster is gone, but other processes still use the data.
   * - `starting`: PostgreSQL accepts no connections yet.
   * - `stopping`: somebody else shuts PostgreSQL down.
   */
  readonly local:
    | 'empty'
    | 'vanished'
    | 'foreign'
    | 'unfinished'
    | 'remains'
    | 'stopped'
    | 'starting'
    | 'stopping'
    | 'standby'
    | 'primary';
  /** The role of a server whose smart shutdown waits for clients. For `hang-timeout`, a primary is not yet `stopping`. */
  readonly draining?: 'primary' | 'standby';
  /** The postmaster has not answered a new connection for `hang-timeout`. */
  readonly isFrozen?: boolean;
  /** The record names this member as the primary, and PostgreSQL here is on the timeline in the record. */
  readonly isConfirmed: boolean;
  /**
   * True if this primary cannot rule out that another member has been promoted. This requires both of these conditions:
   * - etcd has been unreachable for `isolation-timeout`.
   * - At least one promotable standby is not streaming from this primary.
   */
  readonly isCutOff: boolean;
  /**
   * The state of the primary as this member sees it. `works` means that the primary accepts writes, and is on the
   * timeline that the record names. One that has returned while another member replaces it is `unknown`.
   */
  readonly primary: 'works' | 'lost' | 'unknown';
  /**
   * The replication state of a standby. `differs`: it has WAL that the primary never had. `elsewhere`: it is configured
   * to stream from a member that is not the primary. `stuck`: its replay stands at damage, or at half a record
   * of the old primary. `fits`: none of these.
   */
  readonly stream: 'fits' | 'elsewhere' | 'differs' | 'stuck';
  /**
   * True if all of these conditions hold:
   * - The record lists this standby as promotable.
   * - The standby has reached the WAL position that was stored in the record when the standby was added.
   * - pgcm itself started this PostgreSQL. This matters because pgcm sets synchronous_standby_names to a value that no
   *   standby matches. After a promotion, this setting blocks commits until the record confirms the new primary.
   * - The standby accepts connections, or has replayed all WAL that it has.
   * - `mayLackWal` is not set.
   */
  readonly isPromotable: boolean;
  /** This member has restarted, so its disk may have lost WAL, and another member may have more. */
  readonly mayLackWal?: boolean;
  /** A member that cannot take over has that WAL, and this member does not follow it yet. */
  readonly hasNewDonor?: boolean;
  /** This member has commits that the primary lacks, and clients may have been told that they are safe. */
  readonly keepsCommits?: boolean;
  /** After a promotion by hand or a restore of etcd, this member's timelines may have the primary's numbers, but other WAL. */
  readonly isUncompared?: boolean;
  /**
   * This standby is replaying a large backlog of WAL. Its promotion would end no sooner, and its claim would keep out
   * a member that is ready earlier.
   */
  readonly hasBacklog?: boolean;
  /** This standby runs with settings that prevent its promotion, and pgcm would start it with better ones. */
  readonly needsRestart: boolean;
  /** A member has claimed (reserved) the next timeline for its promotion, and the promotion may still succeed. */
  readonly isClaimed: boolean;
  /** That promotion replaces a lost primary, from which this standby is still set to stream. */
  readonly followsReplaced?: boolean;
  /** A switchover to this member was requested, and the request is still valid. */
  readonly isRequested: boolean;
  /** A switchover away from this primary is under way, and its target waits for the shutdown. */
  readonly isHandingOver?: boolean;
  /** This primary runs but cannot serve, and an entitled standby could. See serving-check.ts. */
  readonly cannotServe?: boolean;
  /** A switchover was requested a moment ago, and its target may still take over. */
  readonly isReserved?: boolean;
  /** An administrator has run `pgcm maintenance on MEMBER` for this member. */
  readonly isLeftAlone?: boolean;
  /** An operation wants PostgreSQL to be stopped, and to stay so. */
  readonly isHalted?: boolean;
  /**
   * This member's part in a major upgrade.
   * - `converting`: the new data is being built, and the upgrade can still be committed.
   * - `ended`: the data may not be the one that the record names.
   * - `reserve`: the member keeps the old version.
   */
  readonly upgrade?: 'converting' | 'ended' | 'reserve' | undefined;
  /** This member sorts text otherwise than the last primary, and no administrator has accepted that. */
  readonly sortsOtherwise?: boolean;
  /** pgcm has shut this primary down for a restart since the last boot, and no other member has replaced it. */
  readonly mayResume?: boolean;
  /** What an operation wants from this member. */
  readonly order?: Order['kind'] | undefined;
}

/**
 * - `wait`: change nothing.
 * - `start`: start PostgreSQL as a standby.
 * - `resume`: start PostgreSQL as the primary, on its timeline.
 * - `stop`: stop PostgreSQL immediately. A later `start` action brings PostgreSQL back as a standby.
 * - `restart`: shut PostgreSQL down cleanly, and start it as a standby.
 * - `hand-over`: shut this primary down cleanly. If that takes too long, stop it immediately.
 * - `copy`: copy the data of the primary.
 * - `repair`: remove this member from the record, stop PostgreSQL, and run pg_rewind. If pg_rewind fails, copy the data
 *   of the primary.
 * - `rebuild`: remove this member from the record, stop PostgreSQL, and copy the data of the primary.
 * - `settle`: after a major upgrade, put the data in place that the record names, or set the data aside for a copy.
 * - `follow`: stream from the primary that the record names, or from a donor while that primary is lost.
 * - `detach`: stream from nobody. A later `follow` action ends that.
 * - `promote`: claim the next timeline in the record, promote PostgreSQL, and confirm the promotion in the record.
 */
export type Action =
  | 'wait'
  | 'start'
  | 'resume'
  | 'stop'
  | 'restart'
  | 'hand-over'
  | 'copy'
  | 'repair'
  | 'rebuild'
  | 'settle'
  | 'follow'
  | 'detach'
  | 'promote';

export interface Decision {
  /** The name of this row of the table `decisions`. */
  readonly name: string;
  /** The row applies if the `View` matches all these fields. If a field is a list, one of its values must match. */
  readonly when: { readonly [K in keyof View]?: View[K] | readonly View[K][] };
  readonly action: Action;
  readonly why: string;
}

/** pgcm takes the action of the first matching row. docs/developers/architecture.md shows this table, and test/model checks it. */
export const decisions = [
  {
    name: 'left-alone',
    when: { isLeftAlone: true },
    action: 'wait',
    why: 'this member is in maintenance. To end this, run: pgcm maintenance off MEMBER',
  },
  {
    name: 'maintenance',
    when: { maintenance: true },
    action: 'wait',
    why: 'an administrator has stopped all automatic actions. To end this, run: pgcm maintenance off',
  },
  { name: 'upgrading', when: { upgrade: 'converting' }, action: 'wait', why: 'the data is being upgraded' },
  {
    name: 'reserve',
    when: { upgrade: 'reserve' },
    action: 'wait',
    why: 'this member keeps the old version. To upgrade it, run: pgcm upgrade --finish',
  },
  {
    name: 'upgrade-ended',
    when: { upgrade: 'ended', record: 'good' },
    action: 'settle',
    why: 'the record says which version of PostgreSQL the cluster runs',
  },
  {
    name: 'upgrade-unknown',
    when: { upgrade: 'ended' },
    action: 'wait',
    why: 'only etcd can say whether the upgrade was committed',
  },
  {
    name: 'halting',
    when: { isHalted: true, local: ['remains', 'starting', 'stopping', 'standby', 'primary'] },
    action: 'restart',
    why: 'an administrator has ordered a restore of the cluster',
  },
  {
    name: 'halted',
    when: { isHalted: true },
    action: 'wait',
    why: 'PostgreSQL stays stopped for a restore of the cluster',
  },
  {
    name: 'vanished',
    when: { local: 'vanished' },
    action: 'wait',
    why: 'this member had data, and its data directory is empty now. Perhaps a disk is not mounted',
  },
  {
    name: 'foreign',
    when: { local: 'foreign' },
    action: 'wait',
    why: 'the data directory contains the data of another cluster. pgcm never changes such data',
  },
  {
    name: 'remains',
    when: { local: 'remains' },
    action: 'stop',
    why: 'the postmaster is gone, but other processes of PostgreSQL still use the data',
  },
  {
    name: 'cut-off',
    when: { local: 'primary', record: 'unreadable', isCutOff: true },
    action: 'stop',
    why: 'etcd does not answer, and another member may already be the primary. If so, the data here is outdated. pgcm has waited for isolation-timeout',
  },
  {
    name: 'no-cluster',
    when: { record: 'missing' },
    action: 'wait',
    why: 'this member does not belong to a cluster yet. To create a cluster: pgcm create',
  },
  {
    name: 'ordered-repair',
    when: { order: 'rebuild', record: 'good', primary: 'works', local: ['stopped', 'empty', 'unfinished'] },
    action: 'rebuild',
    why: 'an administrator has ordered a new base backup',
  },
  {
    name: 'resume-later',
    when: { local: 'stopped', mayResume: true, isClaimed: true },
    action: 'wait',
    why: 'a member is being promoted. If that fails, this primary restarts in place',
  },
  {
    name: 'resume',
    when: { local: 'stopped', mayResume: true },
    action: 'resume',
    why: 'this primary restarts in place, which keeps its unlogged tables and slots',
  },
  {
    name: 'stopped',
    when: { local: 'stopped' },
    action: 'start',
    why: 'PostgreSQL is stopped. It is safe to start it as a standby',
  },
  {
    name: 'no-etcd',
    when: { record: 'unreadable' },
    action: 'wait',
    why: 'etcd does not answer. PostgreSQL continues as before',
  },
  {
    name: 'untrusted',
    when: { record: 'untrusted' },
    action: 'wait',
    why: 'the record in etcd is lost, is outdated, cannot be read by this build, or belongs to another cluster',
  },
  {
    name: 'frozen',
    when: { isFrozen: true, local: ['starting', 'stopping', 'standby', 'primary'] },
    action: 'stop',
    why: 'the postmaster has not answered new connections within hang-timeout, so nobody can log in',
  },
  {
    name: 'draining-primary',
    when: { local: 'stopping', draining: 'primary' },
    action: 'restart',
    why: 'a smart shutdown has refused all logins for hang-timeout, so pgcm terminates the sessions that it waits for',
  },
  {
    name: 'draining-standby',
    when: { local: 'stopping', draining: 'standby', primary: 'lost' },
    action: 'restart',
    why: 'the primary is lost, and this standby cannot be promoted while its smart shutdown waits for clients',
  },
  {
    name: 'requested-away',
    when: { local: 'primary', isConfirmed: true, isHandingOver: true },
    action: 'hand-over',
    why: 'an administrator has requested a switchover to another member',
  },
  {
    name: 'ordered-restart-alone',
    when: { local: 'primary', isConfirmed: true, order: 'restart-primary', isClaimed: false },
    action: 'restart',
    why: 'an administrator has ordered a restart in place',
  },
  {
    // PostgreSQL keeps running until a successor is confirmed. With a faulty disk, it might not start again.
    name: 'giving-up',
    when: { local: 'primary', isConfirmed: true, cannotServe: true },
    action: 'wait',
    why: 'this primary cannot serve. It reports itself as lost, so that a standby is promoted',
  },
  {
    name: 'primary',
    when: { local: 'primary', isConfirmed: true },
    action: 'wait',
    why: IDLE_PRIMARY,
  },
  {
    name: 'unconfirmed',
    when: { local: 'primary' },
    action: 'stop',
    why: 'PostgreSQL accepts writes, but the record does not confirm this member as the primary. Stopping is safe',
  },
  {
    name: 'ordered-discard',
    when: { keepsCommits: true, order: 'rebuild', primary: 'works' },
    action: 'rebuild',
    why: 'an administrator has ordered a new base backup',
  },
  {
    name: 'kept-commits',
    when: { keepsCommits: true, primary: 'works' },
    action: 'wait',
    why: 'this member may have commits that the primary lacks',
  },
  {
    name: 'no-data',
    when: { local: ['empty', 'unfinished'], primary: 'works' },
    action: 'copy',
    why: 'this member has no usable data',
  },
  {
    name: 'no-source',
    when: { local: ['empty', 'unfinished'] },
    action: 'wait',
    why: 'this member has no usable data, and there is no primary for a base backup',
  },
  {
    name: 'uncompared',
    when: { isUncompared: true, primary: 'works', local: ['starting', 'standby'] },
    action: 'restart',
    why: 'the history of this data may not be that of the primary, so pgcm compares both before this member follows',
  },
  {
    name: 'differs',
    when: { primary: 'works', stream: 'differs' },
    action: 'repair',
    why: 'this standby has WAL that the primary never had, or needs WAL that is gone',
  },
  {
    name: 'elsewhere',
    when: { primary: 'works', stream: 'elsewhere' },
    action: 'follow',
    why: 'another member is the primary now',
  },
  {
    name: 'stuck',
    when: { primary: 'works', stream: 'stuck' },
    action: 'restart',
    why: 'WAL that this standby has received is damaged or incomplete. After a restart, it gets that WAL again',
  },
  {
    name: 'replaced',
    when: { followsReplaced: true, local: ['starting', 'standby'] },
    action: 'detach',
    why: 'the primary is being replaced. If it returned, its WAL would make this standby diverge from the next primary',
  },
  {
    name: 'outdated',
    when: { local: 'standby', needsRestart: true },
    action: 'restart',
    why: 'this standby cannot be promoted until pgcm has restarted it',
  },
  { name: 'claimed', when: { isClaimed: true }, action: 'wait', why: 'a member is being promoted' },
  {
    name: 'requested',
    when: { isPromotable: true, isRequested: true },
    action: 'promote',
    why: 'an administrator has requested a switchover to this member',
  },
  {
    name: 'reserved',
    when: { isReserved: true },
    action: 'wait',
    why: 'the target of a switchover, or a primary that restarts, gets the first chance to become the primary',
  },
  {
    name: 'backlog',
    when: { isPromotable: true, primary: 'lost', hasBacklog: true },
    action: 'wait',
    why: 'the primary is lost. This member is promoted when it has replayed its WAL',
  },
  {
    name: 'lost',
    when: { isPromotable: true, primary: 'lost' },
    action: 'promote',
    why: 'the primary is lost',
  },
  {
    name: 'fetch',
    when: { primary: 'lost', hasNewDonor: true },
    action: 'follow',
    why: 'the primary is lost, and another member has more WAL',
  },
  {
    name: 'restarted',
    when: { primary: 'lost', mayLackWal: true },
    action: 'wait',
    why: 'the primary is lost, but this member has restarted, and may have lost WAL',
  },
  {
    name: 'ordered-restart',
    when: { order: 'restart', primary: 'works' },
    action: 'restart',
    why: 'an administrator has ordered a restart',
  },
  {
    name: 'ordered-rebuild',
    when: { order: 'rebuild', primary: 'works' },
    action: 'rebuild',
    why: 'an administrator has ordered a new base backup',
  },
  {
    name: 'starting',
    when: { local: 'starting' },
    action: 'wait',
    why: 'PostgreSQL is replaying WAL and does not accept connections yet',
  },
  {
    name: 'stopping',
    when: { local: 'stopping' },
    action: 'wait',
    why: 'PostgreSQL is shutting down. pgcm starts it again afterwards',
  },
  {
    name: 'sort-order',
    when: { primary: 'lost', sortsOtherwise: true },
    action: 'wait',
    why: 'the primary is lost, but this member sorts text differently. To accept that, run: pgcm member set MEMBER sort-order=any',
  },
  {
    name: 'incomplete',
    when: { primary: 'lost' },
    action: 'wait',
    why: 'the primary is lost, but this member may lack acknowledged commits, so it is not promoted',
  },
  { name: 'standby', when: {}, action: 'wait', why: IDLE_STANDBY },
] as const satisfies readonly Decision[];

export type DecisionName = (typeof decisions)[number]['name'];

/**
 * Returns the first row of `table` that matches `view`. The tests in test/model pass a table with one row removed, to
 * show which failure that row prevents.
 */
export function decide(view: View, table: readonly Decision[] = decisions): Decision {
  const decision = table.find(({ when }) => applies(when, view));
  if (decision === undefined) throw new RangeError('the last row must apply to every view');
  return decision;
}

function applies(when: Decision['when'], view: View): boolean {
  return (Object.keys(when) as (keyof View)[]).every((name) => {
    const wanted: unknown = when[name];
    return Array.isArray(wanted) ? wanted.includes(view[name]) : wanted === view[name];
  });
}
