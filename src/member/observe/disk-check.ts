import { isDeepStrictEqual } from 'node:util';
import {
  cripples,
  MOST_DISKS,
  notable,
  patienceFor,
  type DiskHealth,
  type DiskProbe,
  type WriteOutcome,
} from '../../domain/checks/disk-health.js';
import { describeError, hasCode } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { LocalRoles } from '../../domain/replication/local-role.js';
import type { Milliseconds } from '../../domain/time.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import type { Service } from '../../util/tasks/service-group.js';
import { periodically } from '../../util/tasks/periodically.js';
import { HANG_TICKS, WriteTimer } from './write-timer.js';
import { superviseRounds } from '../../util/tasks/rounds.js';
import { onBeat } from '../../util/time/beat.js';
import { badDisk } from '../../domain/problems/members/reports.js';
import type { Problem } from '../../domain/problems/problem.js';

export interface DiskCheckOptions {
  readonly local: Pick<LocalRoles, 'flush'>;
  readonly probe: DiskProbe | undefined;
  /** The option hang-timeout. */
  readonly hang: Milliseconds;
  /** Whether this member is the primary, according to the status that it has published in etcd. */
  readonly isPrimary: () => boolean;
  /** Whether a switchover is pending or in progress. */
  readonly isMoving: () => boolean;
  /** Whether a promotion is near or under way. Its flushes must not queue behind test writes. */
  readonly isPromoting: () => boolean;
  /** Whether the primary has a bad disk, and compares it with the disks of this member. */
  readonly isCompared: () => boolean;
  /** Called when `hangs`, `hasStalled` or `published` changes. */
  readonly onChange: () => void;
  readonly log: Log;
}

/** A disk that keeps a primary from its work. */
export interface DiskTrouble {
  readonly disk: DiskHealth;
  /** The time of the latest write. */
  readonly waited: Milliseconds;
  /** What is left of hang-timeout when a hang is noticed. By then, the other members have noticed their own. */
  readonly grace: Milliseconds;
}

/** How often the file systems are listed, in ticks. */
const LIST_EVERY = 15;

/** After this many ticks, a flush of PostgreSQL causes test writes. So a hanging disk is known before hang-timeout. */
const LATE_FLUSH = { quick: 1, slow: 3 } as const;

/** For how many ticks after a hang of a disk PostgreSQL may still be catching up. */
const AFTERMATH = 10;

/**
 * Times a synced write on each file system of this member. On the primary, it also lets PostgreSQL flush its WAL. A
 * connection test is not enough, because PostgreSQL still accepts connections while its disk hangs.
 */
export class DiskCheck implements Service {
  readonly name = 'checking the disks';
  readonly #options: DiskCheckOptions;
  readonly #tick: Milliseconds;
  readonly #logged = new LogOnce();
  #timers: readonly WriteTimer[] = [];
  #disks: readonly DiskHealth[] | undefined;
  #ticks = 0;
  #stalledAt = -Infinity;
  #flushing: Promise<void> | undefined;
  #hangs = false;

  constructor(options: DiskCheckOptions) {
    this.#options = options;
    this.#tick = Math.min(superviseRounds.disks, options.hang / (2 * HANG_TICKS));
  }

  /** True if PostgreSQL has not completed its last test write within hang-timeout. */
  get hangs(): boolean {
    return this.#hangs;
  }

  /** Whether a disk hangs, or did so a moment ago. A PostgreSQL that does not answer need not be frozen then. */
  get hasStalled(): boolean {
    return this.#ticks - this.#stalledAt <= AFTERMATH;
  }

  /** See `MemberReport.disks`. */
  get published(): readonly DiskHealth[] | undefined {
    return this.#disks?.slice(0, MOST_DISKS);
  }

  /** Names a disk that hangs or fails, if there is one. */
  get fault(): Problem | undefined {
    const [worst] = this.#disks ?? [];
    return worst?.fault && badDisk(worst);
  }

  /** Each file system that has been measured, with the exact time of its latest write. */
  get timings(): readonly (DiskHealth & { readonly latest: Milliseconds })[] {
    return this.#timers.flatMap(({ health, latest }) => (health === undefined ? [] : { ...health, latest }));
  }

