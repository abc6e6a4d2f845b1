import type {
  Coordination,
  CoordinationStore,
  ListedMember,
  MemberReport,
} from '../domain/cluster/coordination.js';
import type { MoveRequest } from '../domain/cluster/move-request.js';
import {
  CLAIM_LIFETIME,
  whyOlder,
  type Claim,
  type Entitlement,
  type EntitlementReading,
  type EntitlementStore,
  type SeenRecord,
} from '../domain/replication/entitlement.js';
import type { LastKnown } from '../domain/replication/last-known.js';
import { running, sparedBy, type Operation } from '../domain/operations/operation.js';
import type { Upstream } from '../domain/server.js';
import { memberIn, rankOf, type MemberSpec, type SyncPolicy } from '../domain/operations/spec.js';
import type { Milliseconds } from '../domain/time.js';
import { holdsClients, isStartingAnew, RESTART_PAUSE } from '../domain/operations/upgrade.js';
import { monotonic } from '../util/time/clock.js';
import { WaitingClients } from '../util/tasks/waiting-clients.js';

/**
 * The maximum lifetime of a claim. Before its promotion, a standby reserves the next timeline by writing a claim into
 * the entitlement record in etcd. A claim fails if it expires or is replaced before the promotion is complete. Each
 * failure doubles the lifetime of the next claim, up to this limit.
 */
const CLAIM_VALID_AT_MOST: Milliseconds = 30_000;

/** How long a sign of progress keeps a claim valid. It covers the time to the next one, and a slow write to etcd. */
const CLAIM_RENEWED_FOR: Milliseconds = 12_000;

/**
 * If etcd has not answered for this long, the entitlement record counts as unreadable. A healthy etcd is never silent
 * for so long, because `pgcm supervise` calls etcd at shorter intervals to renew a lease.
 */
const MAX_ETCD_SILENCE: Milliseconds = 5_000;

/**
 * The maximum time for which a member postpones restarts and repairs while another member is being promoted. Such work
 * would slow down the promotion, and clients would wait longer.
 */
export const MAX_REPAIR_DELAY: Milliseconds = 2_000;

/**
 * How long the target of a handover may take for its promotion, before another member may try. The time must be long
 * enough for a restart of pgcm on the target, and short enough for the old primary to return within the pause.
 */
const TARGET_PATIENCE: Milliseconds = 5_000;

/** How long a primary that restarts in place may show no progress, before a standby takes over. */
const RESTART_PATIENCE: Milliseconds = 15_000;

/** The primary that this operation restarts in place. Its standbys may have the fault that the restart is to cure. */
const inPlace = (operation: Operation | undefined): string | undefined =>
  operation?.kind === 'restart' && ['alone', 'in-place'].includes(operation.phase)
    ? operation.from
    : undefined;

export interface SharedStateOptions {
  readonly member: string;
  readonly record: Pick<EntitlementStore, 'follow'>;
  readonly coordination: Pick<CoordinationStore, 'follow'>;
  /**
   * A file outside the data directory. It identifies the newest entitlement record that this member has seen. If the
   * record in etcd is older, pgcm can tell that etcd was restored from a backup.
   */
  readonly memory: {
    read(signal: AbortSignal): Promise<SeenRecord | undefined>;
    write(seen: SeenRecord): Promise<void>;
  };
  /** The time of etcd's last answer, on the monotonic clock. */
  readonly heardAt: () => Milliseconds | undefined;
  /** Called whenever this member sees a change in etcd. */
  readonly onChange: () => void;
}

/** What this member knows from etcd. */
export class SharedState {
  /** A switchover requests its move when all proxies have paused, and withdraws it when all have resumed. */
  readonly waitingClients = new WaitingClients();
  readonly #options: SharedStateOptions;
  #record: EntitlementReading | undefined;
  #coordination: Coordination | undefined;
  #seen: SeenRecord | undefined;
  #recalled: LastKnown | undefined;
  /** The claim of the promotion in progress, and when this member first saw it. */
  #claim: (Claim & { readonly since: Milliseconds }) | undefined;
  /** For each member that reports a promotion: its last progress, and when this member first saw that. */
  #promoting = new Map<string, { readonly progress: string | undefined; readonly since: Milliseconds }>();
  /** How many claims of each member have failed since the last promotion. */
  readonly #failedClaims = new Map<string, number>();
  /** The time at which this member first saw the current request to move the primary. */
  #moveSince: Milliseconds = 0;
  /** The last report of the primary that restarts in place. It outlasts a restart of pgcm there. */
  #restarting: MemberReport | undefined;
  /** Changes with the phase of the running operation, and whenever a restart in place advances. */
  #stage = '';
  /** The time at which this member first saw `#stage`. */
  #phaseSince: Milliseconds = 0;
  #remembered: Promise<void> = Promise.resolve();

  constructor(options: SharedStateOptions) {
    this.#options = options;
  }

  /** The entitlement record, or undefined until it has been read from etcd. */
  get record(): EntitlementReading | undefined {
    return this.#record;
  }

