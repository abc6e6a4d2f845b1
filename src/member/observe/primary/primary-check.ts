import type { Address } from '../../../domain/address.js';
import { extraSilence } from '../../../domain/cluster/host-probe.js';
import type { Entitlement } from '../../../domain/replication/entitlement.js';
import type { Milliseconds } from '../../../domain/time.js';
import { tryPort } from '../../../util/net/listens.js';
import { monotonic } from '../../../util/time/clock.js';
import type { View } from '../../decide/decide.js';
import { placeOf } from '../../decide/succession.js';
import type { SharedState } from '../../shared.js';
import type { AccessWatch } from '../access-watch.js';
import type { HostWatch } from './host-watch.js';
import { UNKNOWN } from '../local-view.js';
import type { SecondOpinion } from './second-opinion.js';

export interface PrimaryCheckOptions {
  readonly member: string;
  readonly shared: SharedState;
  readonly host: Pick<HostWatch, 'watch' | 'state'> &
    Partial<
      Pick<
        HostWatch,
        'heardAt' | 'presentFor' | 'silence' | 'areProbesWaiting' | 'isStuck' | 'stuckFor' | 'awakeFor'
      >
    >;
  readonly opinion: Pick<SecondOpinion, 'isAnswered'>;
  /** The option hang-timeout. */
  readonly hang: Milliseconds;
  /** Whether this member's own disk explains why it has not streamed. */
  readonly hasStalled?: () => boolean;
}

/** Why a member takes the primary for lost, and since when it has had no sign of life. */
export interface Loss {
  readonly why: string;
  readonly since: Milliseconds;
}

/** Promotable standbys try to become the primary one after another. This is the delay between their attempts. */
const PROMOTION_STAGGER: Milliseconds = 300;

/**
 * How long a standby lets a primary finish a shutdown that somebody else has begun. It then gets the last WAL, so no
 * asynchronous commit is lost, and no member needs a rewind. Clients wait meanwhile.
 */
const SHUTDOWN_GRACE: Milliseconds = 5_000;

const PORT_TIMEOUT: Milliseconds = 500;

/** Judges whether the primary works, as far as this member can tell. The entitlement record names the primary. */
export class PrimaryCheck {
  readonly #options: PrimaryCheckOptions;
  readonly #running: Pick<AccessWatch, 'last'>;
  #streamedAt: Milliseconds = monotonic();
  /** The end of this standby's WAL, and when it last moved. */
  #advanced: { readonly at: Milliseconds; readonly position: bigint } = { at: monotonic(), position: 0n };
  #lostSince: Milliseconds | undefined;
  /** Since when the primary has reported a shutdown. */
  #shutdownSince: Milliseconds | undefined;

  /** @param running the local PostgreSQL */
  constructor(options: PrimaryCheckOptions, running: Pick<AccessWatch, 'last'>) {
    this.#options = options;
    this.#running = running;
  }

  /** Whether the primary was lost at the last look, even if other standbys were to act first. */
  get isMissed(): boolean {
    return this.#lostSince !== undefined;
  }

  get loss(): Loss {
    const { shared, host } = this.#options;
    const since = this.#lostSince ?? monotonic();
    if (host.state === 'silent')
      return {
        why: 'its host did not answer within silence-timeout',
        since: Math.min(since, host.heardAt ?? since),
      };
    const report = shared.report(shared.trusted?.primary ?? '');
    if (report === undefined && host.isStuck === true)
      return { why: 'its pgcm did not answer, and its WAL had stopped arriving', since };
    const { state = 'gone', problem, unserved } = report ?? {};
    return {
      why:
        problem ??
        unserved ??
        `its PostgreSQL was ${['primary', 'remains'].includes(state) ? 'gone' : state}`,
      since,
    };
  }

  /**
   * The early warning of a hang that blocks pgcm on the primary too. The verdict comes only when the probes have filled
   * its queue. The warning moves with hang-timeout, as the verdict does, because a hold lasts only so long.
   */
  get suspectsHang(): boolean {
    const { shared, host, hang, hasStalled } = this.#options;
    const isPgcmStuck =
      host.areProbesWaiting === true && shared.report(shared.trusted?.primary ?? '') === undefined;
    const wouldSeeWal = this.#running.last?.answer?.receives === true && hasStalled?.() !== true;
    return isPgcmStuck && wouldSeeWal && this.#withoutWal >= hang / 2;
  }

  /** For how long this standby has been awake without getting new WAL. */
  get #withoutWal(): Milliseconds {
    return Math.min(monotonic() - this.#advanced.at, this.#options.host.awakeFor ?? Infinity);
  }

