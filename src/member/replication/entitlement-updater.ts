import type { Address } from '../../domain/address.js';
import {
  withEntitled,
  whyOlder,
  type Entitlement,
  type EntitlementReading,
  type EntitlementStore,
  type SeenRecord,
} from '../../domain/replication/entitlement.js';
import {
  namesFor,
  planFor,
  standbysOf,
  type EntitlementPlan,
} from '../../domain/replication/entitlement-plan.js';
import { hasCode, PgcmError } from '../../domain/errors.js';
import {
  UnwritableNames,
  type ReplicationControl,
  type ReplicationSnapshot,
  type ReplicationSession,
  type TestRow,
  type Walsender,
} from '../../domain/replication/replication.js';
import type { Revision } from '../../domain/routing/route.js';
import type { ServingWatch } from '../../domain/checks/serving.js';
import type { SyncPolicy } from '../../domain/operations/spec.js';
import { barrierAround, listOf } from '../../domain/replication/synchronous-names.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { withHeartbeat } from '../../util/time/heartbeat.js';
import {
  releaseWaitingCommits,
  isBarrierInUse,
  prove,
  settle,
  untilBarrierInUse,
  untilEnded,
} from './proof.js';
import type { ReplicationLog } from './replication-log.js';
import type { SlowStandbys } from './slow-standbys.js';
import type { StandbyHosts } from './standby-hosts.js';
import type { Standbys } from './standbys.js';
import { UnfitStandbys } from './unfit-standbys.js';
import { WalsenderSilence } from './walsender-silence.js';
import { letCatchUp, proveListed } from './first-standby.js';

export interface EntitlementUpdaterOptions {
  readonly self: string;
  readonly store: Pick<EntitlementStore, 'read' | 'write'>;
  readonly seen: (signal: AbortSignal) => Promise<SeenRecord | undefined>;
  readonly replication: ReplicationControl;
  readonly addressOf: (member: string) => Address | undefined;
  readonly couldTakeOver?: ((member: string) => boolean) | undefined;
  readonly hosts?: StandbyHosts | undefined;
  readonly serving?: ServingWatch | undefined;
  /** The standby that a switchover wants as its target, if any. */
  readonly preferred: () => string | undefined;
  readonly standbys: Standbys;
  /**
   * The revision of the record that synchronous_standby_names last matched, or undefined after a write in doubt. It
   * outlives the session, because an error ends the session.
   */
  readonly matched: { revision: Revision | undefined };
  readonly wanted: number;
  /** If true, commits block while no standby is eligible for promotion. */
  readonly strict: boolean;
  /** Overrides `wanted` and `strict`. */
  readonly policy?: (() => SyncPolicy) | undefined;
  readonly replies?: Pick<SlowStandbys, 'see' | 'isStalled' | 'interval'> | undefined;
  /** How long a standby may need for a reply, if the disks are slow. */
  readonly patience?: (() => Milliseconds) | undefined;
  readonly log: ReplicationLog;
  /** Feeds the watchdog. */
  readonly onIteration?: () => void;
  /** Called after pgcm has written the entitlement record to etcd. */
  readonly onWritten: (reading: EntitlementReading & { readonly kind: 'record' }) => void;
}

export interface ReadRecord {
  readonly record: Entitlement;
  /**
   * The etcd revision of the entitlement record when pgcm read it. pgcm reads the record before it changes
   * synchronous_standby_names. Writing the record back succeeds only if the revision is unchanged (compare-and-swap).
   */
  readonly revision: Revision;
}

/**
 * pgcm commits test transactions while it adds a standby. After an error, pgcm cancels those that are still waiting in
 * COMMIT. This is the timeout for the cancellation.
 */
const RELEASE_TIMEOUT: Milliseconds = 1_000;

/** If this much time passes between two iterations, the primary's host has been paused. */
const PAUSED_AFTER: Milliseconds = 1_000;

/**
 * A record in etcd lists the members that may be promoted (the entitled members). This class updates that record and
 * synchronous_standby_names. The order of the changes guarantees that each entitled member always has every
 * acknowledged commit. A standby enters the record only after commits wait for it, and leaves the record before they
 * stop waiting for it. A retry repeats both steps.
 *
 * During a change, pgcm may set a "barrier": a temporary value of synchronous_standby_names that makes all commits wait
 * (see synchronous-names.ts). To test the barrier, pgcm runs a small transaction and checks that its COMMIT blocks.
 * The code calls this transaction a "test row", although it only writes a message to the WAL and changes no table.
 *
 * The session must hold the advisory lock that protects synchronous_standby_names (see locked-session.ts).
 */
