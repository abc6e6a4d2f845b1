import type { SortVerdict } from '../../domain/checks/sort-order.js';
import { extraSilence } from '../../domain/cluster/host-probe.js';
import { memberIn } from '../../domain/operations/spec.js';
import type { LocalAnswer, PostgresSnapshot, StreamSource } from '../../domain/replication/local-role.js';
import type { MemberWal } from '../../domain/replication/own-wal.js';
import type { Fitness, Server, ServerState } from '../../domain/server.js';
import type { Milliseconds } from '../../domain/time.js';
import { Backlog } from '../decide/backlog.js';
import type { View } from '../decide/decide.js';
import type { WalContest } from './wal/contest.js';
import type { OwnCommits } from './wal/own-commits.js';
import { onlyState, type LocalView } from './local-view.js';
import { AccessWatch, type AccessWatchOptions } from './access-watch.js';
import { PrimaryCheck, type Loss, type PrimaryCheckOptions } from './primary/primary-check.js';
import type { PrimaryVerdict } from './primary/verdict.js';
import { StreamCheck } from './stream-check.js';
import type { WalProof } from './wal/proof.js';
import { WalWatch } from './wal/wal-watch.js';
import { formatDuration } from '../../domain/spans.js';
import { monotonic } from '../../util/time/clock.js';
import { Latest } from '../../util/tasks/latest.js';
import type { ServerAccess } from '../../domain/checks/server-access.js';
import { reported } from '../../domain/problems/members/reports.js';

export interface ObserverOptions extends AccessWatchOptions, PrimaryCheckOptions {
  readonly server: AccessWatchOptions['server'] &
    Pick<Server, 'look' | 'compare' | 'compareReplay' | 'hasWal'>;
  readonly wal: MemberWal;
  /** The result of the last check of PostgreSQL's settings. */
  readonly fitness: () => Fitness;
  /** Whether a disk explains why this primary hangs. A restart would not help then. */
  readonly waitsForDisk?: () => boolean;
  /** Whether at least one promotable standby is not streaming from this member. */
  readonly lacksStandby: (signal: AbortSignal) => Promise<boolean>;
  /** Whether this primary should shut down for a switchover now. */
  readonly isHandingOver?: () => boolean;
  /** Whether this primary cannot serve, while an entitled standby could. */
  readonly cannotServe?: () => boolean;
  /** The order that this member has yet to carry out. */
  readonly order?: () => View['order'];
  readonly isHalted?: () => boolean;
  readonly sorting?: () => SortVerdict | undefined;
  /** @param system that of the local data, if it is known */
  readonly upgrade?: (system?: string) => View['upgrade'];
  /** Called after this member has compared its data with the data of the primary. */
  readonly onCompared: () => void;
  readonly onLook?: (local: LocalView) => void;
  /** The option isolation-timeout. */
  readonly isolation: Milliseconds;
  /** The option postgres-data-dir. It is used only in messages. */
  readonly dataDirectory: string;
}

/**
 * pgcm warns if the clock skew between a standby and the primary reaches this value. The skew is measured as the time
 * between sending and receiving the last replication message. If a host froze between these two moments, the freeze
 * looks like clock skew. pgcm then warns although the clocks are right. This warning can last until PostgreSQL closes
 * the connection between the standby and the primary.
 */
const MINUTE: Milliseconds = 60_000;

/** Collects the state of PostgreSQL, etcd and the primary. `decide()` chooses the next action from this state. */
export class Observer {
  readonly #options: ObserverOptions;
  readonly stream: StreamCheck;
  readonly proof: WalProof;
  readonly commits: OwnCommits;
  readonly contest: Pick<WalContest, 'passOver'>;
  readonly #wal: WalWatch;
  readonly #backlog = new Backlog();
  readonly #running: AccessWatch;
  readonly #primary: PrimaryCheck;
  /** The system identifier of the local data, if that differs from the record's. */
  #foreign: string | undefined;
  /**
   * Whether this member can be sure who the primary is. Always true while etcd answers. While etcd does not answer:
   * - On a primary, true as long as all promotable standbys stream from it.
   * - On a standby, true as long as the standby is streaming.
   */
  isSure = true;
  /**
   * True if pg_rewind failed before it changed any data. This member may then still have changes that no other member
   * has. A full copy from the primary would destroy those changes.
   */
  hasOwnChanges = false;
  /** Undefined if PostgreSQL has not answered the last query. */
  readonly snapshot = new Latest<PostgresSnapshot | undefined>(undefined);
  /** Undefined unless PostgreSQL ran at the last look. */
  get access(): ServerAccess | undefined {
    return this.#running.last?.access;
  }