  /** @param isUnresponsive whether PostgreSQL hangs. Any disk can cause that, for example through its log. */
  trouble(isUnresponsive: boolean): DiskTrouble | undefined {
    const disk = this.#disks?.find((one) => cripples(one) || (isUnresponsive && one.fault === 'hangs'));
    const waited = this.#timers.find(({ volume }) => volume.path === disk?.path)?.latest ?? 0;
    return disk && { disk, waited, grace: this.#options.hang - HANG_TICKS * this.#tick };
  }

  /** How long a standby may take if its disk is like this member's. It causes a test write, so ask only in doubt. */
  patience(): Milliseconds {
    const timer = this.#timers.find(({ volume }) => volume.holds.includes('wal'));
    const known = timer?.health?.peak ?? 0;
    if (this.#mayWrite) timer?.writeIfDue(known === 0);
    return patienceFor(Math.max(known, timer?.latest ?? 0));
  }

  async run(signal: AbortSignal): Promise<void> {
    const { probe, isCompared } = this.#options;
    let flushTicks = 0;
    await periodically({ interval: onBeat(this.#tick) }, signal, async () => {
      const isUnmeasured = this.#disks === undefined && this.#ticks % HANG_TICKS === 0;
      if (probe && (this.#ticks % LIST_EVERY === 0 || isUnmeasured)) await this.#list(probe, signal);
      this.#judge();
      flushTicks = this.#flushing === undefined ? 0 : flushTicks + 1;
      const isFlushLate = flushTicks >= (this.#disks?.length === 0 ? LATE_FLUSH.quick : LATE_FLUSH.slow);
      if (this.#mayWrite) for (const timer of this.#timers) timer.writeIfDue(isFlushLate || isCompared());
      this.#flushing ??= this.#flush(signal).finally(() => (this.#flushing = undefined));
    }).finally(() => probe?.close());
    await this.#flushing;
  }

  get #mayWrite(): boolean {
    return !this.#options.isMoving() && !this.#options.isPromoting();
  }

  async #list(probe: DiskProbe, signal: AbortSignal): Promise<void> {
    this.#timers = (await probe.volumes()).map((volume) => {
      const timer =
        this.#timers.find((one) => one.volume.path === volume.path) ??
        new WriteTimer(volume, () => this.#write(probe, volume.path, signal), this.#tick);
      timer.volume = volume;
      return timer;
    });
  }

  async #write(probe: DiskProbe, path: string, signal: AbortSignal): Promise<WriteOutcome> {
    if (signal.aborted) return 'untried';
    return probe.write(path).catch((thrown: unknown) => {
      const error = describeError(thrown);
      if (!signal.aborted && this.#logged.isNew('probe', error))
        this.#options.log.warn(events.nativeError, { error });
      return 'untried';
    });
  }

  #judge(): void {
    const [disks, hadStalled, fault] = [this.#disks, this.hasStalled, this.fault];
    this.#ticks += 1;
    for (const timer of this.#timers) timer.tick();
    const known = this.#timers.flatMap(({ health }) => health ?? []);
    const isTelling = known.some((one) => one.fault !== undefined || one.holds.includes('wal'));
    this.#disks = isTelling ? notable(known) : undefined;
    if (known.some((one) => one.fault === 'hangs')) this.#stalledAt = this.#ticks;
    if (hadStalled !== this.hasStalled || !isDeepStrictEqual(disks, this.#disks)) this.#options.onChange();
    if (this.fault !== undefined && !isDeepStrictEqual(this.fault, fault))
      this.#options.log.warn(
        events.postgresWarning,
        {},
        `${this.fault.text}. To see why, run: journalctl --dmesg`,
      );
  }

  async #flush(signal: AbortSignal): Promise<void> {
    const { hang, local, isPrimary, isMoving, onChange } = this.#options;
    // Skip the check during a switchover. The test write can generate WAL that the new primary might not receive. Then
    // the old primary would need pg_rewind.
    if (isMoving()) return;
    const hangs =
      (isPrimary() || this.#hangs) &&
      (await local.flush(hang, signal).then(
        () => false,
        (error: unknown) => hasCode(error, 'timed-out'),
      ));
    if (hangs === this.#hangs) return;
    this.#hangs = hangs;
    onChange();
  }
}
