import { hasUnsettledRefresh } from '../../domain/backup/refresh.js';
import { describeError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import { mayCutTail } from '../../domain/permits/cut-tail.js';
import { formatPosition } from '../../domain/replication/wal-position.js';
import type { TailCutter, Upstream } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { withHeartbeat } from '../../util/time/heartbeat.js';
import type { View } from '../decide/decide.js';
import type { DataRepairOptions } from './data-repair.js';
import { leaveRecord } from './leave-record.js';
import { permitRepair } from './repair-permits.js';

/** After a boot, a crashed primary waits this long to hear of a successor. Without etcd, it could not be promoted anyway. */
const NEWS_LIMIT: Milliseconds = 3_000;

/** Spares a crashed primary the rewind. This works only before its first start, whose replay writes the tail to the data. */
export class TailCut {
  readonly #options: DataRepairOptions;
  /** Undefined with another cluster manager, which limits the time of a start. */
  readonly #cutter: TailCutter | undefined;
  #waitsUntil: Milliseconds | undefined;

  constructor(options: DataRepairOptions) {
    this.#options = options;
    this.#cutter = options.director === undefined ? options.server.tail : undefined;
  }

  /** Whether the start should wait, because it is not known yet whether another member works as the primary. */
  async awaitsPrimary({ record, primary }: View, signal: AbortSignal): Promise<boolean> {
    const { member, shared } = this.#options;
    const mayHaveSuccessor =
      record === 'unreadable' ||
      (record === 'good' && primary === 'unknown' && shared.trusted?.primary !== member);
    if (!mayHaveSuccessor || this.#cutter === undefined) return false;
    // The start reports a control file that cannot be read.
    this.#waitsUntil ??= (await this.#cutter.hasCrashedAsPrimary(signal).catch(() => false))
      ? monotonic() + NEWS_LIMIT
      : -Infinity;
    return monotonic() < this.#waitsUntil;
  }

  /**
   * Removes the tail if that is safe. After any doubt or error, PostgreSQL starts as it is, and pg_rewind repairs it.
   * @param isSealed see `mustStartSealed`
   * @returns `look-again` if the member has commits to keep, which changes how it must start
   */
  async beforeStart(view: View, isSealed: boolean, signal: AbortSignal): Promise<'start' | 'look-again'> {
    const { member, shared, onIteration, log } = this.#options;
    const [cutter, primary] = [this.#cutter, shared.source];
    this.#waitsUntil = undefined;
    if (isSealed || view.record !== 'good' || view.primary !== 'works' || !cutter || !primary) return 'start';
    // A clone and its source choose their timelines independently.
    if (hasUnsettledRefresh(shared.coordination)) return 'start';
    try {
      return await withHeartbeat(onIteration, this.#cut(cutter, primary, signal));
    } catch (error) {
      signal.throwIfAborted();
      const text = `pgcm could not check or remove the WAL of ${member} that ${primary.name} lacks. PostgreSQL starts with it`;
      log.warn(events.nativeTail, { primary: primary.name, error: describeError(error) }, text);
      return (await this.#options.observer.commits.kept()) === undefined ? 'start' : 'look-again';
    }
  }

  async #cut(cutter: TailCutter, primary: Upstream, signal: AbortSignal): Promise<'start' | 'look-again'> {
    const { member, shared, store, chronicle, log } = this.#options;
    const began = monotonic();
    const entitled = [...(shared.trusted?.entitled.keys() ?? [])];
    const successors = entitled.filter((name) => name !== primary.name && name !== member);
    const tail = await cutter.judge({ ...primary, successors }, signal);
    if (tail.kind === 'stays') {
      const text = `pg_rewind must undo the WAL that ${primary.name} lacks, because ${tail.why}`;
      log.info(events.nativeTail, { primary: primary.name, rule: tail.rule }, text);
    }
    if (tail.kind !== 'removable') return 'start';
    await leaveRecord(store, member, (reading) => shared.see(reading), signal);
    const repair = await permitRepair(
      this.#options,
      primary,
      { state: 'stopped', hasDiverged: true },
      signal,
    );
    if (repair === undefined) return 'look-again';
    const permit = mayCutTail(repair, tail, shared.trusted, shared.coordination?.spec?.restored?.before);
    if (permit === undefined) return 'start';
    await cutter.cut(permit, signal);
    const [from, to] = [formatPosition(tail.fork.position), formatPosition(tail.end)];
    const text = `${member} has discarded its WAL from ${from} to ${to}, which ${primary.name} never had, and needs no rewind`;
    log.info(events.nativeTail, { primary: primary.name, from, to }, text);
    chronicle?.note('repair', `${text}. That WAL could go, because ${permit.reason}`, monotonic() - began);
    return 'start';
  }
}
