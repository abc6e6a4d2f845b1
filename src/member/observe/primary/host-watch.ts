import { Socket } from 'node:net';
import type { Milliseconds } from '../../../domain/time.js';
import { monotonic } from '../../../util/time/clock.js';
import { sleep } from '../../../util/time/deadline.js';
import { superviseRounds } from '../../../util/tasks/rounds.js';
import { WakeUp } from '../../../util/tasks/wake-up.js';
import { untilBeat } from '../../../util/time/beat.js';
import { answerOfError } from '../../../util/net/socket-errors.js';
import { AcceptedProbes } from './accepted-probes.js';
import type { HostState } from './verdict.js';

/** A remote host, and the TCP port that pgcm connects to in order to check that the host is alive. */
export interface WatchedHost {
  readonly host: string;
  readonly port: number;
}

/** What a member needs to tell a fault of the network from a lost host. */
export interface OwnNetwork {
  /** The cluster's hosts, except this one. */
  others(): readonly WatchedHost[];
  /** The ports of PostgreSQL and etcd. */
  otherPorts(host: string): readonly number[];
  etcdHeardAt(): Milliseconds | undefined;
  /** How long the primary needs to answer through etcd, once its host is quiet. */
  answerTime(): Milliseconds;
}

/** The time between two attempts to connect. */
const INTERVAL: Milliseconds = superviseRounds.primaryHost;

/**
 * If pgcm itself stalls for longer than this, it may have missed answers. It then resets the state of the watched host
 * to `unknown`.
 */
const MAX_OWN_STALL: Milliseconds = 3 * INTERVAL;

/**
 * If a host has not answered for this fraction of `silence-timeout`, `isQuiet` becomes true. This early warning gives
 * pgcm time to check through etcd whether the primary on that host is alive (see second-opinion.ts).
 */
const QUIET_FRACTION = 0.4;

/** pgcm logs a warning if this process was frozen for longer than this. */
const FROZEN_AFTER: Milliseconds = 5_000;

/** This host is cut off if no other has answered for this long, or for just less than a shorter `silence-timeout`. */
const CUT_OFF_AFTER: Milliseconds = 450;

/** Hosts do not become reachable at the same moment: the kernel repeats its ARP request only once a second. */
const RETURN_TIME: Milliseconds = 1_500;

/** A working etcd answers this member at shorter intervals. */
const ETCD_INTERVAL: Milliseconds = 5_000;

/** A longer gap between two answers is more than a few lost packets. */
const ABSENT_AFTER: Milliseconds = 1_000;

/**
 * How long a sign of life from elsewhere stands in for the answers of the watched port. Those come rarely: PostgreSQL
 * forks for each connection, etcd logs it, and WAL has gaps.
 */
const SIGN_LASTS: Milliseconds = 2_000;

/** A standby with a slow disk may show WAL this long after a power loss. Only later WAL is a sign of life. */
const WAL_UNDER_WAY: Milliseconds = 5_000;

const ATTEMPT_TIMEOUT: Milliseconds = 2_000;

/**
 * Monitors another host by repeatedly connecting to one of its TCP ports. The kernel of that host answers, even if its
 * programs are busy. Connection attempts overlap, so that one lost packet does not make the host look dead.
 *
 * The port is also silent behind a firewall, or once the probes have filled the queue of a stuck program. So while it
 * misses probes, the host's other ports and new WAL count too.
 *
 * Silence counts only while this host reaches some other host. Otherwise the fault may be its own, or the switch's.
 */
export class HostWatch {
  /** The `silence-timeout` that is in force. */
  silence: Milliseconds;
  network: OwnNetwork | undefined;
  readonly #onChange: () => void;
  readonly #onFrozen: (span: Milliseconds) => void;
  readonly #open = new Set<Socket>();
  readonly #accepted = new AcceptedProbes();
  readonly #hasTarget = new WakeUp();
  #target: WatchedHost | undefined;
  #state: HostState = 'unknown';
  #isQuiet = false;
  /** The start time of the latest connection attempt that got an answer. */
  #heardAt: Milliseconds = 0;
  #longestSilence: Milliseconds = 0;
  #presentSince: Milliseconds = 0;
  /** When the last answer of the watched port arrived. */
  #portHeardAt: Milliseconds = 0;
  #signLastsUntil: Milliseconds = 0;
  #hasTriedOtherPorts = false;
  /** The last answer of any host. */
  #contactAt: Milliseconds = 0;
  /** How much of the present silence this host has spent cut off. */
  #cutOffFor: Milliseconds = 0;
  #noVerdictBefore: Milliseconds = 0;

