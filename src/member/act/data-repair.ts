import type { LocalBackups } from '../../operations/backup/local.js';
import type { OldData } from '../../operations/restore/member-data.js';
import { newsOf } from '../../domain/backup/backup-schedule.js';
import type { EntitlementReading, EntitlementStore } from '../../domain/replication/entitlement.js';
import { adviceForKept } from '../../domain/replication/lost-wal.js';
import { describeLostCommits } from '../../domain/replication/recovery.js';
import type { View } from '../decide/decide.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import { NoRoom, type CopyProgress, type Server, type Upstream } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';
import { withHeartbeat } from '../../util/time/heartbeat.js';
import type { LocalView } from '../observe/local-view.js';
import type { Observer } from '../observe/observer.js';
import type { Chronicle } from '../duties/chronicle.js';
import type { Director } from '../director.js';
import { leaveRecord } from './leave-record.js';
import type { Orders } from './orders.js';
import type { SharedState } from '../shared.js';
import { withEither } from '../../util/time/deadline.js';
import {
  mayReplaceData,
  type DataEvidence,
  type ReplaceEvidence,
  type ReplacePermit,
} from '../../domain/permits/member-data.js';

export interface DataRepairOptions {
  readonly member: string;
  readonly shared: SharedState;
  readonly observer: Observer;
  readonly server: Server;
  readonly store: Pick<EntitlementStore, 'read' | 'write'>;
  readonly director?: Director | undefined;
  readonly orders?: Orders | undefined;
  readonly backups?: (() => Promise<Pick<LocalBackups, 'data' | 'configure'>>) | undefined;
  readonly chronicle?: Pick<Chronicle, 'note'> | undefined;
  /** Called after each check of the cluster's state, and while this member copies data. */
  readonly onReport: (local: LocalView, doing: string, problem?: string) => void;
  /** Tells systemd's watchdog that the loop is alive: in each iteration, and every second during a copy or rewind. */
  readonly onTurn: () => void;
  readonly log: Log;
}

/** Each attempt to copy costs the primary a checkpoint. */
const ROOM_RETRY: Milliseconds = 60_000;

/** The actions of the control loop that replace this member's data. Each first gives up the right to be promoted. */
export class DataRepair {
  readonly #options: DataRepairOptions;
  readonly #isRetry: () => boolean;
  #noRoom: { readonly error: NoRoom; readonly until: Milliseconds } | undefined;

  constructor(options: DataRepairOptions, isRetry: () => boolean) {
    this.#options = options;
    this.#isRetry = isRetry;
  }

