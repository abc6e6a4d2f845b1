import { sentInDoubt, written } from './etcd.js';
import { walsendersOf } from './postgres.js';
import type { Walsender } from './synchronous.js';
import { count, none, releasedUpTo } from './synchronous.js';
import type { EntitlementRecord, Manager, Member, MemberId, Names, Sender, State } from './state.js';
import {
  barrier,
  bit,
  has,
  idle,
  memberOf,
  nameOf,
  namesText,
  nobody,
  withMember,
  withPostgres,
} from './state.js';
import { timelineOf } from './wal.js';
import type { ModelStep, World } from './world.js';
import { reliable, possible } from './world.js';

/**
 * Returns synchronous_standby_names for the primary `id`. `entitled` lists the members that may be promoted. Strict
 * mode allows no commit without a synchronous standby. In that mode, an empty list of standbys is replaced by the
 * *barrier*: a value that makes all commits wait.
 */
export function namesFor({ bounds }: World, id: MemberId, entitled: Names): Names {
  const standbys = entitled & ~bit(id);
  return standbys === 0 && bounds.strict ? barrier : standbys;
}

/** Models `pgcm supervise` on one member: either the current process, or an old process that was frozen. */
export class Supervise {
  readonly world: World;
  readonly state: State;
  readonly id: MemberId;
  readonly manager: Manager;
  readonly slot: 'manager' | 'frozen';

  constructor(world: World, state: State, id: MemberId, manager: Manager, slot: 'manager' | 'frozen') {
    this.world = world;
    this.state = state;
    this.id = id;
    this.manager = manager;
    this.slot = slot;
  }

  /**
   * Starts to add a synchronous standby. Rule 3 (see rules.ts): all commits must wait before etcd lists the standby as
   * promotable. So this method always sets the barrier in synchronous_standby_names.
   */
  grow(wanted: Names): readonly ModelStep[] {
    const standbys = wanted & ~bit(this.id);
    if (count(standbys) > this.world.bounds.standbys) return [];
    // With several synchronous standbys, set only the barrier here. close() adds the new standby later. Doing both at
    // once is unsafe, because walsenders reload the setting at different times. Suppose that standby D is added to
    // FIRST 2 (B, C). D's walsender reloads first, so D now counts as synchronous. B's walsender has no barrier yet,
    // and could release a commit that only B and D have. C may still be promoted, so that commit could be lost.
    const closes = this.seesCopies() && !this.isClosed();
    const names = (closes ? this.member.postgres.names : standbys) | barrier;
    const stage = closes ? 'closing' : 'altered';
    const next = withPostgres(this.become(this.state, { stage, wanted }), this.id, { names });
    return [
      reliable(this.says(`reads the record and sets synchronous_standby_names = ${namesText(names)}`), next),
    ];
  }

  /** Starts to add the first standby without the barrier. `grow` stays possible, because the real code falls back to it. */
  listFirst(standby: MemberId): readonly ModelStep[] {
    const { postgres } = this.member;
    const isAlone = this.state.record.entitled === bit(this.id) && postgres.names === 0;
    if (!isAlone && this.world.rules['3-first']) return [];
    const names = bit(standby);
    const next = withPostgres(
      this.become(this.state, { stage: 'listed', wanted: names | bit(this.id) }),
      this.id,
      { names },
    );
    return [
      possible(this.says(`reads the record and sets synchronous_standby_names = ${namesText(names)}`), next),
    ];
  }

  /** Proves that every later commit waits for the listed standby, and for no other. */
  proveListed(): readonly ModelStep[] {
    const { rules } = this.world;
    const { postgres } = this.member;
    if (!this.maySet() || postgres.run !== 'primary') return [];
    if (rules['3-waits'] && !postgres.waits) return [];
    const replies = this.state.members.some(
      (member, id) => has(this.manager.wanted, id) && member.postgres.upstream === this.id,
    );
    if (rules['3-reply'] && !replies) return [];
    const isOutdated = ({ names, standby }: Walsender) =>
      !has(this.manager.wanted, standby) && has(names, standby);
    if (rules['3-only'] && walsendersOf(postgres).some(isOutdated)) return [];
    const next = this.become(this.state, { stage: 'proven', position: postgres.wal.length });
    return [reliable(this.says('finds that commits wait for the new standby'), next)];
  }