  /** Whether PostgreSQL answered the last query. */
  get acceptsQueries(): boolean {
    return this.#running.last?.answer !== undefined;
  }

  get unansweredSince(): Milliseconds | undefined {
    return this.#running.unansweredSince;
  }

  get lastAnswer(): LocalAnswer | undefined {
    return this.#running.last?.answer;
  }

  /** Whether PostgreSQL was a primary at the last look. */
  get isPrimary(): boolean {
    return this.#running.last?.local.state === 'primary';
  }

  get loss(): Loss {
    return this.#primary.loss;
  }

  /** Undefined unless the record names another member as the primary. */
  get verdict(): PrimaryVerdict | undefined {
    return this.#primary.verdict;
  }

  constructor(options: ObserverOptions) {
    this.#options = options;
    this.#running = new AccessWatch(options, (sender) => this.#isDonor(sender));
    this.#primary = new PrimaryCheck(options, this.#running);
    this.stream = new StreamCheck(options);
    const { member, shared, server, wal, onCompared: onChange } = options;
    this.#wal = new WalWatch({ member, shared, server, wal, onChange });
    this.proof = this.#wal.proof;
    this.commits = this.#wal.commits;
    this.contest = this.#wal.contest;
  }

  async look(signal: AbortSignal): Promise<{ readonly view: View; readonly local: LocalView }> {
    const { shared, member, host } = this.#options;
    // A primary that wakes up within silence-timeout has not been replaced, and needs time to reach etcd again.
    const isolation = this.#options.isolation + extraSilence(host.silence);
    // In an upgrade, the data directory has a server of pg_upgrade, or lacks its control file.
    this.#foreign = undefined;
    const missedPrimary = this.#primary.isMissed;
    const before = this.#options.upgrade?.();
    const looked = before === undefined ? await this.#lookLocally(signal) : undefined;
    const upgrade = before ?? this.#options.upgrade?.(this.#foreign);
    const found = upgrade === undefined && looked !== undefined ? looked : this.#withoutLook();
    const record = shared.trusted;
    const { local, role } = found;
    this.#options.onLook?.(local);
    // `isClaimed` means that a standby has reserved the next promotion. Read the flag only once, because the
    // reservation can expire while this method runs.
    const { isClaimed } = shared;
    const primary = await this.#primary.look(record, local.state, isClaimed, signal);
    this.isSure =
      shared.hearsEtcd ||
      (local.state === 'primary' ? !(await this.#options.lacksStandby(signal)) : local.streams);
    const fitness = local.state === 'standby' || local.state === 'primary' ? this.#options.fitness() : {};
    const sorting = this.#options.sorting?.();
    // A running primary keeps the libraries that it has loaded. After a restart, it is barred like any other member.
    const barred =
      local.state === 'primary' || sorting?.barred === undefined
        ? undefined
        : reported('unfit-sort-order', member, { difference: sorting.difference });
    const isConfirmed = record?.primary === member && record.timeline === local.timeline;
    // An empty folder proves nothing, because its disk may only be unmounted.
    const isDiscarded = local.state === 'unfinished' && !this.hasOwnChanges;
    if (isConfirmed || isDiscarded) await this.commits.forget();
    const missesPrimary = missedPrimary && this.#primary.isMissed;
    const wal = await this.#wal.look(
      {
        ...{ record, local, answer: role, isGuarded: found.isGuarded, isConfirmed, missesPrimary },
        ...{ isBarred: barred !== undefined, isUpgrading: upgrade !== undefined },
      },
      signal,
    );
    const { keptCommits, donor } = wal.local;
    this.stream.mayHaveTwin = wal.needsCopy;
    const { access } = this;
    const view: View = {
      maintenance: shared.maintenance,
      record: this.#recordState(),
      local: local.state,
      isFrozen: access?.login?.cause === 'frozen' && this.#options.waitsForDisk?.() !== true,
      ...(access?.process.phase === 'draining' && { draining: access.process.role }),
      isConfirmed,
      isCutOff: local.state === 'primary' && !this.isSure && shared.silence >= isolation,
      primary,
      stream: wal.kept === undefined ? this.stream.look(local, record, primary, signal) : 'differs',
      isPromotable: wal.isPromotable,
      ...(wal.mayLackWal && { mayLackWal: true }),
      ...(wal.isUncompared && { isUncompared: true }),
      ...(donor !== undefined && donor.name !== this.stream.follows?.name && { hasNewDonor: true }),
      ...(keptCommits !== undefined && { keepsCommits: true }),
      ...(this.#backlog.isShrinking(local.position, local.replayed, monotonic()) && { hasBacklog: true }),
      needsRestart: fitness.needsRestart === true,
      isClaimed,
      ...(this.#primary.isBeingReplaced &&
        this.stream.follows?.name === record?.primary && { followsReplaced: true }),
      // If the target has not managed to replace a primary that has shut down, it loses its head start over the others.
      isRequested: shared.requested !== undefined && (shared.isMoveYoung || primary === 'works'),
      isReserved: shared.isMoveYoung || this.#awaitsReturn,
      ...(upgrade && { upgrade }),
      ...(barred !== undefined && { sortsOtherwise: true }),
      isHandingOver: this.#options.isHandingOver?.() === true,
      ...(this.#options.cannotServe?.() === true && { cannotServe: true }),
      isLeftAlone: memberIn(shared.coordination?.spec, member).maintenance,
      order: this.#options.order?.(),
      isHalted: this.#options.isHalted?.() === true,
    };
    const advice = local.advice ?? wal.advice ?? this.#adviceAbout(view, found.clockAhead) ?? fitness.advice;
    const unfit = local.unfit ?? fitness.unfit;
    const { isOldProgram, exposure } = fitness;
    const code = { ...(isOldProgram && { isOldProgram }), ...(exposure && { exposure }) };
    const sorts = sorting && { sortsOtherwise: sorting.difference };
    const hang = this.verdict?.state === 'suspect' && { suspectsHang: true };
    return {
      view,
      local: { ...local, advice, unfit: barred ?? unfit, ...code, ...sorts, ...hang, ...wal.local },
    };
  }

  /** Without a report, the primary's pgcm may only be restarting, unless its host is silent. */
  get #awaitsReturn(): boolean {
    const { shared, member, host } = this.#options;
    const { returning = member } = shared;
    return returning !== member && (shared.report(returning) !== undefined || host.state !== 'silent');
  }

  #isDonor({ host, port }: StreamSource): boolean {
    const { coordination, trusted } = this.#options.shared;
    const names = coordination?.members
      .filter((one) => one.address === host && one.port === port)
      .map(({ name }) => name);
    return trusted !== undefined && names?.[0] !== undefined && !names.includes(trusted.primary);
  }

  #adviceAbout({ record, local, primary }: View, clockAhead: Milliseconds): string | undefined {
    const { shared, member } = this.#options;
    if (shared.record?.kind === 'bad' && shared.record.isNewer === true) return shared.record.why;
    if (record === 'untrusted') {
      return `${shared.whyUntrusted ?? 'etcd has no record'}. On the member whose data you want to keep, run: pgcm adopt NAME`;
    }
    if (local !== 'standby' || primary !== 'works') return undefined;
    const upstream = shared.trusted?.primary ?? '';
    const { whyUnknown } = this.stream;
    if (whyUnknown !== undefined) return `This standby does not stream from ${upstream}: ${whyUnknown}`;
    if (Math.abs(clockAhead) < MINUTE) return undefined;
    const minutes = Math.round(Math.abs(clockAhead) / MINUTE) * MINUTE;
    const how = `${formatDuration(minutes)} ${clockAhead > 0 ? 'ahead of' : 'behind'}`;
    return `The clock of ${member} is ${how} the clock of ${upstream}. To see which clock is wrong: timedatectl`;
  }

