import { extraSilence, type StandbyHostCheck } from '../../domain/cluster/host-probe.js';
import type { ReplicationSnapshot, Walsender } from '../../domain/replication/replication.js';
import type { Milliseconds } from '../../domain/time.js';

/** A probe gets at least this share of `silence-timeout`, however long ago the standby last replied. */
const MIN_PROBE_SHARE = 0.7;

/** A host that has not answered for this long is off, frozen or cut off. */
const QUIET_AFTER: Milliseconds = 350;

/** If a stream ends after this much silence, a timeout has ended it, and not the standby. */
const TIMED_OUT_AFTER: Milliseconds = 1_000;

/** TCP repeats its packets ever more rarely. So after a silence, a stream may have to time out and begin anew. */
const RETURN_TIME: Milliseconds = 2_500;

interface Overdue {
  readonly name: string;
  readonly reply: string;
  /** Time in which the standby owed no reply does not count as silence. */
  readonly since: Milliseconds;
  /** The last sign of life of the host. */
  heardAt: Milliseconds;
  state: 'waiting' | 'probing' | 'silent';
}

/**
 * Finds the synchronous standbys whose host has died, sooner than `WalsenderSilence` can. A standby that owes a reply
 * may just be slow, but then the kernel of its host still answers. Only such a standby is probed, so a healthy cluster
 * sends no probes.
 */
export class StandbyHosts {
  readonly #check: StandbyHostCheck;
  readonly #onSilent: () => void;
  #now: Milliseconds = 0;
  #overdue = new Map<string, Overdue>();
  /** Until when each standby may stay entitled without a stream. */
  readonly #expected = new Map<string, Milliseconds>();
  #synchronous: readonly string[] = [];

  /** @param onSilent - Called when the next `update` has something to report. */
  constructor(check: StandbyHostCheck, onSilent: () => void) {
    this.#check = check;
    this.#onSilent = onSilent;
  }

  /** The option `silence-timeout`. */
  get silence(): Milliseconds {
    return this.#check.silence;
  }

  /** @returns the walsenders whose host has just been found silent, and for how long it has been silent */
  update(
    look: ReplicationSnapshot,
    now: Milliseconds,
    signal: AbortSignal,
  ): ReadonlyMap<Walsender, Milliseconds> {
    const before = this.#overdue;
    this.#now = now;
    this.#overdue = new Map();
    const silent = new Map<Walsender, Milliseconds>();
    const synchronous = look.walsenders.filter(({ place, state }) => place > 0 && state === 'streaming');
    this.#synchronous = synchronous.map(({ name }) => name);
    for (const walsender of synchronous) {
      const { pid, started, name, reply, flushed = 0n } = walsender;
      if (flushed >= look.flushed) continue;
      const key = `${pid} ${started}`;
      const overdue = before.get(key);
      if (overdue?.reply !== reply)
        this.#overdue.set(key, { name, reply, since: now, heardAt: now, state: 'waiting' });
      else if (overdue.state === 'silent') {
        this.#expected.delete(name);
        silent.set(walsender, now - overdue.heardAt);
      } else {
        this.#overdue.set(key, overdue);
        if (now - overdue.since >= TIMED_OUT_AFTER) this.#expect(name, overdue.since + this.silence);
        if (overdue.state === 'waiting') void this.#probe(overdue, now, signal);
      }
    }
    return silent;
  }

  /** Call this before `update` if the primary itself has been paused. Its streams may have timed out meanwhile. */
  notePause(now: Milliseconds): void {
    this.#overdue = new Map();
    for (const name of this.#synchronous) this.#noteReturn(name, now);
  }

  /** Call this if PostgreSQL has just started. Its entitled standbys have yet to connect. */
  noteStart(names: readonly string[], now: Milliseconds): void {
    for (const name of names) this.#expect(name, now + RETURN_TIME);
  }

  /** Whether the host has stopped answering, while a long `silence-timeout` has not passed yet. */
  isQuiet(name: string): boolean {
    return [...this.#overdue.values()].some((one) => one.name === name && this.#isQuiet(one));
  }

  /** Whether this standby may only be paused or cut off, although its stream has ended. */
  isExpected(name: string, now: Milliseconds): boolean {
    return now < (this.#expected.get(name) ?? -Infinity);
  }

  #isQuiet({ state, heardAt }: Overdue): boolean {
    return extraSilence(this.silence) > 0 && state === 'probing' && this.#now - heardAt >= QUIET_AFTER;
  }

  #noteReturn(name: string, now: Milliseconds): void {
    this.#expect(name, now + Math.min(RETURN_TIME, extraSilence(this.silence)));
  }

  #expect(name: string, until: Milliseconds): void {
    this.#expected.set(name, Math.max(until, this.#expected.get(name) ?? until));
  }

  async #probe(overdue: Overdue, now: Milliseconds, signal: AbortSignal): Promise<void> {
    const { silence, isSilent } = this.#check;
    overdue.state = 'probing';
    const within = Math.max(overdue.heardAt + silence - now, MIN_PROBE_SHARE * silence);
    if (await isSilent(overdue.name, within, signal)) {
      overdue.state = 'silent';
      this.#onSilent();
      return;
    }
    if (this.#isQuiet(overdue)) this.#noteReturn(overdue.name, this.#now);
    overdue.state = 'waiting';
    overdue.heardAt = this.#now;
  }
}
