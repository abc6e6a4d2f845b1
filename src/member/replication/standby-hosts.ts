import type { StandbyHostCheck } from '../../domain/cluster/host-probe.js';
import type { ReplicationSnapshot, Walsender } from '../../domain/replication/replication.js';
import type { Milliseconds } from '../../domain/time.js';

/** A probe gets at least this share of `silence-timeout`, however long ago the standby last replied. */
const MIN_PROBE_SHARE = 0.7;

interface Overdue {
  readonly reply: string;
  /** The last sign of life of the host. Time in which the standby owed no reply does not count as silence. */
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
  #overdue = new Map<string, Overdue>();

  /** @param onSilent - Called when the next `update` has something to report. */
  constructor(check: StandbyHostCheck, onSilent: () => void) {
    this.#check = check;
    this.#onSilent = onSilent;
  }

  /** @returns the walsenders whose host has just been found silent, and for how long it has been silent */
  update(
    look: ReplicationSnapshot,
    now: Milliseconds,
    signal: AbortSignal,
  ): ReadonlyMap<Walsender, Milliseconds> {
    const before = this.#overdue;
    this.#overdue = new Map();
    const silent = new Map<Walsender, Milliseconds>();
    for (const walsender of look.walsenders) {
      const { pid, started, name, reply, place, state, flushed = 0n } = walsender;
      if (place === 0 || state !== 'streaming' || flushed >= look.flushed) continue;
      const key = `${pid} ${started}`;
      const overdue = before.get(key);
      if (overdue?.reply !== reply) this.#overdue.set(key, { reply, heardAt: now, state: 'waiting' });
      else if (overdue.state === 'silent') silent.set(walsender, now - overdue.heardAt);
      else {
        this.#overdue.set(key, overdue);
        if (overdue.state === 'waiting') void this.#probe(name, overdue, now, signal);
      }
    }
    return silent;
  }

  async #probe(name: string, overdue: Overdue, now: Milliseconds, signal: AbortSignal): Promise<void> {
    const { silence, isSilent } = this.#check;
    overdue.state = 'probing';
    const within = Math.max(overdue.heardAt + silence - now, MIN_PROBE_SHARE * silence);
    if (await isSilent(name, within, signal)) {
      overdue.state = 'silent';
      this.#onSilent();
    } else {
      overdue.state = 'waiting';
      overdue.heardAt = now;
    }
  }
}