  close(): readonly ModelStep[] {
    if (!this.maySet() || !this.isClosed()) return [];
    const names = (this.manager.wanted & ~bit(this.id)) | barrier;
    const next = withPostgres(this.become(this.state, { stage: 'altered' }), this.id, { names });
    return [
      reliable(
        this.says(
          `finds that all walsenders have the barrier, and sets synchronous_standby_names = ${namesText(names)}`,
        ),
        next,
      ),
    ];
  }

  /**
   * Proves that the barrier is in effect. Supervise makes a test commit, and waits until all standbys have flushed it.
   * If the commit still does not return, the barrier must be what blocks it.
   */
  prove(): readonly ModelStep[] {
    const { postgres } = this.member;
    if (!this.maySet()) return [];
    const next = this.become(this.state, { stage: 'proven', position: postgres.wal.length });
    if (!this.world.rules['3']) return [reliable(this.says('skips the proof that commits wait'), next)];
    const waits = postgres.run === 'primary' && postgres.waits && this.allHaveFlushed();
    const still = this.seesCopies()
      ? this.isSettled()
      : releasedUpTo(this.world.rules, walsendersOf(postgres)) === none;
    return waits && still
      ? [reliable(this.says('has proof that commits wait because of the barrier'), next)]
      : [];
  }

  /** Whether every walsender has a connected standby that has flushed the test commit. */
  private allHaveFlushed(): boolean {
    const { senders, oldSenders, wal } = this.member.postgres;
    return (
      oldSenders.every((oldSender) => oldSender === undefined) &&
      senders.every(
        (sender, standby) =>
          sender === undefined ||
          (memberOf(this.state, standby).postgres.upstream === this.id && sender.flushed === wal.length),
      )
    );
  }

  /**
   * Returns true if no walsender can release waiting commits. Each walsender has its own copy of
   * synchronous_standby_names. A walsender releases commits only if its copy lists its standby and has no barrier.
   *
   * The real `pgcm supervise` cannot see these copies. It reads sync_priority in pg_stat_replication instead. The
   * barrier puts dummy names at the start of the list, so a high sync_priority shows that a walsender has the barrier.
   */
  private isClosed(): boolean {
    return walsendersOf(this.member.postgres).every(
      ({ names, standby }) => !has(names, standby) || (names & barrier) !== 0,
    );
  }

  /**
   * Whether supervise must wait until each walsender has reloaded the setting. This matters only with several
   * synchronous standbys.
   */
  private seesCopies(): boolean {
    return this.world.rules['3-copies'] && this.world.bounds.standbys > 1;
  }

  /**
   * Returns true if both conditions hold:
   * - No walsender can release commits.
   * - The walsenders of removed standbys have loaded the new list.
   */
  private isSettled(): boolean {
    const { wanted } = this.manager;
    const counts = ({ names, standby }: Walsender) => !has(wanted, standby) && has(names, standby);
    return this.isClosed() && !walsendersOf(this.member.postgres).some(counts);
  }

  entitle(): readonly ModelStep[] {
    const { senders } = this.member.postgres;
    const { wanted, position } = this.manager;
    const least = this.world.rules['3-flush'] ? position : 0;
    const hasFlushed = (sender: Sender | undefined) =>
      sender !== undefined && sender.flushed >= least && !(this.world.rules['3-sent'] && sender.diverged);
    const flushed = senders.every(
      (sender, standby) => standby === this.id || !has(wanted, standby) || hasFlushed(sender),
    );
    return flushed
      ? this.record(wanted, 'finds that the new standby has flushed all WAL from before the test commit')
      : [];
  }

  /**
   * Removes a synchronous standby. Rule 4 (see rules.ts): remove the standby from the entitlement record in etcd first,
   * and from synchronous_standby_names second.
   */
  shrink(wanted: Names, why: string): readonly ModelStep[] {
    if (this.world.rules['4']) return this.record(wanted, why);
    const names = namesFor(this.world, this.id, wanted);
    const next = withPostgres(this.become(this.state, { stage: 'unrecorded', wanted }), this.id, { names });
    return [
      reliable(
        this.says(
          `${why}, and sets synchronous_standby_names = ${namesText(names)} before it changes the record`,
        ),
        next,
      ),
    ];
  }

