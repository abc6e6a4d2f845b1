import type { Commits, Wal } from './wal.js';

/** The model (docs/developers/model.md) numbers the cluster members: 0 is member A, 1 is member B, and so on. */
export type MemberId = number;
export const nobody = -1;

/**
 * A set of members, as a bit mask. If the set stands for synchronous_standby_names, it can also contain the bit
 * `barrier` (see below).
 */
export type Names = number;
/**
 * The barrier is a value of synchronous_standby_names that makes all commits wait. It asks for more standbys than can
 * ever connect: FIRST 1000 (names).
 *
 * If the safety rule `3-count` (rules.ts) is switched off, the model only adds a standby that never connects, as in
 * FIRST 2 (B, dummy). This barrier is weaker, because two connections from B can satisfy it.
 */
export const barrier: Names = 128;

/**
 * The entitlement record in etcd ("the record" below), which lists the members that may be promoted. The model omits
 * etcd's revision numbers; etcd.ts explains why.
 */
export interface EntitlementRecord {
  readonly primary: MemberId;
  readonly timeline: number;
  /** The member that is being promoted, or nobody. */
  readonly claimant: MemberId;
  readonly claimed: number;
  /** The members that may be promoted. */
  readonly entitled: Names;
  /** The highest timeline number ever reserved. */
  readonly highest: number;
}

/** A walsender of the primary. Its standby may be dead already. */
export interface Sender {
  /** The walsender's own copy of synchronous_standby_names. */
  readonly names: Names;
  /** The WAL flush position that the standby has reported. */
  readonly flushed: number;
  /** Whether the standby got further on an older timeline than the primary did. */
  readonly diverged: boolean;
}

/**
 * The state of a PostgreSQL server. `orphaned` means that the postmaster was killed, but a backend and the walsenders
 * are still running.
 */
export type Run = 'down' | 'standby' | 'primary' | 'stopping' | 'orphaned';

export interface Postgres {
  readonly run: Run;
  readonly wal: Wal;
  /** The current value of synchronous_standby_names. */
  readonly names: Names;
  /** Whether commits wait for standbys. The checkpointer updates this flag some time after `names` has changed. */
  readonly waits: boolean;
  /** Commits that are waiting for standbys. */
  readonly waiting: Commits;
  /** The walsender for each standby. */
  readonly senders: readonly (Sender | undefined)[];
  /** The previous walsender of each standby, if the standby reconnected before that walsender exited. */
  readonly oldSenders: readonly (Sender | undefined)[];
  /** The primary from which this standby streams. */
  readonly upstream: MemberId;
  /** The promotable standbys that were streaming when the postmaster was killed. Only properties.ts needs this. */
  readonly standbysAtCrash: Names;
}

/**
 * The replication manager in `pgcm supervise` on a primary. It changes the set of promotable standbys.
 * To add a standby, it goes through these stages:
 * - idle: No change is in progress.
 * - closing: The manager has set the barrier: synchronous_standby_names is FIRST 1000 (old names).
 * - altered: The setting is now FIRST 1000 (new names). The manager checks that a test commit has to wait.
 * - listed: Instead of these two stages, the first standby is simply put into the setting, without the barrier.
 * - proven: Commits wait. The manager waits until the new standby has flushed the WAL up to `position`.
 * - recorded: The record is written. The manager must still make synchronous_standby_names match the record.
 *
 * Two more stages occur only if a safety rule (rules.ts) is switched off:
 * - rollback (without rule 1): etcd did not answer a write, so the manager rereads the record
 * - unrecorded (without rule 4): synchronous_standby_names is changed, but the record is not written yet
 */
export interface Manager {
  readonly stage:
    | 'idle'
    | 'listed'
    | 'closing'
    | 'altered'
    | 'proven'
    | 'recorded'
    | 'rollback'
    | 'unrecorded';
  /** True if no other process has written the record since this manager read it. */
  readonly fresh: boolean;
  /** True if the manager has a connection to PostgreSQL that holds the advisory lock for synchronous_standby_names. */
  readonly session: boolean;
  /** The members that may be promoted once the current change is complete. This includes the primary. */
  readonly wanted: Names;
  /**
   * The primary's WAL position at the start of the stage `proven`. All later commits wait, so a standby
   * that has flushed up to here has every acknowledged commit.
   */
  readonly position: number;
}

/**
 * The progress of a promotion or a rewind on this member. In the stage `ready`, no promotion or rewind is in progress.
 * `fresh` and `session` mean the same as in Manager.
 */
export interface Agent {
  readonly stage: 'ready' | 'claimed' | 'promoted' | 'confirmed' | 'withdrawn' | 'rewinding';
  readonly fresh: boolean;
  readonly session: boolean;
  /** The timeline number that this member has reserved in etcd for its promotion. */
  readonly timeline: number;
  /** The primary from which pg_rewind copies. */
  readonly source: MemberId;
}

export interface Member {
  readonly postgres: Postgres;
  readonly manager: Manager;
  /** An old `pgcm supervise` that froze in the middle of a change and was replaced. It can continue at any time. */
  readonly frozen: Manager | undefined;
  readonly agent: Agent;
  /** True if the machine and its disk are permanently lost. */
  readonly lost: boolean;
}

export interface State {
  readonly record: EntitlementRecord;
  /**
   * A sorted list of the writes that etcd has not answered. Each one may still take effect later, but only as long as
   * no other write to the record has succeeded.
   */
  readonly late: readonly EntitlementRecord[];
  readonly members: readonly Member[];
  /** A backup of etcd, if there is one that can still be restored. */
  readonly backup: Backup | undefined;
  /** After a restore of etcd: the members that have seen a newer record than the restored one. */
  readonly distrust: Names;
  /** How many commits clients have made. */
  readonly issued: number;
  /** The commits that were acknowledged to clients. */
  readonly acknowledged: Commits;
}

export interface Backup {
  readonly record: EntitlementRecord;
  /**
   * The members that have seen a newer record than the one in this backup. Outside etcd, they keep the version
   * number of the newer record. So they will notice if this backup is restored.
   */
  readonly newer: Names;
}

export const idle: Manager = { stage: 'idle', fresh: false, session: false, wanted: 0, position: 0 };
export const ready: Agent = { stage: 'ready', fresh: false, session: false, timeline: 0, source: nobody };

export function bit(member: MemberId): Names {
  return 1 << member;
}

export function has(names: Names, member: MemberId): boolean {
  return (names & (1 << member)) !== 0;
}

export function nameOf(member: MemberId): string {
  return 'ABCD'.charAt(member);
}

const texts = Array.from({ length: 2 * barrier }, (_, names) => textOf(names));

/** Formats a set of members, for example as {A, B}, which stands for synchronous_standby_names = FIRST 2 (A, B). */
export function namesText(names: Names): string {
  return texts[names] ?? textOf(names);
}

function textOf(names: Names): string {
  const members = [0, 1, 2, 3].filter((member) => has(names, member)).map(nameOf);
  return `{${[...members, ...((names & barrier) === 0 ? [] : ['barrier'])].join(', ')}}`;
}

export function memberOf(state: State, member: MemberId): Member {
  const found = state.members[member];
  if (found === undefined) throw new RangeError(`the model has no member with the number ${member}`);
  return found;
}

export function withMember(state: State, member: MemberId, change: Partial<Member>): State {
  const members = state.members.slice();
  members[member] = { ...memberOf(state, member), ...change };
  return { ...state, members };
}

export function withPostgres(state: State, member: MemberId, change: Partial<Postgres>): State {
  return withMember(state, member, { postgres: { ...memberOf(state, member).postgres, ...change } });
}