  /** Why the last copy did not fit, until the next attempt is due. */
  get noRoom(): NoRoom | undefined {
    return monotonic() < (this.#noRoom?.until ?? 0) ? this.#noRoom?.error : undefined;
  }

  /** Copies the data to a member that has none. */
  async fill(primary: string, local: LocalView, signal: AbortSignal): Promise<void> {
    await this.#leaveRecord(signal);
    const permit = await this.#permit(primary, local, {}, signal);
    if (permit === undefined) return;
    const old = local.state === 'empty' ? 'keep' : 'unusable';
    const isIntact = old === 'unusable' && this.#options.observer.hasOwnChanges;
    if (isIntact || !(await this.#fromBackup(permit, primary, local, old, signal)))
      await this.#copy(permit, primary, local, signal);
  }

  /** Call this before a start: with a restore_command, PostgreSQL would skip commits that the primary has lost. */
  async keepsCommits({ primary, keepsCommits }: View, signal: AbortSignal): Promise<boolean> {
    const record = this.#options.shared.trusted;
    if (keepsCommits === true || primary !== 'works' || record?.unproven === undefined)
      return keepsCommits === true;
    // This member may be needed at once if the primary does not answer. A repair would look again.
    const found = await this.#examine(record.primary, false, signal).catch(() => undefined);
    return found?.kind === 'kept';
  }

  async #examine(source: string, hasDiverged: boolean, signal: AbortSignal): Promise<DataEvidence> {
    const { shared, observer, chronicle, onTurn } = this.#options;
    const record = shared.trusted;
    if (record === undefined) return { kind: 'unreadable', why: 'etcd has no record to trust' };
    const wasKept = (await observer.commits.kept()) !== undefined;
    const examining = observer.commits.examine(record, upstreamOf(shared, source), hasDiverged, signal);
    const found = await withHeartbeat(onTurn, examining);
    if (found.kind === 'kept' && !wasKept)
      chronicle?.note('repair', `pgcm keeps data: ${describeLostCommits(found.commits)}`);
    return found;
  }

  /**
   * Call this once the member has left the record, and PostgreSQL has stopped.
   * @returns undefined if the member has commits to keep. The control loop's next look finds them.
   * @throws PgcmError `conflict` if the data must stay for another reason, and `refused` to end an order
   */
  async #permit(
    source: string,
    { state }: LocalView,
    { order, hasDiverged = false }: { order?: ReplaceEvidence['order']; hasDiverged?: boolean },
    signal: AbortSignal,
  ): Promise<ReplacePermit | undefined> {
    const { member, shared, observer } = this.#options;
    const isGone = state === 'empty' || (state === 'unfinished' && !observer.hasOwnChanges);
    const data: DataEvidence = isGone ? { kind: 'none' } : await this.#examine(source, hasDiverged, signal);
    signal.throwIfAborted();
    const restoredAfter = shared.coordination?.spec?.restored?.before;
    const permit = mayReplaceData({ member, source, record: shared.trusted, data, order, restoredAfter });
    if (typeof permit !== 'string') return permit;
    const text = `the data of ${member} must not be replaced, because ${permit}`;
    if (data.kind !== 'kept' || data.commits.isGivenUp)
      throw new PgcmError('conflict', `${text}. See: pgcm status`);
    if (order === undefined) return undefined;
    throw new PgcmError('refused', `${text}. ${adviceForKept(member)}`);
  }

  /** @returns false if there is no suitable backup, or its restore has failed */
  async #fromBackup(
    permit: ReplacePermit,
    primary: string,
    local: LocalView,
    old: OldData,
    signal: AbortSignal,
  ): Promise<boolean> {
    const { member, shared, backups, server, orders, chronicle, onReport, onTurn, log } = this.#options;
    const known = shared.coordination;
    const policy = known?.spec?.backup;
    if (backups === undefined || policy?.isOn !== true || !newsOf(known ?? {}).state?.backups.length)
      return false;
    const began = monotonic();
    const onProgress = (step: string, percent: number): void => {
      orders?.answerWithoutData();
      onReport(local, step.startsWith('copying') ? `${step}: ${percent} % of the newest backup` : step);
    };
    try {
      const tool = await backups();
      await tool.configure(policy, signal);
      const isFilled = await withHeartbeat(
        onTurn,
        server.replacing(
          () => tool.data.fill(upstreamOf(shared, primary), onProgress, signal, permit, old),
          signal,
        ),
      );
      if (!isFilled) return false;
      await this.#options.observer.commits.forget();
    } catch (error) {
      signal.throwIfAborted();
      log.warn(
        events.nativeCopy,
        { primary, error: describeError(error) },
        `the backup could not be restored. So pgcm copies the data of ${primary}`,
      );
      return false;
    }
    chronicle?.note(
      'repair',
      `${member} has got its data from the newest backup${because(permit, local)}`,
      monotonic() - began,
    );
    return true;
  }