  record(wanted: Names, why: string): readonly ModelStep[] {
    const { rules, bounds } = this.world;
    const isRefused = !this.manager.fresh && rules['1-before'];
    if (isRefused) return [this.giveUp('gives up, because another process has written the record')];
    const record = this.recordWith(wanted);
    const what = this.says(`${why}, and writes to the record that ${namesText(wanted)} may be promoted`);
    const stage = this.manager.stage === 'unrecorded' ? 'idle' : 'recorded';
    const steps = [
      reliable(what, this.become(written(this.state, record, this.id), { stage, wanted, fresh: true })),
    ];
    if (this.state.late.length < bounds.faults.doubt) {
      const doubt = this.become(sentInDoubt(this.state, record), { stage: rules['1'] ? 'idle' : 'rollback' });
      steps.push(possible(`${what}, but gets no answer from etcd`, doubt));
    }
    return steps;
  }

  private recordWith(entitled: Names): EntitlementRecord {
    const timeline = timelineOf(this.member.postgres.wal);
    return { ...this.state.record, primary: this.id, timeline, claimant: nobody, claimed: 0, entitled };
  }

  /**
   * Sets synchronous_standby_names to the standbys that etcd lists as promotable. If rule `3-copies` (see rules.ts) is
   * on, this takes two steps:
   * 1. Set the new list together with the barrier.
   * 2. Remove the barrier once every walsender has loaded the new list.
   */
  follow(): readonly ModelStep[] {
    const { wanted } = this.manager;
    if (this.member.postgres.names === namesFor(this.world, this.id, wanted))
      return [
        reliable(
          this.says('has written the record, and the setting matches it'),
          this.become(this.state, { stage: 'idle' }),
        ),
      ];
    const names = namesFor(this.world, this.id, wanted) | barrier;
    if (!this.world.rules['3-copies'] || (names & ~barrier) === 0)
      return [this.setNames(wanted, 'has written the record')];
    if (this.member.postgres.names !== names) {
      const what = this.says(
        `has written the record, and sets synchronous_standby_names = ${namesText(names)}`,
      );
      return [reliable(what, withPostgres(this.state, this.id, { names }))];
    }
    return this.isSettled() ? [this.setNames(wanted, 'finds that all walsenders have the barrier')] : [];
  }

  setNames(wanted: Names, why: string): ModelStep {
    const names = namesFor(this.world, this.id, wanted);
    const next = withPostgres(this.become(this.state, { stage: 'idle' }), this.id, { names });
    return reliable(this.says(`${why}, and sets synchronous_standby_names = ${namesText(names)}`), next);
  }

  /**
   * Used only when rule 1 (see rules.ts) is switched off. Supervise has sent an update of the entitlement record, but
   * etcd has not answered. So supervise rereads the record. If the update is not there, supervise resets
   * synchronous_standby_names to match the old record. This is unsafe, because etcd may still apply the update later.
   */
  settleByReading(): ModelStep {
    return this.manager.fresh && this.maySet()
      ? this.setNames(this.state.record.entitled, 'does not find its write in the record')
      : this.giveUp('gives up, because the record has changed');
  }

  giveUp(why: string): ModelStep {
    return reliable(this.says(why), this.become(this.state, { stage: 'idle' }));
  }

  maySet(): boolean {
    return (this.manager.session || !this.world.rules['2']) && this.isUp();
  }

  private isUp(): boolean {
    const { run } = this.member.postgres;
    return run === 'primary' || run === 'orphaned' || run === 'standby';
  }

  private get member(): Member {
    return memberOf(this.state, this.id);
  }

  private become(state: State, change: Partial<Manager>): State {
    const manager = { ...this.manager, ...change };
    if (this.slot === 'frozen') {
      return withMember(state, this.id, { frozen: manager.stage === 'idle' ? undefined : manager });
    }
    const idling = { ...idle, session: manager.session };
    return withMember(state, this.id, { manager: manager.stage === 'idle' ? idling : manager });
  }

  private says(text: string): string {
    return `${nameOf(this.id)}: ${this.slot === 'frozen' ? 'the old supervise continues and ' : 'supervise '}${text}`;
  }
}
