import type { ClusterManager } from '../../domain/cluster/cluster.js';
import type { Probe } from '../../domain/cluster/node-api.js';
import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Postgres, Replication } from '../../domain/postgres.js';
import type { Milliseconds } from '../../domain/time.js';
import type { PostgresSnapshot } from '../../domain/replication/local-role.js';
import { anyChanged, Latest } from '../../util/tasks/latest.js';
import type { Service } from '../../util/tasks/service-group.js';
import { WakeUp } from '../../util/tasks/wake-up.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep } from '../../util/time/deadline.js';
import { retryForever, type Backoff } from '../../util/time/retry.js';
import { superviseRounds } from '../../util/tasks/rounds.js';

export interface PostgresMonitorOptions {
  readonly postgres: Pick<Postgres, 'state' | 'probe' | 'replication' | 'inspect' | 'dataDirectory'>;
  readonly manager?: Pick<ClusterManager, 'dataDirectory'> | undefined;
  /** The control loop's last reading, if pgcm runs PostgreSQL. */
  readonly snapshot?: Latest<PostgresSnapshot | undefined> | undefined;
  /** The option postgres-data-dir, or an empty string if it is not set. */
  readonly dataDirectory: string;
  readonly log: Log;
  readonly onChange: () => void;
  /** Called after each check, even if PostgreSQL did not answer. */
  readonly onIteration?: () => void;
  /** Called when PostgreSQL was the primary and can no longer be reached. */
  readonly onLost?: () => void;
}

/** Whether PostgreSQL was in recovery at the last check, or why this is unknown. `at` is the time of the query. */
export type RoleReading =
  | { readonly kind: 'never-asked' }
  | { readonly kind: 'answered'; readonly inRecovery: boolean; readonly at: Milliseconds }
  | { readonly kind: 'silent'; readonly why: string };

/** The replication state of the standby on this node, or why it is not known. `at` is the time of the query. */
export type ReplicaReading =
  | { readonly kind: 'unknown'; readonly why: string }
  | { readonly kind: 'known'; readonly replication: Replication; readonly at: Milliseconds };

const INTERVAL: Milliseconds = 250;

/** The control loop of a healthy member has replaced its snapshot by then. */
const SNAPSHOT_MAX_AGE: Milliseconds = superviseRounds.control + 100;

/** The monitor polls faster while it expects a promotion, because clients are waiting for the new primary. */
const FAST_POLLING: { readonly interval: Milliseconds; readonly span: Milliseconds } = {
  interval: 10,
  span: 60_000,
};

/**
 * After PostgreSQL changes its role, the monitor queries the data directory and the system identifier (the facts)
 * again. It waits this long first, so that the queries do not slow down a promotion.
 */
const FACTS_DELAY: Milliseconds = 1_000;

const FACTS_RETRY: Backoff = { min: 1_000, max: 10_000 };

/**
 * Watches PostgreSQL on this node, for the health checks. It also notices a promotion before an external cluster
 * manager reports it, which waits until its promotion script has finished.
 */
export class PostgresMonitor implements Service {
  readonly name = 'postgres-monitor';
  readonly #options: PostgresMonitorOptions;
  readonly #checkNow = new WakeUp();
  readonly #roleChanged = new WakeUp();
  /** The last answer to `probe`. Undefined before the first answer. */
  readonly #probed = new Latest<Probe | undefined>(undefined);
  #role: RoleReading = { kind: 'never-asked' };
  #replication: ReplicaReading = { kind: 'unknown', why: 'PostgreSQL was not asked yet' };
  #checkReplicationAt: Milliseconds = 0;
  #answeredAt: Milliseconds | undefined;
  /**
   * The timeline that PostgreSQL followed as a standby. Undefined until the monitor sees PostgreSQL as a standby. After
   * a promotion, `settle()` resets it to undefined.
   */
  #standbyTimeline: number | undefined;
  #promotedSince: Milliseconds | undefined;
  /** Undefined while PostgreSQL is down. */
  #timeline: number | undefined;
  #expectingUntil: Milliseconds = 0;
  #isLost = false;
  /** A snapshot cannot answer a call of `now()`, because its query may have begun earlier. */
  #mustAsk = true;
  #systemIdentifier: string | undefined;
  #dataDirectory: string | undefined;

  constructor(options: PostgresMonitorOptions) {
    this.#options = options;
  }