  /** The primary from before a restore keeps its data, whenever it returns. */
  async #keepsOldData(signal: AbortSignal): Promise<boolean> {
    const { member, shared, backups, server } = this.#options;
    const restored = shared.coordination?.spec?.restored;
    if (
      restored?.keeper !== member ||
      backups === undefined ||
      (shared.trusted?.timeline ?? 0) <= restored.before
    )
      return false;
    const { data } = await backups();
    return server.replacing(() => data.keepIfOlder(restored, signal), signal);
  }

  async rebuild(primary: string, local: LocalView, signal: AbortSignal): Promise<void> {
    const { server, orders } = this.#options;
    // Read together with the order, so that the consent cannot be that of a later operation.
    const discards = orders?.discardsData === true;
    const work = async (on: AbortSignal): Promise<void> => {
      await this.#leaveRecord(on);
      await server.stop('fast', signal);
      const permit = await this.#permit(primary, local, { order: discards ? 'discard' : 'rebuild' }, on);
      if (permit === undefined) return;
      await this.#keepsOldData(signal);
      const stopped = { ...local, state: 'stopped', streams: false } as const;
      if (
        orders?.wantsBackup !== true ||
        !(await this.#fromBackup(permit, primary, stopped, discards ? 'discard' : 'keep', on))
      )
        await this.#copy(permit, primary, stopped, on, discards);
      this.#noRoom = undefined;
    };
    // After any other error, such as the loss of the primary, the copy begins again.
    await orders?.obey(work, signal).catch((error: unknown) => {
      if (!hasCode(error, 'refused')) throw error;
      orders.refuse(error);
    });
  }

  /**
   * Repairs this member's data with pg_rewind, or with a full copy from the primary. Stops PostgreSQL cleanly first, as
   * pg_rewind requires.
   */
  async repair(primary: string, local: LocalView, signal: AbortSignal): Promise<void> {
    const { server, shared, observer, director, orders, log } = this.#options;
    const { difference: why, needsCopy, lacksWalAfter } = observer.stream;
    const { noRoom } = this;
    if (needsCopy && noRoom !== undefined) {
      if (orders?.open?.kind === 'rebuild') return this.rebuild(primary, local, signal);
      orders?.answerWithoutData();
      throw noRoom;
    }
    const began = monotonic();
    const allowed = director?.repairs ?? { rewind: true, copy: true };
    await this.#leaveRecord(signal);
    await server.stop('fast', signal);
    const permit = await this.#permit(primary, local, { hasDiverged: lacksWalAfter === undefined }, signal);
    if (permit === undefined) return;
    const isKept = await this.#keepsOldData(signal);
    if (
      !isKept &&
      lacksWalAfter !== undefined &&
      (await this.#fromBackup(permit, primary, local, lacksWalAfter, signal))
    )
      return;
    if (isKept || needsCopy || !allowed.rewind) return this.#copy(permit, primary, local, signal);
    try {
      await this.#transfer(signal, (on) => server.rewind(upstreamOf(shared, primary), on, permit));
      await observer.commits.forget();
      log.info(
        events.nativeRepaired,
        { primary, why },
        `pg_rewind has repaired the following problem: ${why}`,
      );
      this.#options.chronicle?.note(
        'repair',
        `pg_rewind has repaired ${this.#options.member}: ${why}${because(permit, local)}`,
        monotonic() - began,
      );
    } catch (error) {
      if (!hasCode(error, 'refused') || !allowed.copy) throw error;
      const text = `pg_rewind has failed. So pgcm copies all data of ${primary}`;
      log.warn(events.nativeRepaired, { primary, error: describeError(error) }, text);
      await this.#copy(permit, primary, local, signal);
    }
  }

  async #copy(
    permit: ReplacePermit,
    primary: string,
    local: LocalView,
    signal: AbortSignal,
    discards = false,
  ): Promise<void> {
    const { member, server, shared, orders, chronicle, onReport, log } = this.#options;
    const began = monotonic();
    if (!this.#isRetry()) log.info(events.nativeCopy, { primary }, `copying the data of ${primary}`);
    const onProgress = ({ copied, total }: CopyProgress): void => {
      const percent = Math.min(99, Math.floor((100 * copied) / Math.max(total, 1)));
      orders?.answerWithoutData();
      onReport(local, `copying the data of ${primary}: ${percent} % of ${Math.ceil(total / 2 ** 20)} MB`);
    };
    try {
      await this.#transfer(signal, (on) =>
        server.copy(upstreamOf(shared, primary), onProgress, on, permit, discards),
      );
    } catch (cause) {
      if (!(cause instanceof NoRoom) || discards || orders === undefined) throw cause;
      const flags =
        shared.coordination?.spec?.backup?.isOn === true ? '--discard-data --use-backup' : '--discard-data';
      const error = new NoRoom(
        `${cause.message}. Or give up the old data first: pgcm rebuild ${member} ${flags}`,
      );
      this.#noRoom = { error, until: monotonic() + ROOM_RETRY };
      throw error;
    }
    await this.#options.observer.commits.forget();
    log.info(events.nativeCopy, { primary }, `the copy of the data of ${primary} is complete`);
    chronicle?.note(
      'repair',
      `${member} has copied the data of ${primary}${because(permit, local)}`,
      monotonic() - began,
    );
  }

  /** A copy or a rewind sits out a silent primary, but not one that the cluster has replaced. */
  #transfer(signal: AbortSignal, work: (signal: AbortSignal) => Promise<void>): Promise<void> {
    const { shared, onTurn } = this.#options;
    const [source, replaced] = [shared.trusted?.primary, new AbortController()];
    const beat = (): void => {
      onTurn();
      const now = shared.trusted?.primary;
      if (source && now && now !== source)
        replaced.abort(
          new PgcmError(
            'unavailable',
            `${now} has replaced ${source}, from which this member was reading data`,
          ),
        );
    };
    return withHeartbeat(beat, withEither(signal, replaced.signal, work));
  }

  #leaveRecord(signal: AbortSignal): Promise<void> {
    const { store, member, shared } = this.#options;
    return leaveRecord(store, member, (reading: EntitlementReading) => shared.see(reading), signal);
  }
}

/** The end of an entry in the history. */
function because({ reason }: ReplacePermit, { state }: LocalView): string {
  return state === 'empty' ? '' : `. Its old data could go, because ${reason}`;
}

/** @throws PgcmError `unavailable` if the member is not in the member list in etcd */
export function upstreamOf(shared: SharedState, name: string): Upstream {
  const found = shared.upstream(name);
  if (found === undefined) throw new PgcmError('unavailable', `the address of ${name} is not known yet`);
  return found;
}