  /**
   * @param silence - The value of the option `silence-timeout`.
   * @param onChange - Called when `state` or `isQuiet` has changed.
   * @param onFrozen - Called when this process resumes after being frozen for several seconds.
   */
  constructor(silence: Milliseconds, onChange: () => void, onFrozen: (span: Milliseconds) => void) {
    this.silence = silence;
    this.#onChange = onChange;
    this.#onFrozen = onFrozen;
  }

  get state(): HostState {
    return this.#state;
  }

  /** Whether the host has stopped answering. This is an early warning that `state` may become `silent`. */
  get isQuiet(): boolean {
    return this.#isQuiet;
  }

  /** For how long the program behind the port has accepted no probe. A refusal ends this. */
  get pgcmSilentFor(): Milliseconds {
    return this.#accepted.silentFor;
  }

  get heardAt(): Milliseconds {
    return this.#heardAt;
  }

  /** For how long the host has been answering without a break, and this process has run without a freeze. */
  get presentFor(): Milliseconds {
    return monotonic() - this.#heardAt < ABSENT_AFTER ? monotonic() - this.#presentSince : 0;
  }

  /** The longest time between two answers of a watched host. A host that never came back does not count. */
  get longestSilence(): Milliseconds {
    return this.#longestSilence;
  }

  /** @param target the host to watch, or undefined to stop watching */
  watch(target: WatchedHost | undefined): void {
    if (target?.host === this.#target?.host && target?.port === this.#target?.port) return;
    this.#target = target;
    this.#hasTarget.now();
    this.#presentSince = monotonic();
    this.#accepted.forget();
    this.#forgetAll();
  }

  /** Call this when new WAL has come from the watched host. */
  noteWal(): void {
    if (this.pgcmSilentFor >= WAL_UNDER_WAY) this.#onOtherSign();
  }

  async run(signal: AbortSignal): Promise<void> {
    let last = monotonic();
    while ((await this.#pause(signal)) !== 'aborted') {
      const now = monotonic();
      if (now - last > MAX_OWN_STALL) this.#forgetAll();
      if (now - last > FROZEN_AFTER) {
        this.#presentSince = now;
        this.#onFrozen(now - last);
      }
      if (this.#target !== undefined) this.#look(this.#target, now, now - last);
      last = now;
    }
    this.#accepted.forget();
    this.#forgetAll();
  }

  /** Without a target, only a freeze of this process is of interest. */
  #pause(signal: AbortSignal): Promise<string> {
    if (this.#target !== undefined) return sleep(INTERVAL, signal);
    return this.#hasTarget.wait(untilBeat(superviseRounds.control), signal);
  }

  #look(target: WatchedHost, now: Milliseconds, elapsed: Milliseconds): void {
    if (now < this.#signLastsUntil) this.#takeForPresent(now);
    // A late answer hardly advances `#heardAt`, so a short limit could pass before the other ports have had a chance.
    const mayJudge = this.#hasTriedOtherPorts && now >= this.#noVerdictBefore;
    if (now >= this.#signLastsUntil && this.#missesProbes) this.#tryOtherPorts(target);
    const unheard = now - this.#heardAt;
    const quiet = Math.max(2 * INTERVAL, QUIET_FRACTION * this.silence);
    const limit = Math.max(this.silence, quiet + (this.network?.answerTime() ?? 0));
    const isInDoubt = unheard > 1.5 * INTERVAL && this.#state !== 'silent';
    const others = isInDoubt ? (this.network?.others() ?? []).filter(({ host }) => host !== target.host) : [];
    if (others.length > 0 && this.#isCutOff(now)) {
      this.#cutOffFor += elapsed;
      this.#noVerdictBefore = now + Math.min(RETURN_TIME, now - this.#contactAt);
      this.#change('unknown', true);
    } else if (unheard - this.#cutOffFor >= limit && mayJudge) {
      this.#change('silent');
    } else if (elapsed < 2 * INTERVAL && unheard >= quiet) {
      // After a late wake-up, an answer from the host may still be unread.
      this.#change(this.#state, true);
    }
    this.#connect(target, (state) => this.#onPortAnswer(state, now));
    for (const other of others) this.#connect(other);
  }

  get #missesProbes(): boolean {
    return monotonic() - this.#portHeardAt > 1.5 * INTERVAL;
  }

  /** A refusal does not count here, because a firewall may refuse an unused port in the name of a dead host. */
  #tryOtherPorts({ host }: WatchedHost): void {
    this.#hasTriedOtherPorts = true;
    for (const port of this.network?.otherPorts(host) ?? [])
      this.#connect({ host, port }, (state) => state === 'answers' && this.#onOtherSign());
  }

  #onOtherSign(): void {
    if (!this.#missesProbes) return;
    this.#signLastsUntil = monotonic() + SIGN_LASTS;
    this.#takeForPresent(monotonic());
  }

  #takeForPresent(now: Milliseconds): void {
    this.#contactAt = now;
    this.#onAnswer('answers', now);
  }

  #onPortAnswer(state: HostState, began: Milliseconds): void {
    [this.#portHeardAt, this.#signLastsUntil] = [monotonic(), 0];
    if (state === 'refuses') this.#accepted.noteRefusal();
    this.#onAnswer(state, began);
  }

  /** A firewall may drop the probes of the other hosts. An answer of etcd since then proves that, so it counts too. */
  #isCutOff(now: Milliseconds): boolean {
    const since = this.#contactAt + Math.min(CUT_OFF_AFTER, this.silence - INTERVAL / 2);
    const etcd = this.network?.etcdHeardAt() ?? -Infinity;
    return now > since && !(etcd > this.#contactAt + 2 * INTERVAL && now - etcd < ETCD_INTERVAL);
  }

  #onAnswer(state: HostState, began: Milliseconds): void {
    const gap = monotonic() - this.#heardAt;
    this.#longestSilence = Math.max(this.#longestSilence, gap);
    this.#heardAt = Math.max(this.#heardAt, began);
    if (gap >= ABSENT_AFTER) this.#presentSince = this.#heardAt;
    this.#cutOffFor = 0;
    this.#hasTriedOtherPorts = false;
    this.#change(state);
  }

