import { describeError, hasCode, PgcmError } from '../../domain/errors.js';
import { events } from '../../domain/events.js';
import type { Log } from '../../domain/log.js';
import type { Revision } from '../../domain/routing/route.js';
import type { RouteProbe } from '../../domain/routing/route-probe.js';
import type { PauseRequests } from '../../domain/stores.js';
import {
  pauseIn,
  type PauseRequest,
  type ProxyPause,
  type ProxyWaits,
} from '../../domain/cluster/switchover.js';
import type { Milliseconds } from '../../domain/time.js';
import type { PauseReason } from '../../adapters/pgbouncer/pausing/active-pauses.js';
import type { PauseManager } from '../../adapters/pgbouncer/pausing/pause-manager.js';
import { monotonic } from '../../util/time/clock.js';
import { sleep, withLinkedSignal } from '../../util/time/deadline.js';
import { formatDuration } from '../../domain/spans.js';
import { anyChanged, Latest } from '../../util/tasks/latest.js';
import { LogOnce } from '../../util/tasks/log-once.js';
import { runServices, type Service } from '../../util/tasks/service-group.js';
import type { SessionEndpoint } from '../endpoints/session-endpoint.js';
import type { Outage } from './outage.js';
import type { VerifiedRoute } from '../routing/route-applier.js';

export interface PauseRequestHandlerOptions {
  /** The id of this proxy. Without it, the proxy also follows a request that is only for others. */
  readonly id?: string;
  readonly requests: PauseRequests;
  readonly pauses: Pick<PauseManager, 'hold' | 'release' | 'status' | 'paused' | 'longestWait'>;
  readonly verified: Latest<VerifiedRoute | undefined>;
  /**
   * Checks whether the primary accepts writes. If `pgcm failover` dies during a switchover, the paused clients continue
   * as soon as this check succeeds. If `probe` is undefined, the clients wait until the pause expires.
   */
  readonly probe: RouteProbe | undefined;
  /** See `HoldWatch.holdIfLost`. */
  readonly holdIfLost?: () => Promise<void>;
  readonly sessions?: Pick<SessionEndpoint, 'sessions' | 'untilHeld' | 'close'> | undefined;
  /** Called when this switchover has resumed the clients on its new route. */
  readonly onMoved?: (id: string) => void;
  readonly outage?: Pick<Outage, 'isOn' | 'forgetServers'>;
  readonly log: Log;
  /** The time between two checks by `probe`; by default 250 ms. */
  readonly probeInterval?: Milliseconds;
}

const PROBE_INTERVAL: Milliseconds = 250;
const RETRY_INTERVAL: Milliseconds = 100;

/**
 * The error that aborts the handling of a pause request when that request changes in etcd. It is created in advance,
 * because constructing an Error is slow and would make paused clients wait longer.
 */
const REQUEST_CHANGED = new PgcmError('aborted', 'the pause request has changed');

const EXPIRED = 'the pause has expired, so the clients continue';

/** The result of the last read from etcd. `request` is undefined if etcd contains no request. */
interface Reading {
  readonly request: PauseRequest | undefined;
  readonly at: Milliseconds;
}

/** The latest attempt of one switchover to pause the clients. */
interface SeenRequest {
  readonly attempt: number;
  /** The longest wait of a client in this attempt and the earlier ones. */
  longestWait: Promise<Milliseconds>;
  /** The expiry time of the pause, on the monotonic clock. Later updates of the request do not change this time. */
  readonly endsAt: Milliseconds;
  /** True once the attempt to pause has succeeded or failed. Only a new attempt pauses the clients again. */
  isDecided: boolean;
  /**
   * The etcd revision of a route (the address of the primary). Once PgBouncer uses that route, the clients may
   * continue. Undefined until `pgcm failover` has written this revision into its request.
   */
  release: Revision | undefined;
  /** Whether the proxy has begun to release the clients. A release cannot be undone. */
  isLetGo: boolean;
}

/**
 * How many past requests to remember. Restoring etcd from a backup can bring back an old request. The proxy must
 * recognize that request, so that it does not pause the clients again.
 */
const MAX_REMEMBERED_REQUESTS = 32;

/**
 * Pauses and resumes PgBouncer when a switchover asks for this through etcd. Ending an expired pause is left to
 * `PauseManager`.
 */