  #recordState(): View['record'] {
    const { shared } = this.#options;
    const isMember = shared.seen !== undefined;
    if (!isMember && shared.record?.kind !== 'record') return 'missing';
    // pgcm must not act on the record in maintenance mode. `coordination` says whether this mode is on. So treat the
    // record as 'unreadable' until pgcm has also read `coordination` from etcd.
    const isKnown = shared.record !== undefined && shared.coordination !== undefined;
    if (!isKnown || !shared.hearsEtcd) return 'unreadable';
    if (shared.record.kind === 'missing') return 'untrusted';
    return shared.whyUntrusted === undefined ? 'good' : 'untrusted';
  }

  async #lookLocally(signal: AbortSignal): Promise<{
    readonly local: LocalView;
    readonly role: LocalAnswer | undefined;
    readonly isGuarded: boolean;
    readonly clockAhead: Milliseconds;
  }> {
    const { server } = this.#options;
    const state = await server.look(signal);
    this.hasOwnChanges = state.kind === 'unfinished' && state.isIntact;
    if (state.kind !== 'running') {
      return { ...this.#withoutLook(), local: this.#withoutPostmaster(state) };
    }
    const at = monotonic();
    const { access, local, answer } = await this.#running.look(state.isStopping === true, signal);
    this.snapshot.set(answer && { ...answer, at });
    const advice = this.#whyForeign(access.process.system);
    if (advice !== undefined) {
      this.#running.forget();
      return { ...nothing, local: { ...onlyState('foreign'), advice } };
    }
    if (answer?.receives === true) this.#primary.noteStream(answer.position);
    return { local, role: answer, isGuarded: state.isGuarded, clockAhead: answer?.clockAhead ?? 0 };
  }

  #withoutLook(): typeof nothing & { readonly local: LocalView } {
    this.#running.forget();
    this.snapshot.set(undefined);
    this.stream.forget();
    return { ...nothing, local: onlyState('stopped') };
  }

  #withoutPostmaster(state: Exclude<ServerState, { kind: 'running' }>): LocalView {
    if (state.kind === 'stopped') {
      const advice = this.#whyForeign(state.systemIdentifier);
      return advice === undefined ? onlyState('stopped') : { ...onlyState('foreign'), advice };
    }
    const lost = state.kind === 'empty' && this.#options.order?.() !== 'rebuild' ? state.lost : undefined;
    // `lost` is set if the data directory is empty but used to hold data. Report 'vanished' only if that data
    // belonged to this cluster. Another cluster's data was probably removed on purpose by an administrator.
    return lost !== undefined && lost.systemIdentifier === this.#system
      ? { ...onlyState('vanished'), advice: lost.advice }
      : onlyState(state.kind);
  }

  /** The system identifier of the cluster, or undefined if this member does not belong to a cluster yet. */
  get #system(): string | undefined {
    const { shared } = this.#options;
    return shared.trusted?.system ?? shared.seen?.system;
  }

  /** Returns advice for the administrator if the local data belongs to another cluster, and undefined otherwise. */
  #whyForeign(system: string): string | undefined {
    const own = this.#system;
    if (own === undefined || own === system) return undefined;
    this.#foreign = system;
    const { dataDirectory: data } = this.#options;
    return (
      `${data} belongs to another cluster: its system identifier is ${system} instead of ${own}. ` +
      `If you do not need this data here, stop the PostgreSQL that uses it, and run: mv ${data} ${data}.${system}`
    );
  }
}

const nothing = { role: undefined, isGuarded: false, clockAhead: 0 };