  #forgetAll(): void {
    for (const socket of this.#open) socket.destroy();
    this.#open.clear();
    this.#heardAt = this.#contactAt = this.#portHeardAt = monotonic();
    this.#signLastsUntil = 0;
    this.#cutOffFor = 0;
    this.#hasTriedOtherPorts = false;
    this.#change('unknown');
  }

  #connect(target: WatchedHost, onAnswer?: (state: HostState) => void): void {
    const socket = new Socket();
    this.#open.add(socket);
    const heard = (state: HostState): void => {
      if (!this.#open.has(socket)) return;
      this.#contactAt = monotonic();
      onAnswer?.(state);
    };
    socket.once('connect', () => {
      heard('answers');
      if (this.#open.delete(socket) && target === this.#target) this.#accepted.close(socket);
      else socket.destroy();
    });
    socket.once('error', (error) => {
      if (answerOfError(error) === 'refuses') heard('refuses');
    });
    socket.once('close', () => this.#open.delete(socket));
    socket.setTimeout(ATTEMPT_TIMEOUT).once('timeout', () => socket.destroy());
    socket.connect(target);
  }

  #change(state: HostState, isQuiet = state === 'silent'): void {
    if (state === this.#state && isQuiet === this.#isQuiet) return;
    this.#state = state;
    this.#isQuiet = isQuiet;
    this.#onChange();
  }
}