export class PauseRequestHandler implements Service {
  readonly name = 'pause-requests';
  /** The state that this proxy reports to `pgcm failover`: whether its clients are paused. */
  readonly pause = new Latest<ProxyPause>({ kind: 'running' });
  /** How long clients waited in the last switchover. */
  readonly waits = new Latest<ProxyWaits | undefined>(undefined);
  /** The id of the rehearsal that a switchover asks for. */
  readonly rehearsal = new Latest<string | undefined>(undefined);
  /** The phase of the request in etcd. Undefined while no switchover is under way. */
  phase: PauseRequest['phase'] | undefined;
  /** The target that the request names. */
  target: string | undefined;
  /**
   * Resolves after the first read from etcd. If that read finds a pause request, the promise also waits for the attempt
   * to pause the clients.
   */
  readonly ready: Promise<void>;
  readonly #options: PauseRequestHandlerOptions;
  readonly #log: Log;
  readonly #reading = new Latest<Reading | undefined>(undefined);
  readonly #seen = new Map<string, SeenRequest>();
  readonly #problems = new LogOnce();
  /** Aborts the handling of the current request when the request in etcd changes. */
  /** The last pause that has ended. The waits of an earlier one may become known after its own. */
  #lastEnded: string | undefined;
  #handling = new AbortController();
  #setReady = (): void => undefined;