  get coordination(): Coordination | undefined {
    return this.#coordination;
  }

  /** Whether both `record` and `coordination` have been read from etcd at least once. */
  get isComplete(): boolean {
    return this.#record !== undefined && this.#coordination !== undefined;
  }

  /** The newest record that this member has ever seen. */
  get seen(): SeenRecord | undefined {
    return this.#seen;
  }

  /** What etcd told this member before pgcm was restarted. Use it only until etcd answers. */
  get recalled(): LastKnown | undefined {
    return this.#recalled;
  }

  get maintenance(): boolean {
    return this.own.maintenance || ((this.#coordination ?? this.#recalled)?.maintenance ?? false);
  }

  /** What the spec says about this member. */
  get own(): MemberSpec {
    return memberIn(this.#coordination?.spec, this.#options.member);
  }

  /** How this member chooses its synchronous standbys while it is the primary. */
  get syncPolicy(): SyncPolicy {
    const { spec, operations } = this.#coordination ?? {};
    return {
      strict:
        isStartingAnew(running(operations)) ||
        (spec?.syncMode === undefined ? undefined : spec.syncMode === 'strict'),
      wanted: spec?.syncStandbys,
      rank: (name) => rankOf(spec, name, this.#options.member, sparedBy(running(operations))),
    };
  }

  /** The primary that has stopped for an upgrade or a restart in place, as long as it has the first chance to be promoted again. */
  get returning(): string | undefined {
    const operation = running(this.#coordination?.operations);
    const primary = this.trusted?.primary ?? '';
    const report = this.report(primary);
    if (inPlace(operation) === primary) {
      // Behind a pause, a start that has failed is tried again with the last working settings.
      const unpaused = this.#restarting?.problem === undefined ? RESTART_PATIENCE : 0;
      const patience = holdsClients(operation) ? RESTART_PAUSE : unpaused;
      return monotonic() - this.#phaseSince < patience ? primary : undefined;
    }
    const isUpgrading =
      operation?.kind === 'upgrade' && holdsClients(operation) && operation.phase !== 'pause';
    return isUpgrading && report !== undefined && monotonic() - this.#phaseSince < TARGET_PATIENCE
      ? primary
      : undefined;
  }

  /** The member from which PostgreSQL should stream when it starts. */
  get source(): Upstream | undefined {
    if (this.isComplete) return this.upstream(this.trusted?.primary ?? '');
    const { primary, highest } = this.#recalled ?? {};
    // If this member has seen a later claim, the recalled primary has probably been replaced.
    return highest === this.#seen?.timeline && primary?.name !== this.#options.member ? primary : undefined;
  }

  /** The record, if it can be trusted. */
  get trusted(): Entitlement | undefined {
    return this.whyUntrusted === undefined && this.#record?.kind === 'record'
      ? this.#record.record
      : undefined;
  }

  /** Why the record in etcd must not be used. Returns undefined if the record is fine or does not exist. */
  get whyUntrusted(): string | undefined {
    if (this.#record?.kind === 'bad') return this.#record.why;
    return this.#record?.kind === 'record' ? whyOlder(this.#record.record, this.#seen) : undefined;
  }

  /**
   * Resolves once the newest record has been saved to the local disk. Await this promise before you act on the record.
   * Otherwise, after a crash, this member could accept an older record than the one that it has acted on.
   * @throws PgcmError if this member could not store the newest record that it has seen
   */
  get remembered(): Promise<void> {
    // If the last write failed, retry it. A full disk may have room again.
    return this.#remembered.catch(() => this.#store());
  }

  get hearsEtcd(): boolean {
    return this.silence < MAX_ETCD_SILENCE;
  }

  /** The time since etcd last answered. */
  get silence(): Milliseconds {
    return monotonic() - (this.#options.heardAt() ?? 0);
  }

  /** Whether a promotion has begun, and its claim is still valid. The claim may come from any member, even this one. */
  get isClaimed(): boolean {
    const claim = this.#claim;
    const failed = [...this.#failedClaims.values()].reduce((sum, count) => sum + count, 0);
    const valid = Math.min(CLAIM_VALID_AT_MOST, CLAIM_LIFETIME * 2 ** failed);
    return claim !== undefined && (monotonic() - claim.since < valid || this.isClaimRenewed);
  }

  /** Whether the claiming member reports that its promotion advances. No commit depends on this, only progress. */
  get isClaimRenewed(): boolean {
    const sign = this.#promoting.get(this.#claim?.member ?? '');
    return sign !== undefined && monotonic() - sign.since < CLAIM_RENEWED_FOR;
  }

  /** How many claims of the member `name` have failed since the last promotion. */
  failedClaims(name: string): number {
    const hasExpired = this.#claim?.member === name && !this.isClaimed;
    return (this.#failedClaims.get(name) ?? 0) + (hasExpired ? 1 : 0);
  }

  member(name: string): ListedMember | undefined {
    return this.#coordination?.members.find((member) => member.name === name);
  }

  report(name: string): MemberReport | undefined {
    return this.#coordination?.reports.find((report) => report.name === name);
  }

  upstream(name: string): Upstream | undefined {
    const member = this.member(name);
    return member && { name, address: member.address, port: member.port };
  }

  /** Reads the newest record that this member had seen before pgcm was restarted. Call this method before `run`. */
  async recall(signal: AbortSignal, lastKnown?: LastKnown): Promise<void> {
    this.#seen = await this.#options.memory.read(signal);
    this.#recalled = lastKnown?.system === this.#seen?.system ? lastKnown : undefined;
  }

  /** The switchover request, if it names the current primary and timeline. */
  get move(): MoveRequest | undefined {
    const record = this.trusted;
    return this.#coordination?.moves.find(
      ({ from, timeline }) => from === record?.primary && timeline === record.timeline,
    );
  }

  /** The switchover request whose target is this member. */
  get requested(): MoveRequest | undefined {
    const { move } = this;
    if (move?.to !== this.#options.member) return undefined;
    // If the old primary is back as a standby, this member may stream from it. That stream would not end.
    const isOver = this.report(move.from)?.state === 'standby';
    return isOver ? { ...move, handover: 0 } : move;
  }

  /** Whether the primary may have shut down for `move`, and the target still has time to take over. */
  get isMoveYoung(): boolean {
    const limit = this.move?.handover;
    return limit !== undefined && monotonic() - this.#moveSince < limit + TARGET_PATIENCE;
  }

  /**
   * Whether a switchover to another member has just begun. If so, this member suspends its control loop. The loop's
   * checks and reports would slow down the switchover while clients wait.
   */
  get clientsWaitForAnother(): boolean {
    const move = this.#coordination?.moves.find(({ to }) => to !== this.#options.member);
    return move !== undefined && this.waitingClients.comeFirst;
  }

  async run(signal: AbortSignal): Promise<void> {
    const { record, coordination, onChange } = this.#options;
    await Promise.all([
      record.follow((reading) => this.see(reading), signal),
      coordination.follow((found) => {
        if (found.moves[0]?.id !== this.#coordination?.moves[0]?.id) this.#moveSince = monotonic();
        this.#coordination = found;
        this.#noteStage(running(found.operations));
        this.waitingClients.see(found.moves[0]?.id);
        this.#notePromotions(found.reports);
        onChange();
      }, signal),
    ]);
  }

  /**
   * Accepts a record from etcd. Records usually arrive through the etcd watch, which lags a little. To avoid this lag,
   * code that writes a new record also passes it directly to this method.
   */
  see(reading: EntitlementReading): void {
    if (reading.kind === 'record' && this.#record?.kind === 'record') {
      if (reading.revision < this.#record.revision) return;
      const isKnown = reading.record.counter === this.#record.record.counter;
      if (isKnown && reading.revision === this.#record.revision) return;
    }
    const before = this.#record;
    this.#record = reading;
    if (reading.kind === 'record') {
      this.#noteClaim(reading.record, before?.kind === 'record' ? before.record : undefined);
      this.#remember(reading.record);
    }
    this.#options.onChange();
  }

  #noteStage(operation: Operation | undefined): void {
    const name = inPlace(operation);
    this.#restarting = name === undefined ? undefined : (this.report(name) ?? this.#restarting);
    const stage = [operation?.phase, this.#restarting?.progress, this.#restarting?.answer?.order].join();
    if (stage !== this.#stage) [this.#stage, this.#phaseSince] = [stage, monotonic()];
  }

  #notePromotions(reports: readonly MemberReport[]): void {
    const before = this.#promoting;
    this.#promoting = new Map();
    for (const { name, progress } of reports.filter(({ isPromoting }) => isPromoting === true)) {
      const known = before.get(name);
      this.#promoting.set(
        name,
        known !== undefined && known.progress === progress ? known : { progress, since: monotonic() },
      );
    }
  }

  #noteClaim({ claim, timeline }: Entitlement, before: Entitlement | undefined): void {
    if (timeline !== before?.timeline) this.#failedClaims.clear();
    if (claim?.timeline === this.#claim?.timeline) return;
    if (this.#claim !== undefined && timeline === before?.timeline) {
      const { member } = this.#claim;
      this.#failedClaims.set(member, (this.#failedClaims.get(member) ?? 0) + 1);
    }
    this.#claim = claim && { ...claim, since: monotonic() };
  }

  #remember(record: Entitlement): void {
    if (whyOlder(record, this.#seen) !== undefined) return;
    const { system, counter, highest: timeline } = record;
    if (counter === this.#seen?.counter && timeline === this.#seen.timeline) return;
    this.#seen = { system, timeline, counter };
    // A failed write can be ignored here. The getter `remembered` retries the write, and throws if the retry fails.
    this.#store().catch(() => undefined);
  }

  /** Stores `#seen`. Each write begins after the one before it has ended. */
  #store(): Promise<void> {
    const newest = this.#seen;
    this.#remembered = this.#remembered
      .catch(() => undefined)
      .then(() => newest && this.#options.memory.write(newest));
    return this.#remembered;
  }
}