  /** Called whenever this standby is seen to stream. */
  noteStream(position: bigint): void {
    this.#streamedAt = monotonic();
    if (position !== this.#advanced.position) this.#advanced = { at: this.#streamedAt, position };
  }

  async look(
    record: Entitlement | undefined,
    local: View['local'],
    isClaimed: boolean,
    signal: AbortSignal,
  ): Promise<View['primary']> {
    const { member } = this.#options;
    if (record === undefined || local === 'primary') {
      this.#options.host.watch(undefined);
      this.#lostSince = undefined;
      return 'unknown';
    }
    const state = record.primary === member ? 'lost' : await this.#otherPrimary(record, signal);
    if (state !== 'lost') {
      this.#lostSince = undefined;
      return state;
    }
    const now = monotonic();
    // Each standby waits for those ahead of it before it reports the primary as lost. The wait starts at `#lostSince`. While a
    // promotion is in progress, keep restarting the wait. If that promotion fails, the standbys then try again
    // from the beginning, in a new order.
    if (this.#lostSince === undefined || isClaimed) this.#lostSince = now;
    return now - this.#lostSince >= this.#place(record) * PROMOTION_STAGGER ? 'lost' : 'unknown';
  }

  async #otherPrimary(record: Entitlement, signal: AbortSignal): Promise<View['primary']> {
    const { shared, host, opinion } = this.#options;
    const listed = shared.member(record.primary);
    const [, apiPort = ''] = /:(\d+)$/.exec(listed?.api ?? '') ?? [];
    host.watch(listed && { host: listed.address, port: Number(apiPort) });
    if (host.state === 'silent' && !opinion.isAnswered) return 'lost';
    const report = shared.report(record.primary);
    if (this.#awaitsLastWal(report?.state)) return 'unknown';
    if (report?.primaryOf === record.timeline) {
      // If the port of the failover API refuses connections, `pgcm supervise` has exited on the primary's host. In that
      // case, nothing updates the primary's status report in etcd. So check directly whether PostgreSQL still listens.
      const isAlone = host.state === 'refuses' && listed !== undefined;
      return isAlone && (await this.#isClosed(listed, record, signal)) ? 'lost' : 'works';
    }
    // The record names a primary, but that member does not report itself as the primary. If its report is up to date,
    // the primary is lost. A report from before the member's promotion proves nothing.
    const isCurrent = report !== undefined && report.state !== UNKNOWN && report.record >= record.timeline;
    if (isCurrent) return 'lost';
    // Check PostgreSQL's port only if the primary's host is reachable. Otherwise, a network fault could fail the check.
    if (listed === undefined || host.state === 'unknown' || host.state === 'silent') return 'unknown';
    if (await this.#isClosed(listed, record, signal)) return 'lost';
    // PostgreSQL's port is not closed, but that only proves that the kernel is alive.
    const isFrozen = report === undefined && this.#standsStill() && this.#options.hasStalled?.() !== true;
    return isFrozen ? 'lost' : 'unknown';
  }

  /** Whether this standby's stream has had no sign of a working primary for hang-timeout. */
  #standsStill(): boolean {
    const { host, hang } = this.#options;
    if (host.isStuck === true) {
      // A hanging disk can block the primary's commits and its pgcm, but no idle walsender. So only new WAL counts.
      // No probe would notice a pause of that host now, so both times must outlast one.
      return Math.min(this.#withoutWal - hang, host.stuckFor ?? Infinity) >= extraSilence(host.silence);
    }
    // A pause or a network fault also ends the stream, so only the time since the host's return counts.
    return Math.min(monotonic() - this.#streamedAt, host.presentFor ?? Infinity) >= hang;
  }

  #awaitsLastWal(primaryState: string | undefined): boolean {
    this.#shutdownSince = primaryState === 'stopping' ? (this.#shutdownSince ?? monotonic()) : undefined;
    const isRecent = this.#shutdownSince !== undefined && monotonic() - this.#shutdownSince < SHUTDOWN_GRACE;
    return isRecent && this.#running.last?.access.process.streams === true;
  }

  /**
   * Whether the primary's PostgreSQL refuses connections. Silence proves nothing here: the queue of a busy PostgreSQL
   * fills up. Each attempt adds to that queue, so a standby that streams from the primary makes none.
   */
  async #isClosed(
    { address, port }: { readonly address: Address; readonly port: number },
    { timeline }: Entitlement,
    signal: AbortSignal,
  ): Promise<boolean> {
    if (this.#running.last?.answer?.received === timeline) return false;
    return (await tryPort(address, port, PORT_TIMEOUT, signal)) === 'closed';
  }

  /** How many other standbys come before this member in the order of promotion. */
  #place(record: Entitlement): number {
    const { member, shared } = this.#options;
    if (shared.returning === member) return 0;
    const standbys = [...record.entitled.keys()].filter(
      (name) => name === member || (name !== record.primary && shared.report(name)?.state === 'standby'),
    );
    return placeOf(
      member,
      standbys.map((name) => ({
        name,
        failedClaims: shared.failedClaims(name),
        isUnfit: shared.report(name)?.unfit !== undefined,
        failures: shared.report(name)?.rehearsal?.failures,
        position: shared.report(name)?.position ?? 0n,
      })),
    );
  }
}
