import type { ListedMember } from '../../domain/cluster/coordination.js';
import { portsOf, type HostProbe, type StandbyHostCheck } from '../../domain/cluster/host-probe.js';
import type { Milliseconds } from '../../domain/time.js';
import { monotonic } from '../../util/time/clock.js';

/** Long enough to replace a lost standby, even if etcd must first elect a leader. */
const REMEMBER_FOR: Milliseconds = 3_000;

/** Probes the hosts of standbys for the primary, and remembers which host has just been silent. */
export class SilentHosts implements StandbyHostCheck {
  silence: Milliseconds;
  readonly #listed: (member: string) => ListedMember | undefined;
  readonly #probe: HostProbe;
  #last: { readonly member: string; readonly at: Milliseconds } | undefined;

  constructor(silence: Milliseconds, listed: (member: string) => ListedMember | undefined, probe: HostProbe) {
    this.silence = silence;
    this.#listed = listed;
    this.#probe = probe;
  }

  readonly isSilent = async (member: string, within: Milliseconds, signal: AbortSignal): Promise<boolean> => {
    const listed = this.#listed(member);
    const isSilent =
      listed !== undefined && (await this.#probe(portsOf(listed), within, signal)) === 'silent';
    if (isSilent) this.#last = { member, at: monotonic() };
    else if (this.#last?.member === member) this.#last = undefined;
    return isSilent;
  };

  /** The member whose host was silent a moment ago. Commits are waiting, so nobody should wait for its answer. */
  get justLost(): string | undefined {
    return this.#last !== undefined && monotonic() - this.#last.at < REMEMBER_FOR
      ? this.#last.member
      : undefined;
  }
}