  constructor(options: PauseRequestHandlerOptions) {
    this.#options = options;
    this.#log = options.log;
    this.ready = new Promise((resolve) => (this.#setReady = resolve));
  }

  async run(signal: AbortSignal): Promise<void> {
    const { requests } = this.#options;
    const [failure] = await runServices(
      [
        { name: 'following pause requests', run: (on) => requests.follow((r) => this.#onRequest(r), on) },
        { name: 'handling pause requests', run: (on) => this.#handleForever(on) },
        { name: 'watching for the end of pauses', run: (on) => this.#watchExpiry(on) },
      ],
      signal,
    );
    if (failure !== undefined) throw failure.error;
  }

  #onRequest(stored: PauseRequest | undefined): void {
    this.phase = stored?.phase;
    this.target = stored?.target;
    if (stored?.rehearsal !== this.rehearsal.value) this.rehearsal.set(stored?.rehearsal);
    const { id } = this.#options;
    const isForOthers = id !== undefined && stored?.only?.includes(id) === false;
    const request = isForOthers ? undefined : pauseIn(stored);
    const before = this.#reading.value;
    if (before !== undefined && isSame(before.request, request)) return;
    this.#reading.set({ request, at: monotonic() });
    this.#handling.abort(REQUEST_CHANGED);
  }

  async #handleForever(signal: AbortSignal): Promise<void> {
    while (!signal.aborted) {
      const reading = this.#reading.value;
      if (reading !== undefined) {
        this.#handling = new AbortController();
        await withLinkedSignal(signal, this.#handling.signal, (on) => this.#handle(reading, on));
        this.#setReady();
      }
      if (this.#reading.value === reading) await this.#reading.changed(undefined, signal);
    }
  }

  async #handle({ request, at }: Reading, signal: AbortSignal): Promise<void> {
    if (request === undefined) {
      this.#setReady();
      await this.#onVanished(signal);
      return;
    }
    const { id, phase, release } = request;
    this.#remember(request, at);
    this.#log.info(events.pauseRequest, { switchover: id, phase, release });
    if (phase === 'pause') await this.#hold(request, signal);
    if (phase === 'release') await this.#release(request, signal);
    if (phase === 'abort') await this.#letGo(id, signal);
    // The current request replaces any pauses that earlier switchovers have left behind, so end those old pauses. But
    // if the new pause has failed, keep the old ones: ending them could resume the clients too early.
    if (phase === 'pause' && !this.#isHeld(id)) return;
    for (const other of this.#heldIds()) if (other !== id) await this.#letGo(other, signal);
    if (phase === 'pause' && request.closeSessions === true) await this.#closeSessions(signal);
    if (phase === 'pause' && request.next !== undefined) await this.#letGoAfter(request.next, id, signal);
  }

  #remember({ id, duration, release: asked, next, attempt = 1 }: PauseRequest, at: Milliseconds): void {
    const release = asked ?? next;
    const known = this.#seen.get(id);
    if (known !== undefined && attempt <= known.attempt) {
      known.release = release ?? known.release;
      return;
    }
    const endsAt = duration === 'never' ? Number.POSITIVE_INFINITY : at + duration;
    const longestWait = known?.longestWait ?? Promise.resolve(0);
    this.#seen.set(id, { attempt, longestWait, endsAt, isDecided: false, release, isLetGo: false });
    const [oldest] = this.#seen.keys();
    if (oldest !== undefined && this.#seen.size > MAX_REMEMBERED_REQUESTS) this.#seen.delete(oldest);
  }

  async #hold({ id, timeout, attempt, isOutage }: PauseRequest, signal: AbortSignal): Promise<void> {
    const seen = this.#seen.get(id);
    if (seen === undefined || seen.isDecided) return;
    const { pauses } = this.#options;
    const before = pauses.longestWait;
    const answer = { request: id, ...(attempt === undefined ? {} : { attempt }) };
    try {
      if (monotonic() >= seen.endsAt)
        throw new PgcmError('refused', 'the pause had expired before this proxy could begin it');
      if (isOutage === true) this.#options.outage?.isOn.set(true);
      await pauses.hold(reasonOf(id), { timeout, endsAt: seen.endsAt }, undefined, signal);
      await this.#options.sessions?.untilHeld(signal);
      if (!this.#isHeld(id)) throw new PgcmError('refused', EXPIRED);
      this.pause.set({ kind: 'paused', ...answer });
      seen.isDecided = true;
    } catch (thrown) {
      // An aborted `signal` does not count as a failed pause. It means that the request has changed, or that the proxy
      // is shutting down.
      if (signal.aborted) return;
      seen.isDecided = true;
      const error = describeError(thrown);
      // If the RESUME has failed too, PgBouncer hangs. Further attempts would only stall the clients of other proxies.
      const isBusy = attempt !== undefined && hasCode(thrown, 'timed-out') && !pauses.paused;
      this.#log[isBusy ? 'warn' : 'error'](
        events.pauseRequestFailed,
        { switchover: id, error },
        'pgcm could not pause the clients for this switchover',
      );
      this.pause.set({ kind: 'failed', ...answer, error, ...(isBusy ? { busy: true } : {}) });
    } finally {
      this.#endOutageIfOver();
      // If no pause has begun, `longestWait` still belongs to an earlier one.
      if (this.#isHeld(id) || pauses.longestWait !== before)
        seen.longestWait = Promise.all([seen.longestWait, pauses.longestWait]).then((both) =>
          Math.max(...both),
        );
      this.#setReady();
    }
  }

  async #closeSessions(signal: AbortSignal): Promise<void> {
    const { sessions } = this.#options;
    if (sessions === undefined || sessions.sessions.value.length === 0) return;
    await sessions.close(signal);
    const { value } = this.pause;
    if (value.kind === 'paused') this.pause.set({ ...value, closesSessions: true });
  }

  /**
   * Handles the `release` phase: lets the clients continue once the new route is applied. A proxy that has just
   * restarted may have missed the `pause` phase of the request. In that case, the proxy pauses the clients first, so
   * that they do not reach the old primary in the meantime.
   */
  async #release(request: PauseRequest, signal: AbortSignal): Promise<void> {
    const { id, release } = request;
    if (!this.#isApplied(release)) await this.#hold(request, signal);
    this.#setReady();
    await this.#letGoAfter(release, id, signal);
  }

  /** Lets the clients continue once PgBouncer uses a route whose etcd revision is at least `release`. */
  async #letGoAfter(release: Revision | undefined, id: string, signal: AbortSignal): Promise<void> {
    while (this.#isHeld(id) && !this.#isApplied(release)) {
      const { verified, pauses } = this.#options;
      if ((await anyChanged([verified, pauses.status], signal)) === 'aborted') return;
    }
    await this.#letGo(id, signal);
  }

  #isApplied(release: Revision | undefined): boolean {
    const revision = this.#options.verified.value?.route.revision;
    return release === undefined || (revision !== undefined && revision >= release);
  }

  /**
   * Called when etcd contains no request. etcd deletes the request if `pgcm failover` dies or loses its lock, so
   * clients may still be paused. They continue as soon as one of these is true:
   * - PgBouncer uses the route that the switchover requested.
   * - A probe shows that the primary accepts writes.
   */
  async #onVanished(signal: AbortSignal): Promise<void> {
    const [id, ...others] = this.#heldIds();
    if (id === undefined) {
      this.pause.set({ kind: 'running' });
      return;
    }
    const { probe, probeInterval = PROBE_INTERVAL } = this.#options;
    const next =
      probe === undefined
        ? 'clients wait until the pause expires'
        : 'clients wait until the primary accepts writes, or until the pause expires';
    const seen = this.#seen.get(id);
    const mayGo = (): boolean =>
      seen?.isLetGo === true || (seen?.release !== undefined && this.#isApplied(seen.release));
    if (!mayGo()) {
      const text = 'the switchover has ended without resuming the clients';
      this.#log.warn(events.pauseRequestVanished, { switchover: id, next }, text);
    }
    while (!mayGo() && !(await this.#acceptsWrites(signal))) {
      if ((await sleep(probeInterval, signal)) === 'aborted') return;
      // Stop probing if the pause has expired.
      if (!this.#isHeld(id)) break;
    }
    for (const held of [id, ...others]) await this.#letGo(held, signal);
  }

  async #acceptsWrites(signal: AbortSignal): Promise<boolean> {
    const { probe, verified } = this.#options;
    const address = verified.value?.route.address;
    if (probe === undefined || address === undefined) return false;
    try {
      const takesWrites = await probe.takesWrites(address, signal);
      this.#problems.settle('probe');
      return takesWrites;
    } catch (thrown) {
      const error = describeError(thrown);
      if (!signal.aborted && this.#problems.isNew('probe', error))
        this.#log.warn(events.probeError, { error });
      return false;
    }
  }

  /** Ends the pause of one switchover. Retries until this succeeds, or until the request in etcd changes. */
  async #letGo(id: string, signal: AbortSignal): Promise<void> {
    const seen = this.#seen.get(id);
    const hasMoved = this.#isHeld(id) && seen?.release !== undefined && this.#isApplied(seen.release);
    if (seen !== undefined) seen.isLetGo = seen.isDecided = true;
    if (this.#options.outage?.isOn.value === true) await this.#options.outage.forgetServers();
    else if (this.#isHeld(id)) await this.#options.holdIfLost?.();
    for (;;) {
      try {
        // Pass a signal that never aborts, because a RESUME must not be interrupted.
        const outcome = await this.#options.pauses.release(reasonOf(id), new AbortController().signal);
        this.#problems.settle('release');
        this.#endOutageIfOver();
        const elapsed = formatDuration(Math.round(monotonic() - (this.#reading.value?.at ?? monotonic())));
        this.#log.info(events.pauseRequest, { switchover: id, outcome, elapsed });
        const { value } = this.pause;
        if (value.kind !== 'running' && value.request === id) this.pause.set({ kind: 'running' });
        if (seen === undefined) return;
        if (hasMoved) this.#options.onMoved?.(id);
        this.#lastEnded = id;
        void seen.longestWait.then((longest) => {
          if (this.#lastEnded === id) this.waits.set({ request: id, attempt: seen.attempt, longest });
        });
        return;
      } catch (thrown) {
        const error = describeError(thrown);
        if (this.#problems.isNew('release', error)) {
          const text =
            'PgBouncer could not be resumed, so its clients still wait. pgcm retries RESUME until it succeeds';
          this.#log.error(events.pauseRequestFailed, { switchover: id, error }, text);
        }
      }
      if ((await sleep(RETRY_INTERVAL, signal)) === 'aborted') return;
    }
  }

  /**
   * When a pause expires, updates `this.pause`, so that `pgcm failover` learns that the clients are no longer paused.
   */
  async #watchExpiry(signal: AbortSignal): Promise<void> {
    while ((await this.#options.pauses.status.changed(undefined, signal)) !== 'aborted') {
      const { value } = this.pause;
      if (value.kind === 'paused') this.#endOutageIfOver();
      if (value.kind !== 'paused' || this.#isHeld(value.request)) continue;
      if (this.#seen.get(value.request)?.isLetGo === true) continue;
      const { request } = value;
      const isCurrent = this.#reading.value?.request?.id === request;
      this.pause.set(isCurrent ? { ...value, kind: 'failed', error: EXPIRED } : { kind: 'running' });
    }
  }

  #endOutageIfOver(): void {
    const { outage } = this.#options;
    if (outage?.isOn.value === true && this.#heldIds().length === 0) outage.isOn.set(false);
  }

  #isHeld(id: string): boolean {
    return this.#options.pauses.status.value.reasons.includes(reasonOf(id));
  }

  #heldIds(): readonly string[] {
    const { reasons } = this.#options.pauses.status.value;
    return reasons.filter((key) => key.startsWith(PREFIX)).map((key) => key.slice(PREFIX.length));
  }
}

const PREFIX = 'request:';

function reasonOf(id: string): PauseReason {
  return `${PREFIX}${id}`;
}

function isSame(one: PauseRequest | undefined, other: PauseRequest | undefined): boolean {
  return (
    one?.id === other?.id &&
    one?.phase === other?.phase &&
    one?.release === other?.release &&
    one?.attempt === other?.attempt &&
    one?.closeSessions === other?.closeSessions
  );
}