  get role(): RoleReading {
    return this.#role;
  }

  get replication(): ReplicaReading {
    return this.#replication;
  }

  /** The time at which the last successful check began. */
  get answeredAt(): Milliseconds | undefined {
    return this.#answeredAt;
  }

  /** The time at which this process saw PostgreSQL change from a standby to a primary that accepts writes. */
  get promotedSince(): Milliseconds | undefined {
    return this.#promotedSince;
  }

  /** The timeline of the primary on this node, or undefined if this node is not a primary. */
  get timeline(): number | undefined {
    return this.#inRecovery === false ? this.#timeline : undefined;
  }

  /**
   * PostgreSQL's system identifier, or undefined until PostgreSQL first answers. It is cached, so it is available even
   * while PostgreSQL is down.
   */
  get systemIdentifier(): string | undefined {
    return this.#systemIdentifier;
  }

  get #inRecovery(): boolean | undefined {
    return this.#probed.value?.inRecovery;
  }

  /**
   * Returns the path of the data directory. It is cached, so it is available even while PostgreSQL is down.
   * @throws PgcmError `unavailable` if postgres-data-dir is not set, and neither PostgreSQL nor the cluster manager has
   * reported the data directory
   */
  async dataDirectory(signal: AbortSignal): Promise<string> {
    const { dataDirectory, manager } = this.#options;
    const known = dataDirectory === '' ? this.#dataDirectory : dataDirectory;
    const found = known ?? (await manager?.dataDirectory(signal));
    if (found !== undefined) return found;
    throw new PgcmError(
      'unavailable',
      'the data directory is not known, because PostgreSQL has not answered since pgcm supervise was started: set postgres-data-dir',
    );
  }

  /** Called when the cluster manager reports the promotion. Clears `promotedSince`, which is no longer needed. */
  settle(): void {
    this.#promotedSince = undefined;
    if (this.#inRecovery === false) this.#standbyTimeline = undefined;
  }

  /**
   * Called when PostgreSQL is about to be promoted. The monitor then polls faster until it sees the promotion, but for
   * no longer than one minute.
   */
  expectPromotion(): void {
    this.#expectingUntil = monotonic() + FAST_POLLING.span;
  }

  /** Triggers an immediate check. Called when PostgreSQL may have stopped or been promoted. */
  now(): void {
    this.#mustAsk = true;
    this.#checkNow.now();
  }

  /** Waits until PostgreSQL accepts writes. @returns the state of PostgreSQL at that time */
  async promoted(ms: Milliseconds, signal: AbortSignal): Promise<Probe | 'timed-out' | 'aborted'> {
    const end = monotonic() + ms;
    for (;;) {
      const why = await this.#probed.changed(Math.max(0, end - monotonic()), signal);
      if (why !== 'changed') return why;
      if (this.#probed.value?.takesWrites === true) return this.#probed.value;
    }
  }

  async run(signal: AbortSignal): Promise<void> {
    await Promise.all([this.#check(signal), this.#readFacts(signal)]);
  }

  async #check(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      if ((await this.#followSnapshots(signal)) === 'aborted') return;
      this.#mustAsk = false;
      this.#checkNow.clear();
      const began = monotonic();
      try {
        await this.#checkRole(signal);
        this.#isLost = false;
      } catch (error) {
        this.#onSilence(error);
      }
      const took = monotonic() - began;
      await this.#checkReplication(signal);
      this.#options.onIteration?.();
      // If the check was slow, poll less often. Otherwise the queries could delay the promotion.
      const often = Math.min(INTERVAL, Math.max(FAST_POLLING.interval, 2 * took));
      // A failed check closes the connection, and a closed connection triggers an immediate check through `now()`.
      // Discard that trigger, or this loop would repeat the failing check without a pause.
      if (this.#role.kind === 'silent') await this.#checkNow.wait(0, signal);
      const isExpecting = monotonic() < this.#expectingUntil;
      await this.#checkNow.wait(isExpecting ? often : INTERVAL, signal);
    }
  }

  /**
   * While nothing changes, the control loop's reading serves both. The monitor asks by itself in any doubt, and while
   * the loop is busy, for example with a promotion.
   */
  async #followSnapshots(signal: AbortSignal): Promise<'aborted' | undefined> {
    const { snapshot, onIteration } = this.#options;
    while (snapshot?.value !== undefined && !this.#mustAsk && monotonic() >= this.#expectingUntil) {
      const { inRecovery, receives, lag, at } = snapshot.value;
      const left = at + SNAPSHOT_MAX_AGE - monotonic();
      if (left <= 0 || this.#role.kind !== 'answered' || !this.#isKnown(inRecovery)) break;
      if (at > this.#role.at) {
        this.#noteAnswer(inRecovery, at);
        if (inRecovery) this.#replication = { kind: 'known', replication: { receiving: receives, lag }, at };
      }
      onIteration?.();
      if ((await anyChanged([snapshot, this.#checkNow], signal, Math.ceil(left))) === 'aborted')
        return 'aborted';
    }
    return undefined;
  }

  #noteAnswer(inRecovery: boolean, at: Milliseconds): void {
    this.#role = { kind: 'answered', inRecovery, at };
    this.#answeredAt = at;
  }

  /** Whether the last probe still describes a server with this role. */
  #isKnown(inRecovery: boolean): boolean {
    const isPromotionComplete = this.#promotedSince !== undefined || this.#standbyTimeline === undefined;
    const isSame = inRecovery === this.#inRecovery && this.#timeline !== undefined;
    return isSame && (inRecovery || isPromotionComplete);
  }

  async #checkRole(signal: AbortSignal): Promise<void> {
    const { postgres } = this.#options;
    const at = monotonic();
    const { inRecovery } = await postgres.state(signal);
    this.#noteAnswer(inRecovery, at);
    if (!this.#isKnown(inRecovery)) this.#learn(await postgres.probe(signal));
  }

  #learn(probe: Probe): void {
    const { inRecovery, timeline, takesWrites } = probe;
    this.#timeline = timeline;
    if (inRecovery) {
      this.#standbyTimeline = timeline;
      this.#promotedSince = undefined;
    } else if (takesWrites && this.#standbyTimeline !== undefined) {
      this.#promotedSince = timeline > this.#standbyTimeline ? monotonic() : undefined;
      this.#expectingUntil = 0;
    }
    const isChanged = this.#inRecovery !== inRecovery;
    this.#probed.set(probe);
    if (!isChanged && this.#promotedSince === undefined) return;
    this.#options.log.info(events.roleChange, { role: inRecovery ? 'standby' : 'primary', timeline });
    this.#options.onChange();
    this.#roleChanged.now();
  }

  /**
   * Called when PostgreSQL does not answer. Logs nothing, because the cluster manager handles this problem, and the
   * health checks report it.
   */
  #onSilence(error: unknown): void {
    this.#promotedSince = undefined;
    this.#timeline = undefined;
    this.#role = { kind: 'silent', why: describeError(error) };
    if (this.#isLost || this.#inRecovery !== false || !hasCode(error, 'unavailable')) return;
    this.#isLost = true;
    this.#options.onLost?.();
  }

  async #checkReplication(signal: AbortSignal): Promise<void> {
    const at = monotonic();
    if (this.#role.kind !== 'answered' || !this.#role.inRecovery) {
      this.#replication = { kind: 'unknown', why: 'PostgreSQL was not a standby at the last check' };
      return;
    }
    if (at < this.#checkReplicationAt) return;
    this.#checkReplicationAt = at + superviseRounds.replay;
    try {
      const replication = await this.#options.postgres.replication(signal);
      this.#replication = { kind: 'known', replication, at };
    } catch (error) {
      this.#replication = { kind: 'unknown', why: describeError(error) };
    }
  }

  /**
   * Queries the path of the data directory and the system identifier at startup. Repeats the queries after each role
   * change, because the data may have been replaced, for example by pg_basebackup. These queries are slower than the
   * other checks, so they run in their own loop.
   */
  async #readFacts(signal: AbortSignal): Promise<void> {
    const { postgres } = this.#options;
    const read = async (on: AbortSignal): Promise<void> => {
      this.#dataDirectory = await postgres.dataDirectory(on);
      this.#systemIdentifier = (await postgres.inspect(on)).systemIdentifier;
    };
    while (!signal.aborted) {
      await retryForever(read, FACTS_RETRY, signal, () => undefined);
      await this.#roleChanged.wait(undefined, signal);
      await sleep(FACTS_DELAY, signal);
    }
  }
}