export class EntitlementUpdater {
  readonly #session: ReplicationSession;
  readonly #options: EntitlementUpdaterOptions;
  readonly #silence = new WalsenderSilence();
  readonly #unfit = new UnfitStandbys();
  /** When the last iteration began, if it had nothing to change. Otherwise its own work may have taken long. */
  #steadyAt: Milliseconds = Infinity;
  #isFirstLook = true;

  constructor(session: ReplicationSession, options: EntitlementUpdaterOptions) {
    this.#session = session;
    this.#options = options;
  }

  /**
   * Checks the walsenders once, and adds or removes synchronous standbys if necessary.
   * @returns true if the caller should check again at once, because another change may be needed
   */
  async iterate(own: ReadRecord, signal: AbortSignal): Promise<boolean> {
    const { log, serving } = this.#options;
    const look = await this.#session.look(signal);
    const now = monotonic();
    if (now - this.#steadyAt >= PAUSED_AFTER) this.#options.hosts?.notePause(now);
    this.#steadyAt = Infinity;
    this.#options.replies?.see(look, now);
    const ended = await this.#endSilent(look, signal);
    const { self, matched, hosts } = this.#options;
    if (this.#isFirstLook && look.names === barrierAround([]))
      hosts?.noteStart(standbysOf(own.record, self), now);
    this.#isFirstLook = false;
    if (look.names === namesFor(new Set(standbysOf(own.record, self)), this.#isStrict))
      matched.revision = own.revision;
    if (this.#plan(own, look).kind === 'keep') {
      this.#steadyAt = now;
      await this.#session.keepGate(look.names, signal);
      serving?.noteSteady();
      log.recovered();
      return ended;
    }
    // pgcm never empties the list while a standby is entitled, so somebody else has. Do not wait for etcd to undo this.
    const entitled = standbysOf(own.record, this.#options.self);
    if (look.names === '' && entitled.length > 0) await this.#setNames(listOf(entitled), signal);
    // Read the record from etcd again. Another process may have changed it before this process got the advisory lock.
    const read = await this.#read(signal);
    // A primary that was cut off learns of a claim here, before its watch does. A write would cancel that promotion.
    if (read.record.claim !== undefined && read.record.claim.timeline !== own.record.claim?.timeline) {
      this.#options.onWritten({ kind: 'record', ...read });
      return true;
    }
    const seen = await this.#session.look(signal);
    const plan = this.#plan(read, seen);
    if (plan.kind === 'keep') return false;
    if (plan.removed.length > 0 && !(await this.#areGone(read, plan, signal))) return false;
    if (serving !== undefined && !(await this.#mayChange(serving, plan, seen, signal))) return false;
    await this.#carryOut(read, plan, seen, signal);
    return true;
  }

  /**
   * Writes the record again, without its claim. Until then, the primary does not count as confirmed. A promotion that is
   * still going on fails at its confirmation, as after any other write.
   */
  async removeClaim({ revision }: ReadRecord, signal: AbortSignal): Promise<void> {
    try {
      const latest = await this.#read(signal);
      if (latest.revision === revision) await this.#write(latest, latest.record.entitled, signal);
    } catch (error) {
      signal.throwIfAborted();
      this.#options.log.problem(error);
    }
  }

  /** Without an entitled standby, the primary cannot give its role away. So the last one is not removed in vain. */
  async #mayChange(
    serving: ServingWatch,
    { standbys, removed }: EntitlementPlan,
    { names }: ReplicationSnapshot,
    signal: AbortSignal,
  ): Promise<boolean> {
    const removesLast = standbys.size === 0 && removed.length > 0;
    if ((removesLast && serving.keepsLastStandby()) || serving.cannotServe) return false;
    // If the setting cannot be written, commits would still wait for that standby. This write changes no value.
    if (removesLast) await this.#setNames(names, signal);
    return true;
  }

  async #setNames(names: string, signal: AbortSignal): Promise<void> {
    const { serving } = this.#options;
    try {
      await withHeartbeat(() => this.#options.onIteration?.(), this.#session.setNames(names, signal));
      serving?.noteUnwritable(undefined);
    } catch (error) {
      if (error instanceof UnwritableNames) serving?.noteUnwritable(error.message);
      throw error;
    }
  }

  async #carryOut(
    read: ReadRecord,
    plan: EntitlementPlan,
    look: ReplicationSnapshot,
    signal: AbortSignal,
  ): Promise<void> {
    const { standbys, log, self } = this.#options;
    if (plan.kind !== 'grow') {
      await this.#shrink(read, plan, signal);
      log.changed(plan, self);
      return;
    }
    try {
      await this.#grow(read, plan, look, signal);
    } catch (error) {
      // The barrier may still be blocking commits. `iterate()` returns true, so it is called again at once. That call
      // resets synchronous_standby_names to match the record. pgcm backs off before it retries adding these standbys.
      for (const name of plan.added) standbys.failed(name, look, monotonic());
      signal.throwIfAborted();
      log.problem(error);
      return;
    }
    for (const name of plan.added) standbys.succeeded(name);
    log.changed(plan, self);
  }

  #plan({ record }: ReadRecord, look: ReplicationSnapshot): EntitlementPlan {
    const { self, standbys, hosts, replies, couldTakeOver = () => true } = this.#options;
    const { wanted = this.#options.wanted, rank } = this.#options.policy?.() ?? {};
    const now = monotonic();
    const entitled = standbysOf(record, self);
    const streaming = standbys.there(entitled, look, now, this.#options.patience);
    // Another standby may replace a silent one at once. But only after silence-timeout may commits go on without it.
    const expected = entitled.filter((name) => !streaming.has(name) && hosts?.isExpected(name, now) === true);
    return planFor({
      self,
      record,
      names: look.names,
      there: new Set([...streaming, ...expected]),
      isStalled: (name) =>
        expected.includes(name) || replies?.isStalled(name, hosts?.isQuiet(name) === true) === true,
      replaceable: this.#unfit.lasting(
        entitled.filter((name) => !couldTakeOver(name)),
        now,
      ),
      couldTakeOver,
      preferred: this.#options.preferred(),
      candidates: standbys.candidates(look, now),
      wanted,
      rank,
      strict: this.#isStrict,
    });
  }

  get #isStrict(): boolean {
    return this.#options.policy?.().strict ?? this.#options.strict;
  }

  /**
   * Checks whether the standbys that the plan removes are really gone. Uses a new connection, which works only if the
   * postmaster is alive. An existing session can outlive the postmaster. That session would then see no walsenders, so
   * every standby would seem to be gone.
   */
  async #areGone(read: ReadRecord, { removed }: EntitlementPlan, signal: AbortSignal): Promise<boolean> {
    const plan = this.#plan(read, await this.#options.replication.lookAnew(signal, this.#session));
    return removed.every((name) => plan.removed.includes(name));
  }

  /** @throws PgcmError `conflict` if this node must not change the record */
  async #read(signal: AbortSignal): Promise<ReadRecord> {
    const { seen, store, self } = this.#options;
    // Each node stores the newest version of the record that it has seen, to detect a restored etcd backup. Read this
    // local version first, and the record in etcd second. If pgcm read etcd first, a new version could arrive between
    // the two reads. The local version would be newer than the one from etcd. pgcm would then wrongly conclude that
    // etcd was restored from a backup.
    const highest = await seen(signal);
    const reading = await store.read(signal);
    const { identity } = this.#session;
    if (reading.kind !== 'record') {
      const why = reading.kind === 'bad' ? reading.why : 'etcd has no record of who may be promoted';
      throw new PgcmError('conflict', why);
    }
    const older = whyOlder(reading.record, highest);
    if (older !== undefined)
      throw new PgcmError(
        'conflict',
        `${older}. Probably the record was restored from a backup, or edited by hand. To replace the record, run: pgcm adopt NODE`,
      );
    const { primary, timeline, system } = reading.record;
    if (primary !== self || timeline !== identity.timeline || system !== identity.system)
      throw new PgcmError(
        'conflict',
        `this node does not match the record in etcd. The record says: primary ${primary}, timeline ${timeline}, system identifier ${system}`,
      );
    return reading;
  }

  /** Terminates the walsenders whose standbys do not answer, so that commits stop waiting for them. */
  async #endSilent(look: ReplicationSnapshot, signal: AbortSignal): Promise<boolean> {
    let ended = false;
    const now = monotonic();
    const { hosts, patience } = this.#options;
    const lost = hosts?.update(look, now, signal);
    const silent = new Map([...this.#silence.update(look, now, patience, hosts?.silence), ...(lost ?? [])]);
    for (const [walsender, silence] of silent) {
      if (this.#options.addressOf(walsender.name) === undefined) continue;
      if (!(await this.#session.end(walsender, signal))) continue;
      this.#options.log.ended(walsender, silence, lost?.has(walsender) === true ? 'host' : 'standby');
      await untilEnded(this.#session, walsender, signal);
      ended = true;
    }
    return ended;
  }

  /**
   * Removes standbys from the record and from synchronous_standby_names, or completes a change that was interrupted.
   *
   * Always writes the record first, even if its list of members stays the same. The reason: an earlier write may still
   * be on its way to etcd, and could put a removed standby back into the record. The new write bumps the etcd revision,
   * so the compare-and-swap of the earlier write fails.
   *
   * If etcd accepts no write (for example, because it is full), the list that last matched this record may still be
   * restored, provided that no write is in doubt since then. Otherwise a barrier would block commits indefinitely.
   */
  async #shrink(read: ReadRecord, { kind, standbys }: EntitlementPlan, signal: AbortSignal): Promise<void> {
    await this.#write(read, this.#kept(read, standbys), signal).catch((error: unknown) => {
      const canRestore =
        kind === 'settle' &&
        this.#options.matched.revision === read.revision &&
        hasCode(error, 'unavailable');
      if (!canRestore) throw error;
    });
    const { names, walsenders } = await this.#session.look(signal);
    const wanted = namesFor(standbys, this.#isStrict);
    if (names === wanted) return;
    if (standbys.size > 0) {
      // Set the barrier first, and then the new list of names. Each walsender remembers the position of its standby in
      // the list (sync_priority). The walsender uses the old position until it reloads the configuration. In the new
      // list, that position may belong to another standby. Without the barrier, PostgreSQL could count the replies of
      // the wrong standby.
      const barrier = barrierAround(standbys);
      if (names !== barrier) await this.#setNames(barrier, signal);
      if (walsenders.length > 0) await settle(this.#session, standbys, signal);
    }
    await this.#setList(standbys, signal);
  }

  async #grow(
    read: ReadRecord,
    plan: EntitlementPlan,
    { names }: ReplicationSnapshot,
    signal: AbortSignal,
  ): Promise<void> {
    const commitsAlone = names === '' && standbysOf(read.record, this.#options.self).length === 0;
    const rows = await this.#testRows(signal);
    try {
      const isDone =
        commitsAlone && plan.standbys.size === 1 && (await this.#addFirst(read, plan, rows, signal));
      if (!isDone) await this.#addBehindBarrier(read, plan, rows, signal);
    } catch (error) {
      await this.#cancelTestRows(rows);
      throw error;
    } finally {
      for (const row of rows) row.close();
    }
  }

  /**
   * Adds the only standby without blocking commits: sets the list, proves that it is in effect, and writes the record.
   * @returns false if the proof needs the barrier after all
   */
  async #addFirst(
    read: ReadRecord,
    plan: EntitlementPlan,
    rows: readonly [TestRow, TestRow],
    signal: AbortSignal,
  ): Promise<boolean> {
    const isStandby = (walsender: Walsender): boolean =>
      plan.standbys.has(walsender.name) && this.#options.standbys.isMember(walsender);
    await letCatchUp(this.#session, isStandby, signal);
    const began = monotonic();
    await this.#setNames(listOf(plan.standbys), signal);
    const position = await proveListed(this.#session, rows, isStandby, signal, monotonic() - began);
    if (position === undefined) return false;
    await this.#entitle(read, plan, position, signal);
    this.#options.log.heldFor(0);
    return true;
  }

  /**
   * Adds standbys in four steps: sets the barrier, proves that the standbys have every acknowledged commit, writes the
   * record, and sets the new list of names.
   */
  async #addBehindBarrier(
    read: ReadRecord,
    plan: EntitlementPlan,
    rows: readonly [TestRow, TestRow],
    signal: AbortSignal,
  ): Promise<void> {
    const { standbys } = plan;
    const isMember = (walsender: Walsender): boolean => this.#options.standbys.isMember(walsender);
    await this.#makeCommitsWait(signal);
    const began = monotonic();
    await this.#setNames(barrierAround(standbys), signal);
    const flushing = monotonic() - began;
    const { position, since } = await prove(this.#session, rows, standbys, isMember, signal, flushing);
    await this.#entitle(read, plan, position, signal);
    await this.#setList(standbys, signal);
    this.#options.log.heldFor(monotonic() - since);
  }

  async #entitle(
    read: ReadRecord,
    { standbys, added }: EntitlementPlan,
    position: bigint,
    signal: AbortSignal,
  ): Promise<void> {
    const entitled = new Map(this.#kept(read, standbys));
    for (const name of added) entitled.set(name, position);
    await this.#write(read, entitled, signal);
  }

  async #setList(standbys: ReadonlySet<string>, signal: AbortSignal): Promise<void> {
    await this.#setNames(namesFor(standbys, this.#isStrict), signal);
    if (standbys.size > 0) await releaseWaitingCommits(this.#session, standbys, signal);
  }

  /**
   * Opens the connections for the test rows. Call this before the barrier is set. Otherwise all commits would be
   * blocked while pgcm connects.
   */
  async #testRows(signal: AbortSignal): Promise<readonly [TestRow, TestRow]> {
    const { replication } = this.#options;
    const first = await replication.testRow(signal);
    try {
      return [first, await replication.testRow(signal)];
    } catch (error) {
      first.close();
      throw error;
    }
  }

  /**
   * Sets a barrier that lists no standbys, and waits until every walsender has stopped using the old list. Only then is
   * it safe to add a new standby to synchronous_standby_names. A walsender that still used the old list could count a
   * reply from the new standby, which is not entitled yet. PostgreSQL would then acknowledge a commit too early.
   */
  async #makeCommitsWait(signal: AbortSignal): Promise<void> {
    if (isBarrierInUse(await this.#session.look(signal))) return;
    await this.#setNames(barrierAround([]), signal);
    await untilBarrierInUse(this.#session, signal);
  }

  /**
   * Cancels the test rows that are still waiting in COMMIT. Otherwise their backends would wait forever, because a
   * backend that waits for a standby does not notice that its client is gone.
   */
  async #cancelTestRows(rows: readonly TestRow[]): Promise<void> {
    const waiting = rows.filter((row) => !row.acknowledged).map(({ pid }) => pid);
    if (waiting.length === 0 || this.#session.ended) return;
    // Ignore an error here, because the caller reports the original error.
    await this.#session.cancel(waiting, AbortSignal.timeout(RELEASE_TIMEOUT)).catch(() => undefined);
  }

  #kept({ record }: ReadRecord, standbys: ReadonlySet<string>): ReadonlyMap<string, bigint> {
    const { self } = this.#options;
    const names = [self, ...standbysOf(record, self).filter((name) => standbys.has(name))];
    return new Map(names.map((name) => [name, record.entitled.get(name) ?? 0n]));
  }

  /**
   * Writes the record to etcd. Throws `conflict` if the record has changed since it was read, or `in-doubt` if the
   * outcome is unknown. After either error, the next `iterate()` retries the change if it is still needed.
   */
  async #write(
    { record, revision }: ReadRecord,
    entitled: ReadonlyMap<string, bigint>,
    signal: AbortSignal,
  ): Promise<void> {
    const { store, onWritten } = this.#options;
    const next = withEntitled(record, entitled);
    const outcome = await store.write(next, revision, signal);
    switch (outcome.kind) {
      case 'made':
        onWritten({ kind: 'record', record: next, revision: outcome.revision });
        return;
      case 'refused':
        throw new PgcmError(
          'conflict',
          'another process has changed the record of who may be promoted since pgcm read it',
        );
      case 'in-doubt':
        this.#options.matched.revision = undefined;
        throw new PgcmError(
          'in-doubt',
          `it is not known whether etcd has stored the record of who may be promoted: ${outcome.why}`,
        );
    }
  }
}
